// What libpmemlog has, in a pool of cinnabar: bytes without borders, up to a fixed capacity, of
// which each append is there whole or not at all.
//
// They are the payloads of the stream "pmemlog-CAPACITY-N". An append is one record of kind 0, and
// before it as many of kind 1 as its length needs. All else is done by a *rewrite*: what is to stay
// is written to stream N + 1, in long records, and stream N is removed. That is its commit, for of
// two streams the older one holds. A rewrite rewinds the log, drops an append that a crash has
// torn, and makes room where short appends have used up the pool, at 64 bytes each. So a pool has
// room for two and a half times its capacity.
//
// One thread at a time. All is durable at return. Errors are those of Log and Stream.
#pragma once

#include <sys/types.h>

#include <filesystem>
#include <functional>
#include <optional>
#include <span>

#include "cinnabar/log.hpp"

namespace cinnabar::pmemlog {

// Of a file of libpmemlog, before its bytes.
inline constexpr uint64_t kHeadBytes = 8192;

class ByteLog {
  public:
    struct New {
        uint64_t capacity = 0;
        Bytes content = {};
        mode_t mode = 0600;
        int prepared_file = -1;  // If the path exists, a descriptor of it (prepared_file.hpp).
    };
    // The path names a whole pool, or no pool at all.
    static Result<void> create(const std::filesystem::path& path, const New& what);
    // Verifies all bytes. PMEM_IS_PMEM_FORCE=1 in the environment opens it as emulated.
    // Errors: also wrong_layout (a pool that holds something else).
    static Result<ByteLog> open(const std::filesystem::path& path, bool read_only = false);

    uint64_t capacity() const { return capacity_; }
    uint64_t size() const { return size_; }
    std::string stream_name() const { return name_of_stream(number_); }

    // Errors: also full (beyond its capacity).
    Result<void> append(std::span<const Bytes> pieces);
    Result<void> rewind() { return rewrite({}); }
    // In pieces, as long as `look` says true.
    Result<void> read(const std::function<bool(Bytes)>& look) const;
    Result<std::vector<std::byte>> content() const;

  private:
    explicit ByteLog(Log log) : log_(std::move(log)) {}
    static Result<void> fill(const std::filesystem::path& path, const New& what);
    std::string name_of_stream(uint64_t number) const;
    Result<void> measure();
    Result<void> rewrite(std::span<const Bytes> pieces);

    Log log_;
    std::optional<Stream> stream_;
    uint64_t capacity_ = 0;
    uint64_t number_ = 0;
    uint64_t size_ = 0;
    bool is_torn_ = false;  // records behind size_ are of no whole append
};

}  // namespace cinnabar::pmemlog
