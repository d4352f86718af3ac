// The interface for reading a stream, whether this process writes it or another one does.
#pragma once

#include <atomic>

#include "log/read/page_probe.hpp"
#include "log/read/segment_source.hpp"
#include "log/space/copy_index.hpp"

namespace cinnabar {

namespace log {
class RecordWaits;
class WritableStream;
}  // namespace log

// Errors: forked, failed.
Result<void> check_open(bool is_own_process, bool is_closed, const std::string& stream);
// "LSN N of stream 'NAME' PREDICATE".
Error about_lsn(Errc code, uint64_t lsn, const std::string& stream, const std::string& predicate);

// Any thread may call the methods. Those that Stream has too are described there.
class ReadableStream {
  public:
    ReadableStream(const format::StreamRow& entry, uint64_t segment_bytes);
    virtual ~ReadableStream() = default;

    uint32_t number() const { return number_; }
    const std::string& name() const { return name_; }
    Writers writers() const { return writers_; }
    uint64_t span() const { return format::frame_space(segment_bytes_); }  // LSNs per segment.
    uint64_t record_bytes_max() const { return format::payload_bytes_max(segment_bytes_); }
    log::CopyIndex& copies() { return copies_; }
    log::PageProbe& pages() { return pages_; }
    // It is null if the log is read-only. refuse_writing() is the error then.
    log::WritableStream* writer() const { return writer_; }
    // The same, but it is also null while the pool has an owner that has not claimed this log.
    log::WritableStream* appender() const { return appender_.load(std::memory_order_relaxed); }
    void allow_appends(bool is_allowed) { appender_ = is_allowed ? writer_ : nullptr; }
    tl::unexpected<Error> refuse_writing() const;

    // Errors, which any other call may return too: forked, failed, not_found.
    virtual Result<void> usable() const = 0;
    // Only while the stream is usable.
    virtual std::shared_ptr<const pool::Space> space() const = 0;
    // A reader asks at the end of the stream. Errors: as PoolView::check_not_replaced.
    virtual Result<void> check_not_replaced(bool /*needs_name*/) const { return {}; }

    virtual uint64_t durable() const = 0;
    virtual uint64_t published() const = 0;
    virtual uint64_t appended() const = 0;
    virtual uint64_t low_water() const = 0;
    virtual uint64_t oldest_end() const = 0;
    // A read-only log may show frames after this LSN, which recovery would first have to flush.
    virtual uint64_t known_durable() const = 0;
    virtual Result<void> wait_durable(Lsn lsn, std::optional<std::chrono::nanoseconds> timeout) = 0;
    virtual Result<void> on_durable(Lsn lsn, std::function<void(Result<Lsn>)> call) = 0;
    // Waits until the frontier is above `lsn`, the stream is no longer usable, or the time is over.
    virtual void wait_above(uint64_t lsn, Frontier frontier, std::chrono::nanoseconds timeout) = 0;
    // The same without a timeout or a thread. Returns false if the stream has to be polled instead.
    virtual bool on_frontier_above(uint64_t /*lsn*/, Frontier /*frontier*/,
                                   const std::function<void(Result<Lsn>)>& /*call*/) {
        return false;
    }
    // The log sets these before it gives out the stream.
    std::atomic<log::RecordWaits*>& record_waits() { return record_waits_; }

    // The segment of the pool that holds `lsn`. It is pinned, or watched if the log is read-only,
    // and must not outlive the stream. Errors: below_low_water, corrupt (it is missing).
    virtual Result<log::Segment> pin(uint64_t lsn) = 0;
    // The same, but a released segment comes from the archive. Further errors: those of the system.
    Result<log::Segment> pin_or_fetch(uint64_t lsn);
    Result<uint64_t> oldest() const;
    bool has_archive() const;

  protected:
    void set_writer(log::WritableStream& writer) { appender_ = writer_ = &writer; }

  private:
    log::WritableStream* writer_ = nullptr;
    std::atomic<log::WritableStream*> appender_ = nullptr;
    const uint32_t number_;
    const std::string name_;
    const Writers writers_;
    const uint64_t segment_bytes_;
    log::CopyIndex copies_;
    log::PageProbe pages_{[this] { return published(); }};
    std::atomic<log::RecordWaits*> record_waits_ = nullptr;
};

}  // namespace cinnabar
