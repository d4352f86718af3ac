#include "crashkit/mapped/point_turns.hpp"

#include <algorithm>
#include <map>
#include <random>
#include <set>

#include "crashkit/mapped/model/mapped_model.hpp"
#include "crashkit/search/turns.hpp"

namespace cinnabar::crash {

namespace {

// The first walk has so many crash points, or one of each place. Each walk then has four times as
// many as the one before.
constexpr uint64_t kFirstWalkPoints = 256, kGrowth = 4;

using Stacks = std::set<uint64_t>;
using Points = std::vector<uint64_t>;

// By their call stack, and then by those of the stores since the previous crash point. These tell
// apart the branches that lead to one flush.
std::map<uint64_t, std::map<Stacks, Points>> similar_points_of(
    const Play& play, const std::optional<explain::Fix>& fix) {
    std::map<uint64_t, std::map<Stacks, Points>> similar;
    std::optional<MappedModel> model;
    uint64_t stack = 0;
    Stacks stores;
    const auto on_crash_point = [&](const std::string&) {
        similar[stack][std::exchange(stores, {})].push_back(model->crash_points());
    };
    (void)play([&](const Event& event) {
        stack = event.stack;
        if (event.kind == Event::Kind::store) stores.insert(stack);
        if (event.kind == Event::Kind::attach)
            model.emplace(event, on_crash_point, fix);
        else if (model && event.kind < Event::Kind::problem)
            model->apply(event);
    });
    return similar;
}

}  // namespace

// The earliest point of a kind gives the shortest report. The others must not favour the start of
// the workload.
PointTurns::PointTurns(const Play& play, const std::optional<explain::Fix>& fix, uint64_t seed) {
    std::mt19937_64 random(seed);
    std::map<uint64_t, Points> by_place;
    for (auto& [stack, kinds] : similar_points_of(play, fix)) {
        for (auto& [stores, points] : kinds) std::shuffle(points.begin() + 1, points.end(), random);
        places_.push_back(by_place[stack] = in_turns(kinds));
    }
    const Points order = in_turns(by_place);
    delays_.resize(order.size() + 1);
    uint64_t walk_points = std::max(kFirstWalkPoints, places());
    uint8_t delay = 0;
    for (size_t rank = 0; rank < order.size(); ++rank) {
        if (rank == walk_points) {
            walk_points *= kGrowth;
            ++delay;
        }
        delays_.at(order[rank]) = delay;
    }
}

uint64_t PointTurns::places_tried(const Search& search) const {
    const auto is_tried = [&](const Points& points) {
        return std::ranges::any_of(points, [&](uint64_t one) { return search.images_at(one) > 0; });
    };
    return static_cast<uint64_t>(std::ranges::count_if(places_, is_tried));
}

}  // namespace cinnabar::crash
