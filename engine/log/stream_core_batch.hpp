// StreamCore: appending several records with one call. Included by stream_core.hpp.
//
// A batch is a sequence of ordinary frames, after a run frame if it is atomic. It takes its space
// in one step, as a single frame of the same length would, and is published and fenced as one. A
// batch that is longer than the largest frame may continue in further segments
// (stream_core_run.hpp).
#pragma once

#include "log/stream_core.hpp"

namespace cinnabar::log {

template <World W>
Result<Lsn> StreamCore<W>::append_batch(std::span<const Bytes> records, const BatchOptions& options,
                                        std::span<Lsn> lsns) {
    Batch batch{records, options, lsns};
    batch.has_run_frame =
        options.atomic && records.size() > 1 && !M::mutant(Mutant::batch_without_run);
    uint64_t lines = batch.has_run_frame ? 1 : 0;
    bool is_plain = !records.empty() && (lsns.empty() || lsns.size() == records.size()) &&
                    batch.has_all_labels();
    for (const Bytes& record : records) {
        is_plain &= record.size() - 1 < record_bytes_max_;
        lines += lines_of(record);
    }
    if (!is_plain || !is_writable()) [[unlikely]]
        if (auto ok = admissible(batch); !ok) return fail(std::move(ok.error()));
    const bool is_long = lines * format::kLineBytes > frame_bytes_max_;
    if (!is_plain || (is_long && batch.has_run_frame)) [[unlikely]]
        return append_across_segments(batch);
    if (batch.has_run_frame)
        if (auto used = medium_.use_feature(format::kRunsFeature); !used)
            return fail(std::move(used.error()));
    touch(records);

    Place place;
    if (!try_take(lines, place)) [[unlikely]] {
        if (is_long) return append_across_segments(batch);
        auto taken = take(Draw{lines}, std::nullopt);
        if (!taken) return fail(std::move(taken.error()));
        place = taken->place;
    }
    if (!write_batch(place, batch)) [[unlikely]]
        if (auto caught_up = catch_up(place.end(), batch.forced()); !caught_up)
            return fail(std::move(caught_up.error()));
    // A reader in another process does not step over a run by itself.
    if (batch.has_run_frame && batch.forced()) frontiers_.share(place.end());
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
    if (!batch.has_all_labels())
        return fail(Errc::invalid_argument, "the batch has " + std::to_string(count) +
                                                " records and " +
                                                std::to_string(batch.options.labels.size()) +
                                                " labels: pass one for each record, or none");
    for (size_t i = 0; i < count; ++i)
        if (auto ok = admissible(batch.records[i].size()); !ok)
            return fail(ok.error().code, "nothing was appended; at index " + std::to_string(i) +
                                             " of the batch is " + ok.error().message);
    return {};
}

// Stores the batch at `place`, which it fills exactly, and publishes it. Returns false if
// catch_up() must follow.
template <World W>
[[gnu::flatten]] bool StreamCore<W>::write_batch(const Place& place, Batch& batch) {
    Frame frame;
    frame.forced = batch.forced();
    frame.service = batch.options.service.value;
    frame.kind = batch.options.kind;
    const bool cached = !frame.forced || page_domain_ || mode_.forced_cached;
    const StoreKind kind = cached ? StoreKind::cached : StoreKind::non_temporal;
    const Site site = frame.forced ? Site::forced_frame_store : Site::lazy_frame_store;

    CounterStripes::Work work;
    work.records = batch.records.size();
    work.bytes = place.lines * format::kLineBytes;
    Place next = place;
    if (batch.has_run_frame) {
        store_run_frame(place, place.end(), frame, {}, site, kind);
        next.lsn += format::kLineBytes;
    }
    for (size_t i = 0; i < batch.records.size(); ++i) {
        const Bytes& record = batch.records[i];
        batch.describe(i, frame);
        store(next, frame, {&record, 1}, site, kind);
        if (M::mutant(Mutant::batch_published_early) && i == 0)
            frontiers_.publish(place.lsn, place.lines, frame.forced);
        if (!batch.lsns.empty()) batch.lsns[i] = Lsn{next.lsn};
        work.payload_bytes += record.size();
        next.lsn += format::padded_bytes(record.size());
    }
    batch.last = Lsn{next.lsn - format::padded_bytes(frame.payload_bytes)};
    if (M::mutant(Mutant::batch_published_early)) return false;
    const bool done = frame.forced ? finish_forced(place, cached, work) : finish_lazy(place);
    counters_.add(work);
    return done;
}

template <World W>
Result<Lsn> StreamCore<W>::append_across_segments(Batch& batch) {
    const auto is_large = [&](Bytes record) { return record.size() > record_bytes_max_; };
    const Bytes first = batch.records.front();
    const uint64_t first_lines = batch.has_run_frame || is_large(first) ? 1 : lines_of(first);
    auto begun = begin_run(first_lines, [&](Fit& fit) {
        if (batch.has_run_frame) fit_frame(fit, 1);
        for (const Bytes& record : batch.records)
            is_large(record) ? fit_large(fit, 1, record.size()) : fit_frame(fit, lines_of(record));
    });
    if (!begun) return fail(std::move(begun.error()));
    if (auto done = write_batch_in_run(batch); !done)
        return fail(abandon_run(std::move(done.error())));
    return commit_run(batch.forced()).map([&] { return batch.last; });
}

template <World W>
Result<void> StreamCore<W>::write_batch_in_run(Batch& batch) {
    Frame frame;
    frame.forced = batch.forced();
    frame.service = batch.options.service.value;
    frame.kind = batch.options.kind;
    Place head;
    if (batch.has_run_frame) {
        if (auto used = medium_.use_feature(format::kRunsFeature); !used) return used;
        head = *place_in_run(1);  // begin_run() has made room for it.
    }
    for (size_t i = 0; i < batch.records.size(); ++i) {
        const Bytes& record = batch.records[i];
        batch.describe(i, frame);
        const auto write_small = [&](const Place& place) {
            store(place, frame, {&record, 1}, Site::run_store, StoreKind::non_temporal);
            return Lsn{place.lsn};
        };
        const auto lsn = record.size() > record_bytes_max_
                             ? write_large({&record, 1}, frame, {})
                             : place_in_run(lines_of(record)).map(write_small);
        if (!lsn) return fail(lsn.error());
        batch.last = *lsn;
        if (!batch.lsns.empty()) batch.lsns[i] = *lsn;
        ++run_.work.records;
        run_.work.payload_bytes += record.size();
    }
    frame.payload_bytes = 0;
    if (batch.has_run_frame)
        store_run_frame(head, run_.end, frame, {}, Site::run_store, StoreKind::non_temporal);
    return {};
}

}  // namespace cinnabar::log
