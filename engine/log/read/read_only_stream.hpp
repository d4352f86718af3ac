// A stream of a pool that is open read-only. FORMAT.md, section 13, describes how it follows a
// writer in another process.
//
// As long as there is no writer, it shows what the scan at the open has found. Afterwards it takes
// the low-water mark and the durable frontier from the pool whenever it is asked.
#pragma once

#include <atomic>
#include <mutex>

#include "base/fork_guard.hpp"
#include "log/read/readable_stream.hpp"
#include "log/recovery/scan.hpp"

namespace cinnabar::log {

// What the streams of a read-only pool share.
struct ReadOnlyPool {
    // These are as in pool::PoolView.
    std::function<std::shared_ptr<const pool::Space>()> space;
    std::function<bool()> has_writer;
    Domain domain = Domain::page;
    std::function<Result<void>(bool)> check_not_replaced;  // It may be empty.

    const uint32_t life = begin_life();
    std::atomic<bool> is_closed{false};

    bool is_own() const { return alive_word().load(std::memory_order_relaxed) == life; }
    // Whether the file may be read, and has to be, because it may have changed.
    bool is_moving() const { return is_own() && !is_closed.load() && has_writer(); }
};

class ReadOnlyStream final : public ReadableStream {
  public:
    // For a pool that has a writer.
    ReadOnlyStream(const ReadOnlyPool& pool, const format::StreamRow& entry)
        : ReadableStream(entry, pool.space()->segment_bytes), pool_(pool) {}
    // For a pool that had none when it was scanned.
    ReadOnlyStream(const ReadOnlyPool& pool, const PoolScan& scan, const ResolvedStream& stream);

    // The stream up to a durable LSN that durable() has returned. Errors: below_low_water, corrupt.
    Result<ResolvedStream> resolve(const StoredStream& stored) const;

    Result<void> usable() const override;
    std::shared_ptr<const pool::Space> space() const override { return pool_.space(); }
    Result<void> check_not_replaced(bool needs_name) const override {
        return pool_.check_not_replaced ? pool_.check_not_replaced(needs_name) : Result<void>();
    }
    uint64_t durable() const override;
    uint64_t published() const override { return durable(); }
    uint64_t appended() const override { return durable(); }
    uint64_t low_water() const override;
    uint64_t oldest_end() const override {
        return (retained_ordinals(low_water(), durable(), span()).begin + 1) * span();
    }
    uint64_t known_durable() const override {
        return known_durable_.load(std::memory_order_relaxed);
    }
    Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) override;
    Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) override;
    void wait_above(uint64_t lsn, Frontier frontier, std::chrono::nanoseconds timeout) override;
    Result<Segment> pin(uint64_t lsn) override;

  private:
    // The caller holds mutex_.
    void follow(const pool::Space& space) const;
    void step_over_forced_frames(const pool::Space& space, uint64_t next_ordinal) const;
    void read_chain(const pool::Space& space) const;
    std::optional<format::SegmentLife> find(const pool::Space& space, uint64_t ordinal) const;

    void sleep_unless_above(uint64_t lsn, std::chrono::nanoseconds timeout) const;
    Error missing(uint64_t lsn) const;

    // So many heads count as readable until that time.
    struct ProbedHeads {
        size_t count = 0;
        std::chrono::steady_clock::time_point until = {};
    };

    const ReadOnlyPool& pool_;
    mutable std::mutex mutex_;
    mutable Chain chain_;  // Any entry may be out of date.
    mutable ProbedHeads probed_heads_;
    mutable std::atomic<bool> has_unreadable_head_{false};
    mutable std::atomic<bool> is_removed_{false};
    mutable std::atomic<uint64_t> mark_{0};
    mutable std::atomic<uint64_t> end_{0};
    mutable std::atomic<uint64_t> known_durable_{0};
};

}  // namespace cinnabar::log
