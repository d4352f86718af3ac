// How a participant appends to a log that may be short of space.
#pragma once

#include <algorithm>
#include <chrono>
#include <thread>

#include "base/interruption.hpp"
#include "cinnabar/result.hpp"

namespace cinnabar::services {

// Calls Service::await_space and then `append`. While there is no room, it repeats both after
// pauses that double, for about 4 s in all. A failed `append` must leave no Work open. A writer
// that has `waited` elsewhere has so much less time.
template <class AwaitSpace, class Append>
Result<void> append_with_space(const AwaitSpace& await_space, const Append& append,
                               std::chrono::milliseconds waited = {}) {
    constexpr std::chrono::milliseconds kFirstPause{1}, kLastPause{2048};
    for (auto pause = std::max(kFirstPause, waited);; pause *= 2) {
        const Result<void> room = await_space();
        const bool is_pinned = !room && room.error().code == Errc::pinned;
        Result<void> done = is_pinned ? fail(Errc::full, room.error().message) : append();
        if (done || done.error().code != Errc::full) return done;
        if (pause > kLastPause) {
            if (!is_pinned)
                done.error().message +=
                    ", but checkpoints made no room: grow the pool (cinnabar grow)";
            return done;
        }
        for (auto left = pause; left.count() > 0; left -= kInterruptionInterval) {
            std::this_thread::sleep_for(std::min(left, kInterruptionInterval));
            if (is_interrupted != nullptr && is_interrupted()) return interrupted();
        }
    }
}

// The same for a writer that has waited already. It waits again only if the log is full.
template <class AwaitSpace, class Append>
Result<void> retry_while_full(const AwaitSpace& await_space, const Append& append) {
    Result<void> done = append();
    if (done || done.error().code != Errc::full) return done;
    return append_with_space(await_space, append);
}

// A vote cannot wait for room, so a full log aborts the transaction. Its retry then waits.
inline Error as_abort_if_full(Error error) {
    if (error.code == Errc::full) error.code = Errc::aborted;
    return error;
}

}  // namespace cinnabar::services
