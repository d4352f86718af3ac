// The rounds of a pool's forcer (forcer.hpp). One sync serves the requests of all streams, and the
// blocking writers that join it.
//
// Three rules keep the reports true:
//   1. A stream is credited only with the frames that were published before the sync was joined.
//   2. The sync covers the frames of every stream that is credited.
//   3. After a failed sync no stream is credited. The pool's failure ends their callbacks.
#pragma once

#include <mutex>
#include <vector>

#include "log/write/frame_writer.hpp"

namespace cinnabar::log {

template <World W>
class RequestedForces {
  public:
    using M = typename W::Medium;

    explicit RequestedForces(PoolMedium<W>& medium) : medium_(medium) {}

    void add(FrameWriter<W>& stream) {
        const std::lock_guard lock(list_mutex_);
        streams_.push_back(&stream);
    }
    // Returns when no round uses the stream.
    void remove(FrameWriter<W>& stream) {
        const std::lock_guard lock(list_mutex_);
        std::erase(streams_, &stream);
        const std::lock_guard between_rounds(round_mutex_);
    }

    void run_round(Due due) {
        std::unique_lock list_lock(list_mutex_);
        const std::lock_guard round_lock(round_mutex_);
        const std::vector<FrameWriter<W>*> streams = streams_;
        list_lock.unlock();

        std::vector<std::pair<FrameWriter<W>*, Unforced>> forced;
        SyncRange range;
        for (FrameWriter<W>* const stream : streams) {
            const Unforced frames = stream->unforced(due);
            if (frames.from >= frames.to) continue;
            if (forced.empty() || !M::mutant(Mutant::request_of_first_stream))
                range.add(frames.range);
            forced.emplace_back(stream, frames);
        }
        bool has_led = false;
        if (!range.empty()) {
            const auto ticket = medium_.group().join(range);
            has_led = ticket.leads;
            if (!medium_.group().finish(Site::page_sync, ticket) &&
                !M::mutant(Mutant::request_ignores_failure))
                return;
        }
        for (auto& [stream, frames] : forced) {
            if (M::mutant(Mutant::request_credited_with_more))
                frames.to = stream->frontiers().published();
            stream->finish_for_forcer(frames, std::exchange(has_led, false));
        }
    }

  private:
    PoolMedium<W>& medium_;
    // The first is taken before the second, so the rounds cannot starve remove().
    typename W::Mutex list_mutex_;
    typename W::Mutex round_mutex_;
    std::vector<FrameWriter<W>*> streams_;
};

}  // namespace cinnabar::log
