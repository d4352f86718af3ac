// The budget of the participants' crash tests. It counts images and no time, and the mutants get
// the same, so the search that passes the real code is one that catches them.
#pragma once

#include "cinnabar/crash_directory.hpp"
#include "full_suite.hpp"

namespace cinnabar::services_test {

inline crash::DirectoryOptions crash_budget(uint64_t images_per_crash_point,
                                            const crash::FailingCalls& failing = {}) {
    return {.search = {.images_per_crash_point_max =
                           (is_full_suite() ? 10 : 1) * images_per_crash_point,
                       .recovery_time_max = std::chrono::minutes(2),
                       .violations_max = 1,
                       .recovery_crashes_max = is_full_suite() ? 5U : 1U,
                       .reduction_images_max = 0,
                       .fixes_max = 0},
            .failing_calls = failing,
            .completes_rounds = true};
}

}  // namespace cinnabar::services_test
