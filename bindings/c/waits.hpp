// Waits for a record whose callers go on. Each makes the blocking call in a
// thread of its own, so no wait can keep another from ending.
#pragma once

#include <functional>

#include "cinnabar.h"

namespace cinnabar::c {

// Passes the result of `wait` to `done`. `owner` is a log. Its close waits for `done`, so
// `wait` must end when the close begins.
// Throws: invalid_argument, over_limit, no_resource, closed.
void wait_in_thread(const void* owner, std::function<int32_t()> wait, cnb_completion done,
                    void* context);

}  // namespace cinnabar::c
