#include "crashkit/directory/search/rounds.hpp"

#include <algorithm>
#include <bit>
#include <random>
#include <utility>

#include "crashkit/sim/budget.hpp"

namespace cinnabar::crash::directory {

namespace {

using Loss = LikelyImage::Loss;

bool is_sector(const Change& change) {
    return change.kind == Change::Kind::sector;
}

}  // namespace

void LikelyImage::put_into(CrashPoint& crash_point, const Recording& recording) const {
    const std::span own(std::ranges::lower_bound(recording.changes, call, {}, &Change::call),
                        std::ranges::upper_bound(recording.changes, call, {}, &Change::call));
    // A call's sectors come before its sizes.
    const auto sectors = std::ranges::count_if(own, is_sector);
    const uint64_t middle = sectors == 0 ? 0 : own[static_cast<size_t>(sectors / 2)].position;
    crash_point.lose([&](uint32_t index) {
        const Change& change = recording.changes[index];
        if (is_extreme()) return loss == Loss::all;
        if (change.call != call) return loss == Loss::from_call && change.call > call;
        switch (loss) {
            case Loss::data: return is_sector(change);
            case Loss::first_half: return is_sector(change) && change.position < middle;
            case Loss::second_half: return is_sector(change) && change.position >= middle;
            case Loss::tail:
                return !is_sector(change) &&
                       change.position > middle * recording.store.sector_bytes();
            default: return true;
        }
    });
}

std::string Rounds::pattern_of(const Call& call) const {
    return std::to_string(static_cast<int>(call.action)) + " " + std::to_string(call.site) + " " +
           names_.pattern_of_path(call.path);
}

std::string Rounds::pattern_of_point(const Timeline& timeline, size_t point) const {
    const std::vector<Call>& calls = timeline.recording().calls;
    const size_t next = timeline.crash_points()[point] / 2;
    return (next == 0 ? "" : pattern_of(calls[next - 1])) + "\n" +
           (next == calls.size() ? "" : pattern_of(calls[next]));
}

Rounds::Rounds(const Timeline& timeline, size_t first_point, uint64_t seed)
    : names_(timeline.recording().calls) {
    for (size_t point = first_point; point < timeline.crash_points().size(); ++point) {
        const std::string pattern = "\n" + pattern_of_point(timeline, point);
        add(pattern, {Round::prefix, Loss::none, point}, point);
        add(pattern, {Round::nothing, Loss::all, point}, point);
    }
    const auto& changes = timeline.recording().changes;
    for (size_t begin = 0, end = 0; begin < changes.size(); begin = end) {
        while (end < changes.size() && changes[end].call == changes[begin].call) ++end;
        add_call(timeline, first_point, begin, end);
    }
    // A round that the time cuts short must not favour the start of the workload.
    std::mt19937_64 random(seed);
    for (auto& [key, group] : groups_)
        if (!group.members[0].image.is_extreme()) std::ranges::shuffle(group.members, random);
    turn_ = groups_.begin();
}

void Rounds::add(const std::string& pattern, const LikelyImage& image, size_t last_point) {
    groups_[{image.round, pattern}].members.push_back({image, last_point});
    images_.at(static_cast<size_t>(image.round)) += last_point - image.point + 1;
}

// The call has made the changes from `begin` to `end`.
void Rounds::add_call(const Timeline& timeline, size_t first_point, size_t begin, size_t end) {
    const Recording& recording = timeline.recording();
    const auto own = std::span(recording.changes).subspan(begin, end - begin);
    const uint32_t call = own[0].call;
    Time durable_at = 0;
    for (size_t change = begin; change < end; ++change)
        durable_at = std::max(durable_at, timeline.durable_at(change));
    const std::vector<Time>& points = timeline.crash_points();
    const size_t next = timeline.points_until(time_of(call)), first = std::max(next, first_point);
    const size_t stop = timeline.points_until(durable_at);
    if (first >= stop) return;
    const std::string pattern = pattern_of(recording.calls[call]) + (own[0].allocates ? "+" : "");
    // Otherwise the previous crash point has this prefix.
    if (first == next &&
        (next == 0 || begin == 0 || time_of(recording.changes[begin - 1].call) >= points[next - 1]))
        add(pattern, {Round::prefix, Loss::from_call, next, call}, next);
    const auto add_loss = [&](Round round, Loss loss) {
        add(pattern, {round, loss, first, call}, stop - 1);
    };
    const auto sectors = std::ranges::count_if(own, is_sector);
    const bool grows = own.back().kind == Change::Kind::growth;
    add_loss(Round::lost, Loss::call);
    if (sectors > 0 && grows) add_loss(Round::lost, Loss::data);
    if (sectors < 2) return;
    add_loss(Round::torn, Loss::first_half);
    add_loss(Round::torn, Loss::second_half);
    if (grows) add_loss(Round::torn, Loss::tail);
}

// The turns of the sample have 1, 1, 2 and 4 images, and later ones have 8.
std::optional<LikelyImage> Rounds::next(bool only_extremes) {
    const auto is_open = [&](const Groups::value_type& group) {
        return !only_extremes || group.second.members[0].image.is_extreme();
    };
    for (;; ++cycle_, turn_ = groups_.begin()) {
        const auto first = std::ranges::find_if(groups_, is_open);
        if (first == groups_.end()) return std::nullopt;
        const bool is_sample = std::cmp_less(cycle_, std::bit_width(sim::kFirstPassImages));
        const uint64_t turn_length = is_sample
                                         ? (uint64_t{1} << cycle_) - (uint64_t{1} << cycle_) / 2
                                         : sim::kFirstPassImages;
        for (; turn_ != groups_.end(); ++turn_, taken_ = 0)
            if (taken_ < turn_length && is_open(*turn_) &&
                (is_sample || turn_->first.first == first->first.first))
                return take();
    }
}

LikelyImage Rounds::take() {
    Group& group = turn_->second;
    const Member& member = group.members[group.at];
    LikelyImage image = member.image;
    image.point = group.tier == 0 ? member.last_point : image.point + group.tier - 1;
    ++taken_;
    if (++group.at < group.members.size()) return image;
    group.at = 0;
    ++group.tier;
    std::erase_if(group.members,
                  [&](const Member& one) { return one.image.point + group.tier > one.last_point; });
    if (group.members.empty()) {
        turn_ = groups_.erase(turn_);
        taken_ = 0;
    }
    return image;
}

}  // namespace cinnabar::crash::directory
