// StreamCore: giving one thread the end of the stream for longer than a frame takes. Included by
// stream_core.hpp.
//
// A run is written after the tail, in segments that the stream does not list yet. The tail word
// bears kKeptBack meanwhile, which sends other writers to the mutex, where they find the run and
// wait. The mutex itself is not held, so readers and releases go on. A run ends in one of two ways:
//   - It is committed. The tail and the frontiers move over it in one step, so no frame ever
//     records a durable LSN within it.
//   - It is abandoned. Its frames are erased as recovery would erase them, and its LSNs, which were
//     never durable, are used again.
// A truncation keeps other writers out in the same way.
#pragma once

#include "log/stream_core.hpp"

namespace cinnabar::log {

template <World W>
void StreamCore<W>::fit_frame(Fit& fit, uint64_t lines) const {
    if (lines > fit.room) {
        ++fit.segments;
        fit.room = span_ / format::kLineBytes - 1;  // The link frame takes one line.
    }
    fit.room -= lines;
}

// Returns when no run is open, though another may have begun by then.
template <World W>
Result<void> StreamCore<W>::await_run() {
    if (run_owner_.load(std::memory_order_seq_cst) == thread_token())
        return fail(Errc::invalid_argument, "this thread is writing a record of stream '" + name() +
                                                "' in pieces: finish or abandon that record first");
    frontiers_.wait([&] {
        return run_owner_.load(std::memory_order_seq_cst) == nullptr || medium_.failed() ||
               closed_.load(std::memory_order_acquire);
    });
    return usable();
}

// Obtains the segments that `frames` asks for, and room for the first frame. On error there is no
// run, and nothing has changed.
template <World W>
Result<void> StreamCore<W>::begin_run(uint64_t first_lines,
                                      const std::function<void(Fit&)>& frames) {
    for (;;) {
        if (auto over = await_run(); !over) return over;
        uint64_t segments = 0;
        const uint32_t total = segments_.total();
        const auto begun = try_begin_run(first_lines, frames, segments);
        if (begun && *begun) return {};
        if (begun) continue;
        if (begun.error().code != Errc::full) return fail(begun.error());
        if (hooks_.grow(total, segments)) continue;
        return fail(
            full(segments == 0
                     ? segments_.why_none()
                     : "the append needs " + std::to_string(segments) +
                           " more segments, which are not available (a smaller one may fit): " +
                           segments_.why_none()));
    }
}

// Returns false if another run is open.
template <World W>
Result<bool> StreamCore<W>::try_begin_run(uint64_t first_lines,
                                          const std::function<void(Fit&)>& frames,
                                          uint64_t& segments) {
    std::lock_guard lock(mutex_);
    if (run_owner_.load(std::memory_order_relaxed) != nullptr) return false;
    const uint64_t word = tail_.fetch_or(kKeptBack, std::memory_order_acq_rel);
    Fit fit{lines_left(word)};
    frames(fit);
    segments = fit.segments;
    // The run may use up the present segment, so reservations cannot count on it.
    const uint32_t reserved = segments_for(reserved_bytes_, 0);
    const auto wanted = static_cast<uint32_t>(std::min<uint64_t>(segments, INT32_MAX));
    if (next_ordinal_ + segments > kOrdinalsMax ||
        !segments_.promise(Reach::open, promised_, reserved + wanted)) {
        tail_.store(word, std::memory_order_release);
        return fail(Errc::full, "");
    }
    promised_ = reserved;
    run_ = {};
    run_.promised = wanted;
    // A reader in another process may pass a pad and a link. These two are not taken back.
    if (first_lines > lines_left(word)) {
        auto opened =
            segments_.take(Reach::kept_back, 1, 0, maintenance_).and_then([&](const auto& next) {
                --run_.promised;
                return open_next(next, word, kKeptBack);
            });
        if (!opened) {
            end_run(word);
            return fail(std::move(opened.error()));
        }
        run_.crossed = true;
    }
    run_.tail = tail_.load(std::memory_order_acquire) & ~uint64_t{kKeptBack};
    run_.begin = run_.end = lsn_of(run_.tail);
    run_.segments.push_back(live(next_ordinal_ - 1));
    run_owner_.store(thread_token(), std::memory_order_seq_cst);
    return true;
}

// After an error the caller must abandon the run.
template <World W>
Result<typename StreamCore<W>::Place> StreamCore<W>::place_in_run(uint64_t lines) {
    while (lines > room_in_run()) {
        const uint32_t total = segments_.total();
        auto crossed = cross_in_run();
        if (!crossed && (crossed.error().code != Errc::full || !hooks_.grow(total, 1)))
            return fail(std::move(crossed.error()));
    }
    const Place place{&run_.segments.back(), run_.end, lines};
    run_.end = place.end();
    run_.work.bytes += lines * format::kLineBytes;
    return place;
}

template <World W>
Result<void> StreamCore<W>::cross_in_run() {
    std::lock_guard lock(mutex_);
    if (next_ordinal_ + run_.segments.size() > kOrdinalsMax) return fail(Errc::full, "");
    const uint32_t promised = std::min(run_.promised, 1U);
    auto segment =
        segments_.take(promised != 0 ? Reach::kept_back : Reach::open, promised, 0, maintenance_);
    if (!segment) return fail(std::move(segment.error()));
    run_.promised -= promised;
    const Live& last = run_.segments.back();
    Place pad;
    if (room_in_run() != 0) pad = {&last, run_.end, room_in_run()};
    const Live& next = run_.segments.emplace_back(new_life(*segment, last.base_lsn + span_));
    run_.end = next.base_lsn + format::kLineBytes;
    run_.crossed = true;
    return attach(&last, pad, next);
}

// On persistent memory the run was stored past the caches, and is durable at return even if it is
// lazy.
template <World W>
Result<void> StreamCore<W>::commit_run(bool forced) {
    const uint64_t begin = run_.begin;
    const uint64_t end = run_.end;
    const bool crossed = run_.crossed;
    CounterStripes::Work work = run_.work;
    work.forces = forced ? 1 : 0;
    frontiers_.wait([&] { return frontiers_.published() >= begin; });
    if (!page_domain_) {
        // One fence covers the run and the lazy frames before it.
        work.lines += flush_range(Site::forcer_flush, frontiers_.durable(), begin);
        raw_.fence(Site::run_fence);
        ++work.fences;
        work.lines += work.bytes / format::kLineBytes;
        frontiers_.raise_durable(begin);
    }
    {
        std::lock_guard lock(mutex_);
        for (size_t i = 1; i < run_.segments.size(); ++i) put_live(run_.segments[i]);
        const uint64_t offset = format::kFramesOffset + end - run_.segments.back().base_lsn;
        end_run(pack(static_cast<uint32_t>(next_ordinal_ - 1),
                     static_cast<uint32_t>(offset / format::kLineBytes)));
    }
    frontiers_.publish(begin, (end - begin) / format::kLineBytes, !page_domain_);
    if (!page_domain_) frontiers_.share(end);
    Result<void> done;
    if (page_domain_ && forced) done = settle(end, work);
    if (!page_domain_ && end - begin > kReverifiedBytesMax) done = record_durable_lsn();
    counters_.add(work);
    if (crossed) hooks_.crossed(*this);
    return done;
}

// Takes the run back, and returns the error that the caller reports.
template <World W>
Error StreamCore<W>::abandon_run(Error error) {
    if (!is_alive()) return error;
    const uint64_t written = run_.end - run_.begin;
    bool is_clean = true;
    {
        std::lock_guard lock(mutex_);
        if (usable()) is_clean = erase_run().has_value();
        // Frames that were not erased could come back to life after later ones.
        if (!is_clean) closed_.store(true, std::memory_order_release);
        end_run(run_.tail);
    }
    if (!is_clean) close();
    frontiers_.wake();
    if (error.code != Errc::full) return error;
    return full("the record was abandoned after " + std::to_string(written) +
                " bytes of the log, because no further segment is available");
}

// Under mutex_. The run frame has not been stored, so a crash at any point discards the run too.
template <World W>
Result<void> StreamCore<W>::erase_run() {
    for (; run_.segments.size() > 1; run_.segments.pop_back()) {
        const uint32_t segment = run_.segments.back().segment;
        if (M::mutant(Mutant::abandoned_segments_kept))
            segments_.give_back(segment);
        else if (auto done = segments_.renew(segment, maintenance_); !done)
            return done;
    }
    const Live& first = run_.segments.front();
    const uint64_t length = std::min(run_.end, first.base_lsn + span_) - run_.begin;
    if (length == 0) return {};
    std::byte* const bytes = Place{&first, run_.begin}.bytes();
    raw_.zero(Site::abandon_store, bytes, length);
    return medium_.persist({Site::abandon_flush, Site::abandon_fence}, bytes, length, maintenance_);
}

// Under mutex_. The caller then wakes the writers that wait.
template <World W>
void StreamCore<W>::end_run(uint64_t tail) {
    if (run_.promised != 0) segments_.promise(Reach::kept_back, run_.promised, 0);
    run_ = {};
    tail_.store(tail, std::memory_order_release);
    run_owner_.store(nullptr, std::memory_order_seq_cst);
    give_back_released();
}

// --- truncation ---------------------------------------------------------------------------------

template <World W>
Result<void> StreamCore<W>::check_truncation() const {
    if (!hooks_.is_of_node(*this)) return {};
    return fail(Errc::invalid_argument, "stream '" + name() +
                                            "' belongs to a node, and cannot be truncated: other "
                                            "nodes rely on its votes and outcomes");
}

template <World W>
Result<void> StreamCore<W>::discard_from(uint64_t lsn) {
    uint64_t word = 0;
    for (;;) {
        if (auto over = await_run(); !over) return over;
        std::lock_guard lock(mutex_);
        if (run_owner_.load(std::memory_order_relaxed) != nullptr) continue;
        run_.kept_room = kept_back_room();
        word = tail_.fetch_or(kKeptBack, std::memory_order_acq_rel);
        run_owner_.store(thread_token(), std::memory_order_seq_cst);
        break;
    }
    const uint64_t end = lsn_of(word);
    Result<void> done = force(Lsn{end - 1});
    {
        std::lock_guard lock(mutex_);
        if (done) done = overwrite_suffix({lsn, end});
        end_run(word);
    }
    frontiers_.wake();
    return done;
}

// Under mutex_, which keeps readers from entering the range.
template <World W>
Result<void> StreamCore<W>::overwrite_suffix(format::LsnRange range) {
    const std::string what =
        "stream '" + name() + "' cannot be truncated from LSN " + std::to_string(range.begin);
    if (range.begin < low_water())
        return fail({Errc::below_low_water,
                     what + ", which is below its low-water mark " + std::to_string(low_water()),
                     Lsn{range.begin}, std::nullopt});
    for (uint64_t ordinal = range.begin / span_; ordinal < next_ordinal_; ++ordinal)
        if (live(ordinal).pins != 0)
            return fail({Errc::pinned,
                         what + ": a reader is in the segment from LSN " +
                             std::to_string(ordinal * span_) + "; close the reader first",
                         Lsn{range.begin}, std::nullopt});
    Truncation<W> truncation(medium_, stream_, range, maintenance_);
    if (auto done = truncation.begin(); !done) return done;
    for (uint64_t ordinal = range.begin / span_; ordinal < next_ordinal_; ++ordinal)
        if (auto done = truncation.overwrite(life_of_live(live(ordinal))); !done) return done;
    return truncation.finish();
}

}  // namespace cinnabar::log
