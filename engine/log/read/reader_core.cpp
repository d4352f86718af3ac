#include "log/read/reader_core.hpp"

#include <algorithm>
#include <cstring>
#include <new>
#include <string>

namespace cinnabar {

using format::FrameType;

ReaderCore::ReaderCore(std::shared_ptr<ReadableStream> stream, uint64_t position, Frontier frontier)
    : stream_(std::move(stream)),
      frames_(*stream_),
      frontier_(frontier),
      start_(position),
      position_(position) {}

Result<std::unique_ptr<ReaderCore>> ReaderCore::open(std::shared_ptr<ReadableStream> stream,
                                                     std::optional<Lsn> from, Frontier frontier) {
    for (;;) {
        auto reader = open_once(stream, from, frontier);
        // Who asks for the oldest record there is means the one after a release that came between.
        if (reader || from || reader.error().code != Errc::below_low_water) return reader;
    }
}

Result<std::unique_ptr<ReaderCore>> ReaderCore::open_once(std::shared_ptr<ReadableStream> stream,
                                                          std::optional<Lsn> from,
                                                          Frontier frontier) {
    if (auto ok = stream->usable(); !ok) return fail(std::move(ok.error()));
    const uint64_t low_water = stream->low_water();
    const uint64_t start = from ? from->value : low_water;
    auto reader = std::make_unique<ReaderCore>(std::move(stream), start, frontier);
    if (start < low_water && !reader->stream_->has_archive())
        return fail(reader->below_low_water(start));
    const bool has_frame = reader->is_readable(start);
    const uint64_t limit = reader->limit_;
    if (!from && start > limit)  // only of a damaged pool, which is open read-only
        return fail(Error{Errc::corrupt,
                          "the log of stream '" + reader->stream_->name() + "' ends at LSN " +
                              std::to_string(limit) + ", below its low-water mark " +
                              std::to_string(start) + ": the records in between are missing",
                          Lsn{limit}, std::nullopt});
    if (start > limit) return fail(reader->above_frontier(start));
    if (!has_frame) return reader;
    const auto first = reader->frame_from(start);
    if (!first) return fail(first.error());
    if (from && *first != start) return fail(reader->no_record(start));
    reader->position_ = *first;
    return reader;
}

// Whether `lsn` is below the frontier.
bool ReaderCore::is_readable(uint64_t lsn) {
    if (lsn >= limit_)
        limit_ = frontier_ == Frontier::durable ? stream_->durable() : stream_->published();
    return lsn < limit_;
}

// Ends the delivery of a large record.
Result<void> ReaderCore::begin_call() {
    pieces_ = {};
    assembled_.reset();
    return stream_->usable();
}

// The first frame at or after `lsn`, which is readable. A frame states its LSN and its generation
// under its checksum, so one that verifies there needs no walk from the start of the segment.
Result<uint64_t> ReaderCore::frame_from(uint64_t lsn) {
    if (auto moved = frames_.move_to(lsn); !moved) return fail(std::move(moved.error()));
    const uint64_t base_lsn = frames_.segment().life.base_lsn;
    if (lsn % format::kLineBytes == 0 && frames_.frame_at(lsn)) return lsn;
    return frames_.find({base_lsn, lsn}, [](FrameType) { return false; })
        .map([](const format::Frame& after) { return after.lsn; });
}

Result<void> ReaderCore::read_entry(uint64_t lsn, Entry& entry) {
    const auto seen = frames_.frame_at(lsn);
    if (!seen) return fail(seen.error());
    const format::FrameHeader& header = seen->header;
    const FrameType type = header.type();
    Record& record = entry.record;
    record = {};
    record.lsn = record.origin = Lsn{lsn};
    entry.copy.reset();
    entry.end = lsn + seen->frame_bytes;
    entry.kind = type == FrameType::gap ? Entry::Kind::gap : Entry::Kind::nothing;
    if (type != FrameType::record && type != FrameType::carried && type != FrameType::run)
        return {};

    Bytes payload = seen->payload();
    format::RunPayload run;
    if (type == FrameType::run) {
        std::memcpy(&run, payload.data(), sizeof run);
        if (run.record_bytes == 0) return {};  // The records of a batch are ordinary ones.
        if (run.end_lsn <= entry.end || run.end_lsn % format::kLineBytes != 0 ||
            run.end_lsn - entry.end < run.record_bytes || !is_readable(run.end_lsn - 1))
            return fail(incomplete_record(lsn));
        entry.end = run.end_lsn;
        payload = payload.subspan(sizeof run);
    }
    entry.kind = Entry::Kind::record;
    if (header.back_lines != 0)
        record.previous = Lsn{lsn - uint64_t{header.back_lines} * format::kLineBytes};
    if (type != FrameType::record && !payload.empty()) {
        format::CarriedPrefix& copy = entry.copy.emplace();
        std::memcpy(&copy, payload.data(), sizeof copy);
        payload = payload.subspan(sizeof copy);
        record.origin = Lsn{copy.origin_lsn};
        if (copy.previous_lsn != 0) record.previous = Lsn{copy.previous_lsn};
    }
    record.durability = header.forced() ? Durability::forced : Durability::lazy;
    record.service = ServiceId{header.service};
    record.kind = header.kind;
    record.known_durable = lsn < stream_->known_durable();
    record.payload = payload;
    record.payload_bytes = payload.size() + run.record_bytes;
    return {};
}

// The frame that a copy names stands behind `start`: it, or one that it names, is delivered.
bool ReaderCore::is_duplicate(const Entry& entry, uint64_t start) const {
    return entry.copy && entry.copy->copied_lsn != 0 && entry.copy->copied_lsn >= start;
}

// Moves the position to the next record or gap below `below` and the frontier, if there is one.
Result<bool> ReaderCore::find_entry(uint64_t below, Entry& entry) {
    for (; position_ < below && is_readable(position_); position_ = entry.end) {
        if (auto read = read_entry(position_, entry); !read) return fail(std::move(read.error()));
        if (entry.kind != Entry::Kind::nothing && !is_duplicate(entry, start_)) return true;
        // The pieces of a copy that is skipped are still verified.
        if (entry.is_large()) entry.end = position_ + 2 * format::kLineBytes;
    }
    return false;
}

// The same up to the frontier. It reports a truncation of what was delivered, once.
Result<bool> ReaderCore::find_next(Entry& entry) {
    if (position_ >= limit_ && frames_.is_overwritten()) [[unlikely]]
        return fail(Errc::replaced, "the pool was overwritten by another copy while stream '" +
                                        stream_->name() + "' was being read; open it again");
    for (;;) {
        auto found = find_entry(UINT64_MAX, entry);
        if (!frames_.notice_truncation()) [[likely]]
            return found;
        if (!delivered_) continue;
        const auto seen = frames_.frame_at(*delivered_);
        if (seen && seen->header.type() == FrameType::close)
            return fail(discarded(*std::exchange(delivered_, {})));
    }
}

// Moves the position past the entry, unless there is an error other than a gap.
Result<Record> ReaderCore::deliver(const Entry& entry, Payload payload) {
    const uint64_t lsn = entry.record.lsn.value;
    const uint64_t before = std::exchange(position_, entry.end);
    if (entry.kind == Entry::Kind::gap) return fail(gap_at(lsn, entry.end - lsn));
    delivered_ = lsn;
    if (!entry.is_large()) return entry.record;
    pieces_ = {lsn, lsn + (entry.copy ? 2 : 1) * format::kLineBytes, entry.record.payload_bytes};
    auto bytes = payload == Payload::whole ? assemble(entry.record.payload_bytes) : read_piece();
    if (!bytes) {
        if (bytes.error().code != Errc::gap) position_ = before;
        pieces_ = {};
        return fail(std::move(bytes.error()));
    }
    Record record = entry.record;
    record.payload = *bytes;
    return record;
}

// The position is the end of the record.
Result<Bytes> ReaderCore::read_piece() {
    if (pieces_.bytes_left == 0) return Bytes{};
    const auto frame = frames_.find({pieces_.next, position_}, [](FrameType type) {
        return type != FrameType::link && type != FrameType::pad;
    });
    if (!frame) return fail(frame.error());
    if (!frame->is_valid()) return fail(incomplete_record(pieces_.record));
    if (frame->type() == FrameType::gap) {
        position_ = frame->end();
        return fail(gap_at(frame->lsn, frame->frame_bytes));
    }
    if (frame->type() == FrameType::close) {
        delivered_.reset();
        return fail(discarded(pieces_.record));
    }
    if (frame->type() != FrameType::piece || frame->payload().size() > pieces_.bytes_left)
        return fail(incomplete_record(pieces_.record));
    pieces_.next = frame->end();
    pieces_.bytes_left -= frame->payload().size();
    return frame->payload();
}

Result<Bytes> ReaderCore::assemble(uint64_t size) {
    assembled_.reset(new (std::nothrow) std::byte[size]);
    if (!assembled_)
        return fail(Errc::no_memory, "no memory for the record of " + std::to_string(size) +
                                         " bytes at LSN " + std::to_string(pieces_.record) +
                                         " of stream '" + stream_->name() + "': read it in pieces");
    for (uint64_t at = 0; at < size;) {
        auto piece = read_piece();
        if (!piece) return piece;
        std::memcpy(&assembled_[at], piece->data(), piece->size());
        at += piece->size();
    }
    return Bytes(assembled_.get(), size);
}

Result<std::optional<Record>> ReaderCore::next(Payload payload, AtEnd at_end) {
    if (auto ok = begin_call(); !ok) return fail(std::move(ok.error()));
    Entry entry;
    const auto found = find_next(entry);
    if (!found) return fail(found.error());
    if (!*found && at_end == AtEnd::will_wait) return std::nullopt;
    if (!*found)
        return stream_->check_not_replaced(false).map([] { return std::optional<Record>(); });
    if (entry.kind == Entry::Kind::record && !entry.is_large()) [[likely]] {
        position_ = entry.end;
        delivered_ = entry.record.lsn.value;
        return entry.record;
    }
    return deliver(entry, payload);
}

Result<Bytes> ReaderCore::next_piece() {
    return stream_->usable().and_then([this] { return read_piece(); });
}

// The payloads must stay valid together, so all records come from one segment. An error after the
// first record is left for the next call.
Result<size_t> ReaderCore::next_many(std::span<Record> records) {
    if (records.empty())
        return fail(Errc::invalid_argument, "there is no room for a record: pass at least one");
    const auto first = next();
    if (!first) return fail(first.error());
    if (!*first) return 0;
    records[0] = **first;
    size_t count = 1;
    const uint64_t segment_end = frames_.segment().life.end_lsn();
    for (Entry entry; count < records.size(); position_ = entry.end) {
        if (!find_entry(segment_end, entry).value_or(false) || entry.kind == Entry::Kind::gap ||
            entry.is_large())
            break;
        if (frames_.has_unnoticed_truncation()) break;
        records[count++] = entry.record;
        delivered_ = entry.record.lsn.value;
    }
    return count;
}

Result<bool> ReaderCore::wait(std::chrono::nanoseconds timeout) {
    constexpr std::chrono::nanoseconds kUncheckedWait = std::chrono::milliseconds(100);
    const auto start = std::chrono::steady_clock::now();
    for (Entry entry;;) {
        if (auto ok = begin_call(); !ok) return fail(std::move(ok.error()));
        if (auto found = find_next(entry); !found || *found) return found;
        const std::chrono::nanoseconds waited = std::chrono::steady_clock::now() - start;
        // The check takes system calls, which a reader that follows a busy writer does not need.
        if (waited >= std::min(timeout, kUncheckedWait))
            if (auto same = stream_->check_not_replaced(true); !same) return fail(same.error());
        if (waited >= timeout) return false;
        stream_->wait_above(position_, frontier_, timeout - waited);
    }
}

// Frames have no link to the one before, so a segment is walked once from its start.
Result<void> ReaderCore::index_segment_below(uint64_t end) {
    if (auto moved = frames_.move_to(end - 1); !moved) return moved;
    const uint64_t begin = frames_.segment().life.base_lsn;
    indexed_ = {};
    index_.clear();
    Entry entry;
    for (uint64_t at = begin; at < end; at = entry.end) {
        if (auto read = read_entry(at, entry); !read) return read;
        if (entry.kind != Entry::Kind::nothing) index_.push_back(at);
    }
    indexed_ = {begin, end};
    return {};
}

Result<std::optional<Record>> ReaderCore::previous() {
    if (auto ok = begin_call(); !ok) return fail(std::move(ok.error()));
    // Asking for the oldest LSN of an archive lists its folder, so that is done once. If it fails,
    // the records of the pool can still be read.
    Result<uint64_t> oldest = oldest_ && position_ > *oldest_ ? *oldest_ : stream_->oldest();
    if (oldest) oldest_ = *oldest;
    start_ = oldest ? *oldest : stream_->low_water();
    Entry entry;
    for (uint64_t end = position_; end > start_;) {
        if (!indexed_.contains(end - 1))
            if (auto done = index_segment_below(end); !done) return fail(std::move(done.error()));
        const auto after = std::ranges::lower_bound(index_, end);
        end = after == index_.begin() ? indexed_.begin : *std::prev(after);
        if (after == index_.begin() || end < start_) continue;
        if (auto read = read_entry(end, entry); !read) return fail(std::move(read.error()));
        if (entry.kind == Entry::Kind::nothing || is_duplicate(entry, start_)) continue;
        auto record = deliver(entry, Payload::whole);
        if (record || record.error().code == Errc::gap) position_ = end;
        return record;
    }
    return oldest.map([](uint64_t) { return std::optional<Record>(); });
}

Result<Record> ReaderCore::record_at(Lsn lsn, Reach reach) {
    if (auto ok = begin_call(); !ok) return fail(std::move(ok.error()));
    if (lsn.value < stream_->low_water() && (reach == Reach::pool || !stream_->has_archive()))
        return fail(below_low_water(lsn.value));
    if (!is_readable(lsn.value)) return fail(above_frontier(lsn.value));
    const auto first = frame_from(lsn.value);
    if (!first) return fail(first.error());
    if (*first != lsn.value) return fail(no_record(lsn.value));
    Entry entry;
    if (auto read = read_entry(lsn.value, entry); !read) return fail(std::move(read.error()));
    if (entry.kind != Entry::Kind::record) return fail(no_record(lsn.value));
    if (lsn.value < start_ || lsn.value > position_) start_ = lsn.value;
    return deliver(entry, Payload::whole);
}

Result<std::optional<Record>> ReaderCore::next_copy() {
    for (Entry entry; is_readable(position_);) {
        if (auto read = read_entry(position_, entry); !read) return fail(std::move(read.error()));
        position_ = entry.end;
        if (entry.copy) return entry.record;
    }
    return std::optional<Record>();
}

Result<std::optional<uint64_t>> ReaderCore::first_record_from(uint64_t lsn) {
    if (!is_readable(lsn)) return std::optional<uint64_t>();
    const auto first = frame_from(lsn);
    if (!first) return fail(first.error());
    const auto frame = frames_.find({*first, limit_}, [](FrameType type) {
        return type == FrameType::record || type == FrameType::carried || type == FrameType::run ||
               type == FrameType::gap;
    });
    if (!frame) return fail(frame.error());
    return frame->is_valid() ? std::optional(frame->lsn) : std::nullopt;
}

Error ReaderCore::below_low_water(uint64_t lsn) const {
    return about_lsn(Errc::below_low_water, lsn, stream_->name(),
                     "is below its low-water mark " + std::to_string(stream_->low_water()) +
                         ": it was released; read from the low-water mark");
}

Error ReaderCore::above_frontier(uint64_t lsn) const {
    return about_lsn(Errc::never_appended, lsn, stream_->name(),
                     "is beyond the readable end " + std::to_string(limit_) +
                         "; read from there, or from a record's LSN");
}

Error ReaderCore::no_record(uint64_t lsn) const {
    return {Errc::invalid_argument,
            "no record of stream '" + stream_->name() + "' starts at LSN " + std::to_string(lsn) +
                "; use an LSN returned by append or by a reader",
            Lsn{lsn}, std::nullopt};
}

Error ReaderCore::incomplete_record(uint64_t lsn) const {
    return {Errc::corrupt,
            "the large record at LSN " + std::to_string(lsn) + " of stream '" + stream_->name() +
                "' lacks some of its pieces; reading can resume at a later record, and a check "
                "lists all corruption",
            Lsn{lsn}, std::nullopt};
}

Error ReaderCore::discarded(uint64_t lsn) const {
    return {Errc::discarded,
            "stream '" + stream_->name() + "' was truncated: the record at LSN " +
                std::to_string(lsn) +
                " is gone, and earlier ones may be; read backwards to find the last that remains",
            Lsn{lsn}, std::nullopt};
}

Error ReaderCore::gap_at(uint64_t lsn, uint64_t bytes) const {
    return {Errc::gap,
            "a gap of " + std::to_string(bytes) + " bytes in stream '" + stream_->name() +
                "' at LSN " + std::to_string(lsn) + ": salvage could not recover these records",
            Lsn{lsn}, frames_.segment().range_of(lsn, lsn + bytes)};
}

}  // namespace cinnabar
