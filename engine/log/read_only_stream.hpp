// A stream of a pool that is open read-only. FORMAT.md, section 13, describes how it follows a
// writer in another process.
//
// As long as there is no writer, it shows what the scan at the open has found. Afterwards it takes
// the low-water mark and the durable frontier from the pool whenever it is asked.
#pragma once

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>

#include "base/fork_guard.hpp"
#include "log/check_pool.hpp"
#include "log/scan.hpp"
#include "log/stream_core_base.hpp"
#include "pool/pool.hpp"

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

class ReadOnlyStream final : public StreamCoreBase {
  public:
    // For a pool that has a writer.
    ReadOnlyStream(const ReadOnlyPool& pool, const pool::StreamInfo& row);
    // For a pool that had none when it was scanned.
    ReadOnlyStream(const ReadOnlyPool& pool, const PoolScan& scan, const StreamScan& stream);

    uint32_t stream() const override { return stream_; }
    std::shared_ptr<const pool::Space> space() const override { return pool_.space(); }
    // The ordinals of the segments from the one with `mark` up to the one with `end`.
    format::LsnRange ordinals(uint64_t mark, uint64_t end) const;

    // Errors: below_low_water, corrupt (the segment is missing).
    Result<format::SegmentLife> segment_at(uint64_t lsn) const;

    Result<void> usable() const override;
    Result<void> check_not_replaced(bool needs_name) const override {
        return pool_.check_not_replaced ? pool_.check_not_replaced(needs_name) : Result<void>();
    }
    uint64_t durable() const override;
    uint64_t published() const override { return durable(); }
    uint64_t appended() const override { return durable(); }
    uint64_t low_water() const override;
    uint64_t oldest_end() const override {
        return (ordinals(low_water(), durable()).begin + 1) * span_;
    }
    uint64_t known_durable() const override {
        return known_durable_.load(std::memory_order_relaxed);
    }
    uint64_t record_bytes_max() const override {
        return format::payload_bytes_max(span_ + format::kFramesOffset);
    }
    Counters counters() const override { return {}; }
    Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) override;
    Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) override;
    void wait_above(uint64_t lsn, Frontier frontier, std::chrono::nanoseconds timeout) override;
    // Holds nothing: see Pinned::truncations. Errors: as segment_at; not_found (the stream was
    // removed).
    Result<Pinned> pin(uint64_t lsn) override;
    void unpin(uint64_t) override {}

    // These are refused.
    Result<void> writable() override { return refuse(); }
    Result<Lsn> append(std::span<const Bytes>, uint64_t, const AppendOptions&) override {
        return refuse();
    }
    Result<Lsn> append_batch(std::span<const Bytes>, const BatchOptions&, std::span<Lsn>) override {
        return refuse();
    }
    Result<void> begin_record(const AppendOptions&) override { return refuse(); }
    Result<void> continue_record(Bytes) override { return refuse(); }
    Result<Lsn> finish_record() override { return refuse(); }
    void abandon_record() override {}
    Result<Lsn> append_copy(const Record&) override { return refuse(); }
    Result<void> force_copies(Lsn) override { return refuse(); }
    void give_back_promised(uint64_t) override {}
    Result<void> force(Lsn) override { return refuse(); }

  private:
    struct Linked {
        uint32_t segment = 0;
        uint64_t generation = 0;
    };

    Result<void> discard_from(uint64_t) override { return refuse(); }
    Result<void> check_truncation() const override { return refuse(); }
    Result<uint64_t> promise(uint64_t, uint32_t, bool) override { return refuse(); }
    tl::unexpected<Error> refuse() const;

    // The caller holds mutex_.
    void follow(const pool::Space& space) const;
    void step_over_forced_frames(const pool::Space& space, uint64_t next_ordinal) const;
    void read_links(const pool::Space& space) const;
    void read_links(const pool::Space& space, pool::Side side) const;
    std::optional<format::SegmentLife> find(const pool::Space& space, uint64_t ordinal) const;

    const ReadOnlyPool& pool_;
    const uint32_t stream_;
    const uint64_t span_;

    mutable std::mutex mutex_;
    mutable std::map<uint64_t, Linked> chain_;  // By ordinal. Any entry may be out of date.
    mutable std::atomic<bool> is_removed_{false};
    mutable std::atomic<uint64_t> mark_{0};
    mutable std::atomic<uint64_t> end_{0};
    mutable std::atomic<uint64_t> known_durable_{0};
};

}  // namespace cinnabar::log
