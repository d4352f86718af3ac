// The size of a long search. `tools/test` runs a short share of it, and `tools/test --full` sets
// CINNABAR_TEST_FULL=1 to run all of it.
#pragma once

#include <cstdlib>
#include <string_view>

namespace cinnabar {

inline bool is_full_suite() {
    const char* value = std::getenv("CINNABAR_TEST_FULL");
    return value != nullptr && std::string_view(value) == "1";
}

}  // namespace cinnabar
