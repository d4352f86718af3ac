// Turns the frames of a stream into records, forwards, backwards or by LSN.
#pragma once

#include "cinnabar/wait.hpp"
#include "log/read/frame_source.hpp"

namespace cinnabar {

class ReaderCore {
  public:
    // How a large record is delivered.
    enum class Payload : uint8_t { whole, in_pieces };
    enum class AtEnd : uint8_t { check_file, will_wait };
    // Whether a record may be below the low-water mark.
    enum class Reach : uint8_t { pool, archive };

    // `from`: where a frame starts. Errors: below_low_water, never_appended, invalid_argument.
    static Result<std::unique_ptr<ReaderCore>> open(std::shared_ptr<ReadableStream> stream,
                                                    std::optional<Lsn> from, Frontier frontier);
    ReaderCore(std::shared_ptr<ReadableStream> stream, uint64_t position, Frontier frontier);
    ReaderCore(const ReaderCore&) = delete;
    ~ReaderCore() { take_back(); }

    ReadableStream& stream() const { return *stream_; }
    Frontier frontier() const { return frontier_; }
    // While a wait is pending, only its tasks use the reader. take_back() cancels it.
    void set_pending_wait(PendingWait wait) { pending_wait_ = std::move(wait); }
    ReaderCore& take_back() {
        if (pending_wait_) [[unlikely]]
            std::exchange(pending_wait_, std::nullopt)->cancel();
        return *this;
    }

    // These implement Reader.
    Result<std::optional<Record>> next(Payload payload = Payload::whole,
                                       AtEnd at_end = AtEnd::check_file);
    Result<Bytes> next_piece();
    Result<size_t> next_many(std::span<Record> records);
    Result<std::optional<Record>> previous();
    Result<bool> wait(std::chrono::nanoseconds timeout);
    // The record, or the copy of one, that stands at `lsn`. Errors: below_low_water,
    // never_appended, invalid_argument, corrupt.
    Result<Record> record_at(Lsn lsn, Reach reach = Reach::archive);
    uint64_t position() const { return position_; }

    // The next carried copy, whatever was delivered before. A large one has no payload.
    Result<std::optional<Record>> next_copy();
    // The first frame at or after `lsn` that begins a record, a batch or a gap, if there is one.
    Result<std::optional<uint64_t>> first_record_from(uint64_t lsn);

  private:
    // What a frame begins.
    struct Entry {
        enum class Kind : uint8_t { nothing, record, gap };
        Kind kind = Kind::nothing;
        uint64_t end = 0;  // It is after the last piece of a large record.
        Record record;     // Of a large record, it has no payload.
        std::optional<format::CarriedPrefix> copy;

        bool is_large() const { return record.payload.size() != record.payload_bytes; }
    };

    static Result<std::unique_ptr<ReaderCore>> open_once(std::shared_ptr<ReadableStream> stream,
                                                         std::optional<Lsn> from,
                                                         Frontier frontier);
    bool is_readable(uint64_t lsn);
    Result<void> begin_call();
    Result<uint64_t> frame_from(uint64_t lsn);
    Result<void> read_entry(uint64_t lsn, Entry& entry);
    Result<bool> find_entry(uint64_t below, Entry& entry);
    Result<bool> find_next(Entry& entry);
    Result<Record> deliver(const Entry& entry, Payload payload);
    Result<Bytes> read_piece();
    Result<Bytes> assemble(uint64_t size);
    Result<void> index_segment_below(uint64_t end);
    bool is_duplicate(const Entry& entry, uint64_t start) const;
    Error below_low_water(uint64_t lsn) const;
    Error above_frontier(uint64_t lsn) const;
    Error no_record(uint64_t lsn) const;
    Error incomplete_record(uint64_t lsn) const;
    Error discarded(uint64_t lsn) const;
    Error gap_at(uint64_t lsn, uint64_t bytes) const;

    const std::shared_ptr<ReadableStream> stream_;
    log::FrameSource frames_;
    const Frontier frontier_;
    uint64_t start_;  // the LSN that reading began at
    uint64_t position_;
    uint64_t limit_ = 0;                 // The frontier when it was last asked for.
    std::optional<uint64_t> delivered_;  // The last record.
    std::optional<PendingWait> pending_wait_;

    // The large record that is being delivered.
    struct Pieces {
        uint64_t record = 0;
        uint64_t next = 0;
        uint64_t bytes_left = 0;
    } pieces_;
    std::unique_ptr<std::byte[]> assembled_;

    // For previous(): the frames of `indexed_` that begin an entry, in order.
    std::optional<uint64_t> oldest_;
    format::LsnRange indexed_;
    std::vector<uint64_t> index_;
};

}  // namespace cinnabar
