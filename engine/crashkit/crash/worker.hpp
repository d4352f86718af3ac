// What a worker process does until it is ended: waits at the desk, recovers, answers.
#pragma once

#include "cinnabar/crash.hpp"
#include "crashkit/crash/desk.hpp"

namespace cinnabar::crash {

[[noreturn]] void be_worker(Desk& desk, int shared_image, const Test& test, const Options& options);

}  // namespace cinnabar::crash
