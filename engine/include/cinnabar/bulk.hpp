// Lets a program run the library's long jobs on its own threads: Log::check, copy_pool,
// salvage_pool and restore_pool. The command line runs them on oneTBB's parallel_pipeline.
#pragma once

#include <cstddef>
#include <functional>
#include <string>

namespace cinnabar {

// A job has one item for each segment. It and its functions are valid until the runner returns.
struct BulkJob {
    std::string name;  // For a progress display, such as "copying stream 'wal'".
    size_t items = 0;
    // Does most of an item's work. Any threads may prepare different items at once, in any order.
    // A prepared item holds memory until it is finished, so do not run far ahead.
    std::function<void(size_t item)> prepare;
    // Call it for each item in order, one call at a time, after that item was prepared. After it
    // has returned false, finish no further item.
    std::function<bool(size_t item)> finish;
};

// Runs a job, and returns when none of its calls is in progress. It passes on what they throw,
// which is only std::bad_alloc. It may stop early, for example on Ctrl-C: the library's call then
// fails with `aborted`, and leaves no file. An empty runner leaves the choice to the library.
using BulkRunner = std::function<void(const BulkJob& job)>;

}  // namespace cinnabar
