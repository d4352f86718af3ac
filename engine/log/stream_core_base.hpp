// A stream without its world: what the public Stream and Reader call.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "cinnabar/log.hpp"
#include "format/verdict.hpp"
#include "log/copy_index.hpp"
#include "pool/space.hpp"

namespace cinnabar {

namespace log {
struct ArchivedSegment;
}

class StreamCoreBase {
  public:
    // A segment that a reader stands on; it is not reused before unpin(ordinal).
    struct Pinned {
        uint64_t ordinal = 0;
        format::SegmentLife life;
        uint64_t file_offset = 0;
        // Set if nothing holds the segment, because its writer may be in another process. It is the
        // stream's count of truncations, which was `truncations_then`.
        const uint64_t* truncations = nullptr;
        uint64_t truncations_then = 0;
        std::shared_ptr<const log::ArchivedSegment> archived =
            {};  // Then there is nothing to unpin.
    };

    StreamCoreBase(std::string name, Writers writers) : name_(std::move(name)), writers_(writers) {}
    StreamCoreBase(const StreamCoreBase&) = delete;
    StreamCoreBase& operator=(const StreamCoreBase&) = delete;
    virtual ~StreamCoreBase() = default;

    const std::string& name() const { return name_; }
    Writers writers() const { return writers_; }
    log::CopyIndex& copies() { return copies_; }

    virtual uint32_t stream() const = 0;  // Its number.
    // Only while the stream is usable.
    virtual std::shared_ptr<const pool::Space> space() const = 0;
    // See Stream::oldest.
    Result<uint64_t> oldest() const;
    bool has_archive() const;
    // The segment that holds `lsn`, from the archive if the pool has released it. Errors: as pin;
    // corrupt (the archive lacks it); those of the system.
    Result<Pinned> pin_or_fetch(uint64_t lsn);

    // Errors that any call may return: forked, failed.
    virtual Result<void> usable() const = 0;
    // Asked by a reader at the end of the stream. Errors: as PoolView::check_not_replaced.
    virtual Result<void> check_not_replaced(bool /*needs_name*/) const { return {}; }
    virtual Result<Lsn> append(std::span<const Bytes> pieces, uint64_t size,
                               const AppendOptions& options) = 0;
    virtual Result<Lsn> append_batch(std::span<const Bytes> records, const BatchOptions& options,
                                     std::span<Lsn> lsns) = 0;
    // A large record of unknown length, which keeps other writers waiting from begin_record() on.
    // An error of the next two calls abandons it.
    virtual Result<void> begin_record(const AppendOptions& options) = 0;
    virtual Result<void> continue_record(Bytes bytes) = 0;
    virtual Result<Lsn> finish_record() = 0;
    virtual void abandon_record() = 0;
    // See Stream::truncate_after.
    static Result<void> truncate_after(const std::shared_ptr<StreamCoreBase>& stream, Lsn lsn);
    // Errors: those of an append that is refused whatever its record.
    virtual Result<void> writable() = 0;
    // Appends a lazy copy of a record of this stream; its payload stays pinned meanwhile.
    virtual Result<Lsn> append_copy(const Record& record) = 0;
    // Makes copies durable, up to the one at `last`.
    virtual Result<void> force_copies(Lsn last) = 0;
    // Promises log space, or what an earlier life had promised (`again`).
    static Result<Reservation> reserve(std::shared_ptr<StreamCoreBase> stream,
                                       uint64_t record_bytes, uint32_t records, bool again);
    virtual void give_back_promised(uint64_t bytes) = 0;
    virtual Result<void> force(Lsn lsn) = 0;
    virtual Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) = 0;

    virtual Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) = 0;

    virtual uint64_t durable() const = 0;
    virtual uint64_t published() const = 0;
    virtual uint64_t appended() const = 0;
    virtual uint64_t low_water() const = 0;
    virtual uint64_t oldest_end() const = 0;     // of the oldest segment
    virtual uint64_t known_durable() const = 0;  // read-only: below it frames need no flush
    virtual uint64_t record_bytes_max() const = 0;
    virtual Counters counters() const = 0;
    // Waits until the frontier is above `lsn`, the stream is no longer usable, or the time is over.
    virtual void wait_above(uint64_t lsn, Frontier frontier, std::chrono::nanoseconds timeout) = 0;

    // The segment that holds `lsn`. Errors: below_low_water, forked, failed.
    virtual Result<Pinned> pin(uint64_t lsn) = 0;
    virtual void unpin(uint64_t ordinal) = 0;

  protected:
    // Discards all frames from the one at `lsn` on.
    virtual Result<void> discard_from(uint64_t lsn) = 0;
    // Errors: invalid_argument (the stream belongs to a node).
    virtual Result<void> check_truncation() const = 0;
    // The bytes promised.
    virtual Result<uint64_t> promise(uint64_t record_bytes, uint32_t records, bool again) = 0;
    static ReservedSpace* space_of(const Reservation& reservation) {
        return reservation.space_.get();
    }

  private:
    const std::string name_;
    const Writers writers_;
    log::CopyIndex copies_;
};

}  // namespace cinnabar
