// Decides which file names one statement of a program may have made. Calls on such names share the
// budget of a search, and get the same fix.
#pragma once

#include <set>
#include <span>
#include <string>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

// Names are similar if they differ only in numbers, or in the letters that mkstemp and its
// relatives draw. The second kind is recognised by comparing the names of the calls.
class SimilarNames {
  public:
    explicit SimilarNames(std::span<const Call> calls = {});

    // Equal for similar names. The path's directories are ignored.
    std::string pattern_of_name(const std::string& path) const;
    // Equal for similar names in directories that differ only in numbers.
    std::string pattern_of_path(const std::string& path) const;

  private:
    std::set<std::string> templates_;  // from which several names were drawn
};

}  // namespace cinnabar::crash::directory
