// What the tests of the cluster simulation need to choose their seeds and to report a failure.
#pragma once

#include <cstdlib>
#include <string>

#include "verify/commit/campaign.hpp"

namespace cinnabar::cluster {

inline uint64_t from_environment(const char* name, uint64_t otherwise) {
    const char* text = std::getenv(name);
    return text == nullptr ? otherwise : std::strtoull(text, nullptr, 10);
}

inline std::string text_of(const Failure& failure) {
    std::string text = failure.where + ": " + failure.what + "\n";
    for (const std::string& line : failure.time_line) text += line + "\n";
    return text;
}

}  // namespace cinnabar::cluster
