#include "node_waits.hpp"

#include <new>

namespace cinnabar::c {

// The wait has begun, so a lack of memory must not fail the call. It is only not cancellable.
void NodeWaits::add(Entry& entry, const void* context, const PendingWait& wait) try {
    const std::lock_guard lock(mutex_);
    if (!entry.has_ended) entry.place = waits_.emplace(context, wait);
} catch (const std::bad_alloc&) {
    return;
}

void NodeWaits::remove(Entry& entry) {
    const std::lock_guard lock(mutex_);
    entry.has_ended = true;
    if (entry.place) waits_.erase(*entry.place);
}

bool NodeWaits::cancel(const void* context) {
    const std::lock_guard lock(mutex_);
    const auto [first, last] = waits_.equal_range(context);
    for (auto wait = first; wait != last; ++wait) wait->second.cancel();
    return first != last;
}

}  // namespace cinnabar::c
