// The crash images from which the workload is restarted. They have passed the recovery, and those
// that most often trouble a restart come first: a torn tail, then a tail of zeros, then the rest.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/directory/search/rounds.hpp"

namespace cinnabar::crash::directory {

struct RestartImage {
    size_t point = 0;
    explain::Lines selection;
    std::optional<LikelyImage> likely;  // It is not set for an image of the deep search.
};

class RestartImages {
  public:
    // Images of one pattern look alike. No more than `alike_max` of them are kept.
    void add(RestartImage image, const std::string& pattern, uint64_t alike_max);

    // The kinds of loss take turns, and within each kind the patterns do.
    std::vector<RestartImage> in_order() const;
    uint64_t count() const { return count_; }  // It includes those that were not kept.

  private:
    std::map<size_t, std::map<std::string, std::vector<RestartImage>>> by_rank_;
    uint64_t count_ = 0;
};

// What the image lacks: "the tail of the write to 'log' (call 3)".
std::string text_of_loss(const Recording& recording, const RestartImage& image);

}  // namespace cinnabar::crash::directory
