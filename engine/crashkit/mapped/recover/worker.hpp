// What a worker process does until it is ended: waits at the desk, recovers, answers.
#pragma once

#include "cinnabar/crash.hpp"
#include "crashkit/mapped/recover/desk.hpp"
#include "crashkit/mapped/recover/workers.hpp"

namespace cinnabar::crash {

[[noreturn]] void be_worker(Desk& desk, int shared_image, const Test& test, const Options& options);
// It records one recovery instead, and has no memory limit, since it keeps copies of the image.
[[noreturn]] void be_recorder(Desk& desk, int shared_image, const Test& test,
                              const Options& options, const WatchFile& watch_file);

}  // namespace cinnabar::crash
