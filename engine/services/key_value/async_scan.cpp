#include "services/key_value/async_scan.hpp"

#include <new>
#include <utility>

#include "base/memory_shortage.hpp"

namespace cinnabar::services {

Result<PendingWait> AsyncScan::start() {
    return lock_next_piece().map([this] { return PendingWait(weak_from_this()); });
}

// A scan that wants no rows still enlists, so that it reports a transaction that has ended.
Result<void> AsyncScan::lock_next_piece() {
    const Result<KeyRange> piece = scan_.is_finished() ? KeyRange({}, "") : scan_.next_piece();
    if (!piece) return fail(piece.error());
    return keep(waits_.lock(*piece, then(&AsyncScan::on_locked)));
}

void AsyncScan::on_locked(Result<void> locked) {
    Result<void> done = std::move(locked).and_then([this] { return read_piece(); });
    if (done && !scan_.is_finished()) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        done = lock_next_piece();
        if (done) return;
    } else if (done) {
        const OnMemoryShortage waits(OnMemoryShortage::wait);
        if (auto wait = waits_.await_commit(scan_.last_early_commit(), then(&AsyncScan::finish))) {
            done = keep(std::move(*wait));
            if (done) return;
        }
    }
    finish(std::move(done));
}

// No caller could catch an exception here.
Result<void> AsyncScan::read_piece() {
    try {
        Result<void> done;
        while (done && scan_.has_piece()) done = scan_.read(found_);
        return done;
    } catch (const std::bad_alloc&) {
        found_ = {};
        return fail(Errc::no_memory,
                    "the rows of the scan do not fit into memory: give it a limit");
    }
}

AsyncScan::Next AsyncScan::then(void (AsyncScan::*step)(Result<void>)) {
    return [this, alive = shared_from_this(), step](Result<void> result) {
        (this->*step)(std::move(result));
    };
}

Result<void> AsyncScan::keep(Result<PendingWait> wait) {
    if (!wait) return fail(std::move(wait.error()));
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const std::lock_guard lock(mutex_);
    if (is_cancelled_) wait->cancel();
    begun_.push_back(std::move(*wait));
    return {};
}

void AsyncScan::interrupt(Why /*why*/) {
    const std::lock_guard lock(mutex_);
    is_cancelled_ = true;
    for (const PendingWait& wait : begun_) wait.cancel();
}

void AsyncScan::finish(Result<void> result) {
    std::exchange(done_, nullptr)(std::move(result).map([this] { return std::move(found_); }));
}

}  // namespace cinnabar::services
