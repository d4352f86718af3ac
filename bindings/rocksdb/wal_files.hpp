// RocksDB's file objects for a WAL that is in the pool.
#pragma once

#include <rocksdb/file_system.h>

#include <atomic>

#include "wal_pool.hpp"

namespace cinnabar::rocks {

using rocksdb::IODebugContext;
using rocksdb::IOOptions;
using rocksdb::IOStatus;

// No error becomes NotFound, which RocksDB would take for an absent database or file.
inline IOStatus io_status_of(const Error& error) {
    switch (error.code) {
        case Errc::full:
        case Errc::disk_full: return IOStatus::NoSpace("cinnabar", error.message);
        case Errc::corrupt:
        case Errc::gap:
            return IOStatus::Corruption(
                "cinnabar", error.message +
                                " (repair the database with the plugin; or run cinnabar "
                                "export-rocksdb --salvage, and delete the pool)");
        case Errc::truncated:
            return IOStatus::Corruption(
                "cinnabar", error.message + " (or repair the database with the plugin)");
        case Errc::invalid_argument: return IOStatus::InvalidArgument("cinnabar", error.message);
        case Errc::below_low_water: return IOStatus::PathNotFound("cinnabar", error.message);
        default: return IOStatus::IOError("cinnabar", error.message);
    }
}

// RocksDB is not safe against exceptions. `call` returns an IOStatus.
template <class Call>
IOStatus guarded(const Call& call) {
    IOStatus status;
    const Result<void> done = caught_any([&] { status = call(); });
    if (!done) return io_status_of(done.error());
    return status;
}

// An append stores to the pool's shared mapping, so it survives the process without a Flush.
class WalWriter final : public rocksdb::FSWritableFile {
  public:
    WalWriter(std::shared_ptr<WalPool> pool, const Placeholder& wal,
              const rocksdb::FileOptions& options)
        : FSWritableFile(options), pool_(std::move(pool)), id_(wal.id), last_(wal.created) {}

    using FSWritableFile::Append;
    IOStatus Append(const rocksdb::Slice& data, const IOOptions&, IODebugContext*) override {
        return guarded([&] {
            if (!data.empty())
                last_.store(pool_->append(id_, data.ToStringView()), std::memory_order_release);
            bytes_.store(bytes_ + data.size(), std::memory_order_relaxed);
            return IOStatus::OK();
        });
    }
    IOStatus Sync(const IOOptions&, IODebugContext*) override {
        return guarded([&] { return pool_->force(last_), IOStatus::OK(); });
    }
    bool IsSyncThreadSafe() const override { return true; }
    IOStatus Flush(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
    IOStatus Close(const IOOptions&, IODebugContext*) override { return IOStatus::OK(); }
    uint64_t GetFileSize(const IOOptions&, IODebugContext*) override { return bytes_; }

  private:
    const std::shared_ptr<WalPool> pool_;
    const uint64_t id_;
    std::atomic<Lsn> last_;
    std::atomic<uint64_t> bytes_ = 0;
};

// Reads the pieces that a function returns. After an empty one, a later Read asks again.
class PieceReader final : public rocksdb::FSSequentialFile {
  public:
    explicit PieceReader(std::function<std::string()> next) : next_(std::move(next)) {}

    IOStatus Read(size_t bytes, const IOOptions&, rocksdb::Slice* result, char* scratch,
                  IODebugContext*) override {
        result->clear();
        return guarded([&] {
            return *result = {scratch, consume(bytes, scratch)}, IOStatus::OK();
        });
    }
    IOStatus Skip(uint64_t bytes) override {
        return guarded([&] { return consume(bytes, nullptr), IOStatus::OK(); });
    }

  private:
    size_t consume(size_t bytes, char* to) {
        size_t done = 0;
        while (done < bytes) {
            if (rest_.empty()) rest_ = piece_ = next_();
            if (rest_.empty()) break;
            const size_t count = std::min(bytes - done, rest_.size());
            if (to != nullptr) rest_.copy(to + done, count);
            rest_.remove_prefix(count);
            done += count;
        }
        return done;
    }

    const std::function<std::string()> next_;
    std::string piece_;
    std::string_view rest_;
};

}  // namespace cinnabar::rocks
