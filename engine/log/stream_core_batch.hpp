// StreamCore: appending several records with one call. Included by stream_core.hpp.
//
// A batch is a run of ordinary frames. It takes its space in one step, as a single frame of the
// same length would, and is published and fenced as one. A batch that is longer than the largest
// frame may also continue in further segments; it then obtains all of them before it writes.
#pragma once

#include "log/stream_core.hpp"

namespace cinnabar::log {

template <World W>
Result<Lsn> StreamCore<W>::append_batch(std::span<const Bytes> records, const BatchOptions& options,
                                        std::span<Lsn> lsns) {
    Batch batch{records, options, lsns};
    uint64_t lines = 0;
    bool acceptable = !records.empty() && (lsns.empty() || lsns.size() == records.size());
    for (const Bytes& record : records) {
        acceptable &= record.size() - 1 < record_bytes_max_;
        lines += lines_of(record);
    }
    if (!acceptable || !is_writable()) [[unlikely]]
        if (auto ok = admissible(batch); !ok) return fail(std::move(ok.error()));
    touch(records);

    Place place;
    if (!try_take(lines, place)) [[unlikely]] {
        if (lines * format::kLineBytes > frame_bytes_max_) return append_across_segments(batch);
        auto taken = take(Draw{lines}, std::nullopt);
        if (!taken) return fail(std::move(taken.error()));
        place = taken->place;
    }
    if (!write_run(place, records.size(), batch)) [[unlikely]]
        if (auto caught_up = catch_up(place.end(), batch.forced()); !caught_up)
            return fail(std::move(caught_up.error()));
    return batch.last;
}

template <World W>
Result<void> StreamCore<W>::admissible(const Batch& batch) {
    if (auto ok = writable(); !ok) return ok;
    const size_t count = batch.records.size();
    if (count == 0)
        return fail(Errc::invalid_argument, "an empty batch: a batch holds 1 record or more");
    if (!batch.lsns.empty() && batch.lsns.size() != count)
        return fail(Errc::invalid_argument, "the batch has " + std::to_string(count) +
                                                " records and room for " +
                                                std::to_string(batch.lsns.size()) +
                                                " LSNs: pass one for each record, or none");
    for (size_t i = 0; i < count; ++i)
        if (auto ok = admissible(batch.records[i].size()); !ok)
            return fail(ok.error().code, "nothing was appended; at index " + std::to_string(i) +
                                             " of the batch is " + ok.error().message);
    return {};
}

// Stores the next `count` records of the batch at `place`, which they fill exactly, and publishes
// them. Returns false if catch_up() must follow.
template <World W>
[[gnu::flatten]] bool StreamCore<W>::write_run(const Place& place, size_t count, Batch& batch) {
    Frame frame;
    frame.forced = batch.forced();
    frame.service = batch.options.service.value;
    frame.kind = batch.options.kind;
    const bool cached = !frame.forced || page_domain_ || mode_.forced_cached;
    const Site site = frame.forced ? Site::forced_frame_store : Site::lazy_frame_store;

    CounterStripes::Work work;
    work.records = count;
    work.bytes = place.lines * format::kLineBytes;
    Place next = place;
    for (size_t i = batch.written; i < batch.written + count; ++i) {
        const Bytes& record = batch.records[i];
        frame.payload_bytes = record.size();
        store(next, frame, {&record, 1}, site,
              cached ? StoreKind::cached : StoreKind::non_temporal);
        if (M::mutant(Mutant::batch_published_early) && i == batch.written)
            frontiers_.publish(place.lsn, place.lines, frame.forced);
        if (!batch.lsns.empty()) batch.lsns[i] = Lsn{next.lsn};
        work.payload_bytes += record.size();
        next.lsn += format::padded_bytes(record.size());
    }
    batch.written += count;
    batch.last = Lsn{next.lsn - format::padded_bytes(frame.payload_bytes)};
    if (M::mutant(Mutant::batch_published_early)) return false;
    const bool done = frame.forced ? finish_forced(place, cached, work) : finish_lazy(place);
    counters_.add(work);
    return done;
}

template <World W>
Result<Lsn> StreamCore<W>::append_across_segments(Batch& batch) {
    uint32_t segments = 0;
    Result<void> written;
    {
        // With this bit in the tail every other writer waits for the mutex.
        std::lock_guard lock(mutex_);
        const uint64_t word = tail_.fetch_or(kKeptBack, std::memory_order_acq_rel);
        segments = segments_to_hold(batch.records, lines_left(word));
        const uint32_t promise = segments_for(reserved_bytes_, 0) + segments;
        if (next_ordinal_ + segments <= kOrdinalsMax &&
            segments_.promise(Reach::open, promised_, promise)) {
            promised_ = promise;
            written = write_into_promised(batch);
        } else {
            tail_.store(word, std::memory_order_release);
        }
    }
    if (!written) return fail(std::move(written.error()));
    if (batch.written == 0)
        return fail(
            full(segments == 0
                     ? segments_.why_none()
                     : "the batch needs " + std::to_string(segments) +
                           " more segments, which are not available (a smaller batch may fit): " +
                           segments_.why_none()));
    if (segments != 0) hooks_.crossed(*this);
    const uint64_t end = batch.last.value + format::padded_bytes(batch.records.back().size());
    if (batch.forced() || !page_domain_)
        if (auto caught_up = catch_up(end, batch.forced()); !caught_up)
            return fail(std::move(caught_up.error()));
    return batch.last;
}

// The number of new segments that the records need when the present one has `room` lines left.
template <World W>
uint32_t StreamCore<W>::segments_to_hold(std::span<const Bytes> records, uint64_t room) const {
    uint32_t segments = 0;
    for (const Bytes& record : records) {
        if (lines_of(record) > room) {
            ++segments;
            room = span_ / format::kLineBytes - 1;  // The link frame takes one line.
        }
        room -= lines_of(record);
    }
    return segments;
}

// The caller holds mutex_, has set kKeptBack in the tail, and has added the batch's segments to the
// stream's promise. The only possible error is a failed sync, which fails the pool.
template <World W>
Result<void> StreamCore<W>::write_into_promised(Batch& batch) {
    while (batch.written < batch.records.size()) {
        const uint64_t word = tail_.load(std::memory_order_acquire);
        size_t count = 0;
        uint64_t lines = 0;
        for (const Bytes& record : batch.records.subspan(batch.written)) {
            if (lines + lines_of(record) > lines_left(word)) break;
            lines += lines_of(record);
            ++count;
        }
        if (count == 0) {
            auto segment = segments_.take(Reach::kept_back, promised_, promised_ - 1, maintenance_);
            if (!segment) return fail(std::move(segment.error()));
            --promised_;
            if (auto opened = open_next(*segment, word, kKeptBack); !opened) return opened;
            continue;
        }
        const Place place{&live(ordinal_of(word)), lsn_of(word), lines};
        frontiers_.wait([&] { return frontiers_.in_window(place.lsn); });
        tail_.store(word + lines, std::memory_order_release);
        write_run(place, count, batch);
    }
    tail_.fetch_and(~uint64_t{kKeptBack}, std::memory_order_acq_rel);
    give_back_released();
    return {};
}

}  // namespace cinnabar::log
