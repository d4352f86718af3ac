// Runs the pieces of a recovery or of a long job on several cores.
#pragma once

#include <memory>
#include <vector>

#include "base/check.hpp"
#include "cinnabar/bulk.hpp"
#include "cinnabar/result.hpp"
#include "seam/world.hpp"

namespace cinnabar::log {

// A ParallelFor (seam/world.hpp). The caller works too, and the other threads have ended at return.
// If the system refuses threads, the caller runs all pieces. If a piece throws, later ones may be
// left out, and the caller gets the exception.
void parallel_for(size_t count, const std::function<void(size_t)>& piece);

// It prepares all items before it finishes the first, so it suits only those that hold little.
inline BulkRunner runner_on(ParallelFor in_parallel) {
    return [in_parallel = std::move(in_parallel)](const BulkJob& job) {
        in_parallel(job.items, job.prepare);
        for (size_t item = 0; item < job.items && job.finish(item);) ++item;
    };
}

// Passes the result of each prepare(item) to finish(item, result), which returns whether to go on,
// or an error. Without a runner, the caller does all the work. Errors: those; aborted.
template <class Prepare, class Finish>
Result<void> run_in_order(const BulkRunner& runner, const std::string& name, size_t items,
                          const Prepare& prepare, const Finish& finish) {
    using Prepared = decltype(prepare(0));
    std::vector<std::unique_ptr<Prepared>> prepared(items);
    Result<bool> goes_on = true;
    size_t finished = 0;
    const BulkJob job{
        name, items,
        [&](size_t item) { prepared[item] = std::make_unique<Prepared>(prepare(item)); },
        [&](size_t item) {
            CNB_CHECK(goes_on == true && item == finished && prepared[item], {"item", item});
            goes_on = finish(finished++, *std::exchange(prepared[item], nullptr));
            return goes_on == true;
        }};
    if (runner) runner(job);
    while (!runner && finished < items && goes_on == true) {
        job.prepare(finished);
        job.finish(finished);
    }
    if (goes_on == true && finished < items) return fail(Errc::aborted, name + " was interrupted");
    return goes_on.map([](bool) {});
}

}  // namespace cinnabar::log
