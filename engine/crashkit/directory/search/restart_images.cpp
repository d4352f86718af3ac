#include "crashkit/directory/search/restart_images.hpp"

#include <algorithm>
#include <array>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/search/turns.hpp"

namespace cinnabar::crash::directory {

namespace {

size_t rank_of(const RestartImage& image) {
    using enum LikelyImage::Loss;
    constexpr std::array kOrder{tail, data, second_half, first_half, call, all, from_call, none};
    if (!image.likely) return kOrder.size();
    return static_cast<size_t>(std::ranges::find(kOrder, image.likely->loss) - kOrder.begin());
}

}  // namespace

void RestartImages::add(RestartImage image, const std::string& pattern, uint64_t alike_max) {
    ++count_;
    std::vector<RestartImage>& alike = by_rank_[rank_of(image)][pattern];
    if (alike.size() < alike_max) alike.push_back(std::move(image));
}

std::vector<RestartImage> RestartImages::in_order() const {
    std::map<size_t, std::vector<RestartImage>> kinds;
    for (const auto& [rank, patterns] : by_rank_) kinds[rank] = in_turns(patterns);
    return in_turns(kinds);
}

std::string text_of_loss(const Recording& recording, const RestartImage& image) {
    using enum LikelyImage::Loss;
    if (!image.likely) return "some unsynced changes";
    const auto of_call = [&](const char* part) {
        return part + text_of_call(recording, image.likely->call);
    };
    switch (image.likely->loss) {
        case none: return "nothing";
        case all: return "all unsynced calls";
        case from_call: return of_call("the calls that began with the ");
        case call: return of_call("the ");
        case data: return of_call("the data, but not the size, of the ");
        case first_half: return of_call("the first half of the ");
        case second_half: return of_call("the second half of the ");
        case tail: break;
    }
    return of_call("the tail of the ");
}

}  // namespace cinnabar::crash::directory
