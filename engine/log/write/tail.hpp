// Gives out the places at the end of a stream.
//
// The tail is one word: a segment's ordinal, and a line in it. Taking space is one compare-exchange
// on it, or a plain store if there is one writer, and succeeds only if the frame fits the segment.
// So space and LSN come from one step (failure scenario L2), no thread owns a place outside a
// segment (L17), and a refused append leaves no hole (L4). A frame that does not fit crosses under
// the stream's lock: it obtains a segment, closes the tail, attaches the segment, and opens the
// tail after the link. Between taking a place and publishing it there is no lock, user code or
// error. A crossing cannot be undone, so it waits for memory (base/memory_shortage.hpp).
//
// A guarded tail sends every append to the lock. It is guarded in a segment of the pool's reserve
// until the pool has room again, and while one thread has claimed it for a run or a truncation.
#pragma once

#include "log/space/reservations.hpp"
#include "log/write/frame_writer.hpp"

namespace cinnabar::log {

// How many lines a transaction's previous record is before a record at `lsn`.
Result<uint32_t> lines_back_to(std::optional<Lsn> previous, uint64_t lsn);

template <World W>
class Tail {
  public:
    using M = typename W::Medium;
    static constexpr uint32_t kGuard = 0x80000000;  // It puts the line beyond every segment's end.
    static constexpr uint64_t kOrdinalsMax = UINT32_MAX - 1;

    struct Taken {
        Place place;
        // The caller passes these bytes to unreserve() after it has published its frame. That call
        // needs the lock, whose holder may be waiting for the frame.
        uint64_t reserved_bytes = 0;
    };

    // Without a segment the tail is closed, and the first append crosses. With a restart reserve,
    // the rest of the segment may be what an earlier run had reserved.
    Tail(StreamContext<W>& stream, FrameWriter<W>& frames, uint64_t end)
        : stream_(stream), frames_(frames), reservations_(stream) {
        const bool is_empty = ring().first() == ring().next();
        word() = is_empty ? closed(ring().next() - 1)
                          : word_for(end) | (stream.has_reserve ? kGuard : 0);
    }

    uint64_t lsn() const { return lsn_of(load()); }

    // Takes a place if nothing is in the way.
    [[gnu::always_inline]] bool try_take(uint64_t lines, Place& place) {
        W::point();
        uint64_t tail = load();
        if (static_cast<uint32_t>(tail) + lines > segment_lines_) return false;
        const uint64_t lsn = lsn_of(tail);
        W::point();
        if (!frames_.frontiers().in_window(lsn)) return false;
        if (!has_many_writers_ || M::mutant(Mutant::space_without_exchange)) {
            word().store(tail + lines, std::memory_order_release);
        } else {
            W::point();
            if (!word().compare_exchange_strong(tail, tail + lines, std::memory_order_acq_rel,
                                                std::memory_order_relaxed))
                return false;
        }
        place = {&ring().at(tail >> 32), lsn, lines};
        return true;
    }

    // Takes a place, and crosses, waits or grows the pool for it. After an error nothing is taken.
    Result<Taken> take(const Draw& draw, std::optional<Lsn> previous = {}) {
        Taken taken;
        for (Step step = Step::again; step != Step::taken;) {
            const uint64_t tail = load();
            if (previous)
                if (auto back = lines_back_to(previous, lsn_of(tail)); !back)
                    return fail(back.error());
            if (static_cast<uint32_t>(tail) + draw.lines <= segment_lines_) {
                await_window(lsn_of(tail));
                if (!try_take(draw.lines, taken.place)) continue;
                if (draw.reserved != nullptr) taken.reserved_bytes = draw.bytes();
                break;
            }
            if (draw.lines > lines_left(tail)) frames_.write_behind();
            const uint32_t total = stream_.segments.total();
            const auto stepped = step_locked(draw, taken.place);
            if (!stepped) return fail(stepped.error());
            step = *stepped;
            if (step == Step::blocked)
                if (auto over = await_unclaimed(); !over) return fail(std::move(over.error()));
            if (step == Step::refused && !stream_.host.grow(total, 1))
                return fail(full(stream_.segments.why_none(), draw.is_copy));
            // A relocation knows that space is low, and may be running in that very callback.
            if (step == Step::crossed && !draw.is_copy) stream_.host.crossed(stream_.name);
        }
        if (draw.reserved != nullptr) draw.reserved->left -= draw.bytes();
        return taken;
    }

    Result<uint64_t> reserve(uint64_t bytes, Reach reach) {
        uint32_t more = 0, total = 0;
        do {
            total = stream_.segments.total();
            const std::lock_guard lock(stream_.mutex);
            more = reservations_.segments_to_add(bytes, guarded_room());
            if (reservations_.add(bytes, reach, guarded_room())) return bytes;
        } while (stream_.host.grow(total, more));
        return fail(full("a reservation of " + std::to_string(bytes) + " bytes needs " +
                         std::to_string(more) + " more segments, but " +
                         stream_.segments.why_none()));
    }
    void unreserve(uint64_t bytes) {
        const std::lock_guard lock(stream_.mutex);
        reservations_.remove(bytes, guarded_room());
    }

    Error full(const std::string& why, bool is_copy = false) const {
        Error error{
            Errc::full,
            "stream '" + stream_.name + "': " + why + "; " + stream_.host.holder_for(stream_.name),
            Lsn{lsn()}, std::nullopt};
        if (!is_copy) stream_.host.notify_low_space(stream_.name);
        return error;
    }

    // Returns when no thread has claimed the tail, though another may have done so by then. It
    // returns an error once the stream has ended.
    Result<void> await_unclaimed() {
        if (owner_.load() == thread_token())
            return fail(Errc::invalid_argument,
                        "this thread is writing a record of stream '" + stream_.name +
                            "' in pieces: finish or abandon that record first");
        frames_.frontiers().wait([&] { return !is_claimed() || stream_.has_ended(); });
        return stream_.usable();
    }
    bool is_claimed() const { return owner_.load() != nullptr; }
    // The calling thread goes on with what another one has claimed.
    void take_over() { owner_.store(thread_token()); }

    // The caller of the following methods holds the stream's lock.
    Reservations<W>& reservations() { return reservations_; }
    uint64_t lsn_of(uint64_t tail) const {
        const auto ordinal = static_cast<uint32_t>(tail >> 32);
        if (tail == closed(ordinal)) return uint64_t{ordinal + 1} * span_;
        return ordinal * span_ + line_of(tail) * format::kLineBytes - format::kFramesOffset;
    }
    uint64_t lines_left(uint64_t tail) const {
        return segment_lines_ - std::min(line_of(tail), segment_lines_);
    }
    // The word for an LSN in the ring's last segment, or at its end.
    uint64_t word_for(uint64_t lsn) const {
        const uint64_t last = ring().next() - 1;
        CNB_CHECK(lsn - last * span_ <= span_, {"lsn", lsn}, {"ordinal", last});
        return last << 32 | (lsn - last * span_ + format::kFramesOffset) / format::kLineBytes;
    }
    // What reservations can count on in the last segment.
    uint64_t guarded_room() const {
        if (is_claimed()) return claimed_room_;
        return (load() & kGuard) != 0 ? lines_left(load()) * format::kLineBytes : 0;
    }

    // Returns the word as it was.
    uint64_t guard() { return word().fetch_or(kGuard, std::memory_order_acq_rel); }
    // Other writers wait from now on, even without the lock. `room` is left to reservations.
    void claim(uint64_t room) {
        CNB_CHECK(!is_claimed() && (load() & kGuard) != 0, {"tail", load()});
        claimed_room_ = room;
        take_over();
    }
    // Ends a guard or a claim. After a claim the caller wakes the writers that wait.
    void reopen(uint64_t tail) {
        word().store(tail, std::memory_order_release);
        owner_.store(nullptr);
        ring().give_back_released();
    }

    // Attaches a segment to a tail that was at `tail`, and is closed or guarded now.
    Result<void> open_next(SegmentId id, uint64_t tail, uint64_t guard) {
        const uint64_t ordinal = ring().next();
        CNB_CHECK(static_cast<uint32_t>(ordinal - 1) == tail >> 32, {"next", ordinal},
                  {"tail", tail});
        const LiveSegment& last = ring().at(ordinal - 1);
        const LiveSegment next = ring().describe(id, ordinal * span_);
        const Place pad{&last, lsn_of(tail), lines_left(tail)}, link{&next, next.base_lsn, 1};
        if (auto done =
                frames_.attach(ordinal == ring().first() ? SegmentId() : last.id, pad, next);
            !done)
            return done;
        ring().push(next);
        const uint64_t after = M::mutant(Mutant::link_place_given_away) ? link.lsn : link.end();
        word().store(word_for(after) | guard, std::memory_order_release);
        for (const Place& place : {pad, link}) {
            if (place.lines == 0) continue;
            await_window(place.lsn);
            frames_.frontiers().publish(place.lsn, place.lines, true);
        }
        return {};
    }

  private:
    enum class Step : uint8_t { again, crossed, taken, refused, blocked };

    static constexpr uint64_t closed(uint64_t ordinal) { return ordinal << 32 | UINT32_MAX; }
    static constexpr uint64_t line_of(uint64_t tail) { return tail & (kGuard - 1); }
    std::atomic<uint64_t>& word() const { return frames_.frontiers().tail(); }
    uint64_t load() const { return word().load(std::memory_order_acquire); }
    SegmentRing<W>& ring() const { return frames_.ring(); }
    void await_window(uint64_t lsn) {
        frames_.frontiers().wait([&] { return frames_.frontiers().in_window(lsn); });
    }

    Result<Step> step_locked(const Draw& draw, Place& place) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        const std::lock_guard lock(stream_.mutex);
        if (is_claimed()) return Step::blocked;
        const uint64_t tail = load();
        if (draw.lines > lines_left(tail)) return cross(tail, draw);
        if ((tail & kGuard) == 0) return Step::again;  // Another thread has crossed meanwhile.
        if (reservations_.give_up_room()) {
            word().store(tail & ~uint64_t{kGuard}, std::memory_order_release);
            return Step::again;
        }
        if (!reservations_.may_use_reserve(draw, ring().first()) ||
            !reservations_.use_reserve(draw, ring().first(), guarded_room()))
            return Step::refused;
        await_window(lsn_of(tail));
        place = {&ring().at(tail >> 32), lsn_of(tail), draw.lines};
        word().store(tail + draw.lines, std::memory_order_release);
        return Step::taken;
    }

    Result<Step> cross(uint64_t tail, const Draw& draw) {
        if (stream_.medium.failed()) return fail(stream_.medium.failure());
        if (ring().next() >= kOrdinalsMax)
            return fail(Errc::full, "stream '" + stream_.name +
                                        "' has run out of LSNs: continue in a new stream");
        auto segment = reservations_.take_segment(Reach::open);
        const auto is_full = [&] { return !segment && segment.error().code == Errc::full; };
        const bool uses_reserve = is_full() && reservations_.may_use_reserve(draw, ring().first());
        if (uses_reserve) segment = reservations_.take_segment(Reach::kept_back);
        if (is_full()) return Step::refused;
        if (!segment) return fail(std::move(segment.error()));
        // Until this succeeds, smaller frames may take what is left of the old segment.
        while (!M::mutant(Mutant::tail_left_open) && tail != closed(tail >> 32) &&
               !word().compare_exchange_weak(tail, closed(tail >> 32), std::memory_order_acq_rel)) {
        }
        if (auto opened = open_next(*segment, tail, uses_reserve ? kGuard : 0); !opened)
            return fail(std::move(opened.error()));
        ring().give_back_released();  // The old segment may have been released already.
        return Step::crossed;
    }

    StreamContext<W>& stream_;
    FrameWriter<W>& frames_;
    const uint64_t span_ = stream_.span;
    const uint64_t segment_lines_ = (span_ + format::kFramesOffset) / format::kLineBytes;
    const bool has_many_writers_ = stream_.has_many_writers;
    Reservations<W> reservations_;
    std::atomic<const void*> owner_{nullptr};  // The thread that last used the claim.
    uint64_t claimed_room_ = 0;
};

}  // namespace cinnabar::log
