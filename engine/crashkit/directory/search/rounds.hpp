// The likely crash images of a timeline, in the order in which they are tried.
//
// Each round is split into groups of images whose calls look alike, and its groups take turns. So a
// rare kind of call is reached as early as a frequent one. A few images of every group come first.
// Then the rounds are completed one after the other.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/directory/model/crash_point.hpp"
#include "crashkit/directory/model/similar_names.hpp"

namespace cinnabar::crash::directory {

enum class Round : uint8_t {
    prefix,   // The calls up to some moment survive.
    nothing,  // Everything that is not durable is lost.
    lost,     // One call is lost.
    torn,     // A part of one write is lost.
};
inline constexpr size_t kRounds = 4;

struct LikelyImage {
    enum class Loss : uint8_t { none, all, from_call, call, data, first_half, second_half, tail };

    Round round = Round::prefix;
    Loss loss = Loss::none;
    size_t point = 0;
    uint32_t call = 0;

    // Everything or nothing survives.
    bool is_extreme() const { return loss <= Loss::all; }
    void put_into(CrashPoint& crash_point, const Recording& recording) const;
};

class Rounds {
  public:
    // Of the crash points from `first_point` on.
    Rounds(const Timeline& timeline, size_t first_point, uint64_t seed);

    std::optional<LikelyImage> next(bool only_extremes);
    uint64_t images_in(Round round) const { return images_.at(static_cast<size_t>(round)); }
    // Equal for calls that look alike.
    std::string pattern_of(const Call& call) const;
    // Equal for crash points that look alike.
    std::string pattern_of_point(const Timeline& timeline, size_t point) const;

  private:
    // It is tried at its last crash point, and then at the others in order.
    struct Member {
        LikelyImage image;
        size_t last_point = 0;
    };
    struct Group {
        std::vector<Member> members;
        size_t at = 0;
        size_t tier = 0;
    };
    using Groups = std::map<std::pair<Round, std::string>, Group>;

    void add(const std::string& pattern, const LikelyImage& image, size_t last_point);
    void add_call(const Timeline& timeline, size_t first_point, size_t begin, size_t end);
    LikelyImage take();

    const SimilarNames names_;
    Groups groups_;  // None is empty.
    Groups::iterator turn_;
    uint64_t taken_ = 0;  // in this turn
    uint64_t cycle_ = 0;  // So many times all groups have had their turn.
    std::array<uint64_t, kRounds> images_ = {};
};

}  // namespace cinnabar::crash::directory
