// The budget of the participants' crash tests. It counts images and no time. The mutants always get
// that of the default run, so the search that passes the real code is one that catches them.
#pragma once

#include <gtest/gtest.h>

#include "cinnabar/crash_directory.hpp"
#include "full_suite.hpp"

namespace cinnabar::services_test {

inline crash::DirectoryOptions crash_budget(uint64_t images_per_crash_point,
                                            const crash::FailingCalls& failing = {}) {
    const std::string_view suite = testing::UnitTest::GetInstance()->current_test_suite()->name();
    const bool is_long = is_full_suite() && !suite.ends_with("Mutant");
    return {.search = {.images_per_crash_point_max = (is_long ? 10 : 1) * images_per_crash_point,
                       .recovery_time_max = std::chrono::minutes(2),
                       .violations_max = 1,
                       .recovery_crashes_max = is_long ? 3U : 1U,
                       .reduction_images_max = 0,
                       .fixes_max = 0},
            .failing_calls = failing,
            .completes_rounds = true};
}

}  // namespace cinnabar::services_test
