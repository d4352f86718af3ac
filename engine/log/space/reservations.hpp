// A stream's reserved bytes, and the segments that the pool has promised for them. The pool never
// gives a promised segment to another stream, so a frame with a reservation is not refused.
//
// When only reserved segments are left, a stream with a restart reserve may still write records
// with a reservation, relocated records, and one checkpoint for each service.
//
// The caller holds the stream's lock. `room` is what is left of the stream's last segment, if no
// append can take that without the lock, and otherwise 0.
#pragma once

#include "log/space/reserved_space.hpp"
#include "log/write/stream_context.hpp"

namespace cinnabar::log {

// What an append asks for.
struct Draw {
    uint64_t lines = 0;
    ReservedSpace* reserved = nullptr;
    uint16_t checkpoint = 0;  // The service, if the record is a checkpoint.
    bool is_copy = false;

    uint64_t bytes() const { return lines * format::kLineBytes; }
};

template <World W>
class Reservations {
  public:
    explicit Reservations(StreamContext<W>& stream) : stream_(stream) {}

    // Each of the calls that return a bool changes nothing if the pool lacks the segments.
    bool add(uint64_t bytes, Reach reach, uint64_t room) {
        return set(bytes_ + bytes, reach, room);
    }
    uint32_t segments_to_add(uint64_t bytes, uint64_t room) const {
        return segments_for(bytes_ + bytes, room) - promised_;
    }
    // The promise does not rise even after a failed crossing has left no room: the pool has failed.
    void remove(uint64_t bytes, uint64_t room) {
        CNB_CHECK(bytes <= bytes_, {"bytes", bytes}, {"reserved", bytes_});
        bytes_ -= bytes;
        const uint32_t after = std::min(promised_, segments_for(bytes_, room));
        CNB_CHECK(stream_.segments.promise(Reach::kept_back, promised_, after), {"after", after});
        promised_ = after;
    }

    // Stops counting on the last segment, so that any append may use it up. The pool also promises
    // `for_run` segments to the caller.
    bool give_up_room(uint32_t for_run = 0) {
        const uint32_t after = segments_for(bytes_, 0);
        if (!stream_.segments.promise(Reach::open, promised_, after + for_run)) return false;
        promised_ = after;
        return true;
    }

    // A service has another checkpoint once the stream's oldest segment has changed.
    bool may_use_reserve(const Draw& draw, uint64_t first_ordinal) const {
        if (!stream_.has_reserve) return false;
        if (draw.is_copy || draw.reserved != nullptr) return true;
        const auto last = checkpoints_.find(draw.checkpoint);
        return draw.checkpoint != 0 &&
               (last == checkpoints_.end() || last->second != first_ordinal ||
                W::Medium::mutant(Mutant::checkpoint_again));
    }
    // Takes a frame's bytes out of the room in a reserved segment.
    bool use_reserve(const Draw& draw, uint64_t first_ordinal, uint64_t room) {
        const uint64_t drawn = draw.reserved != nullptr ? draw.bytes() : 0;
        CNB_CHECK(drawn <= bytes_ && draw.bytes() <= room, {"bytes", draw.bytes()}, {"room", room});
        if (!set(bytes_ - drawn, Reach::kept_back, room - draw.bytes())) return false;
        if (draw.checkpoint != 0 && drawn == 0) checkpoints_[draw.checkpoint] = first_ordinal;
        return true;
    }
    // The service was removed, and another one may get its number.
    void forget_checkpoint(ServiceId service) { checkpoints_.erase(service.value); }

    // A reserved segment is given out only under the lock, so it counts as room. Errors: full,
    // failed, io.
    Result<SegmentId> take_segment(Reach reach) {
        const uint32_t after =
            segments_for(bytes_, reach == Reach::open ? 0 : stream_.span - format::kLineBytes);
        auto segment = stream_.segments.take(reach, promised_, after, stream_.maintenance);
        if (segment) promised_ = after;
        return segment;
    }

  private:
    bool set(uint64_t bytes, Reach reach, uint64_t room) {
        const uint32_t after = segments_for(bytes, room);
        if (!stream_.segments.promise(reach, promised_, after)) return false;
        promised_ = after;
        bytes_ = bytes;
        return true;
    }

    // A frame that does not fit wastes less than its own length at the end of a segment.
    uint32_t segments_for(uint64_t bytes, uint64_t room) const {
        const uint64_t waste = stream_.frame_bytes_max - format::kLineBytes;
        const uint64_t each = stream_.span - format::kLineBytes - waste;
        const uint64_t beyond = bytes - std::min(bytes, room - std::min(room, waste));
        return static_cast<uint32_t>((beyond + each - 1) / each);
    }

    StreamContext<W>& stream_;
    uint64_t bytes_ = 0;
    uint32_t promised_ = 0;
    std::map<uint16_t, uint64_t> checkpoints_;  // The first ordinal at each service's last one.
};

}  // namespace cinnabar::log
