// Simulated time: a queue of what happens, drawn from one seed. The same seed gives the same run.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <random>
#include <string>
#include <vector>

#include "cinnabar/tid.hpp"
#include "seam/executor.hpp"

namespace cinnabar::cluster {

using Time = Executor::Clock::time_point;
using std::chrono::microseconds;

// Of what happened: at a node, and to a transaction if it was about one.
struct Line {
    Time when;
    NodeId node;
    Tid tid;
    std::string what;
};
std::string text_of(const Line& line);

class World {
  public:
    explicit World(uint64_t seed) : random_(seed) {}

    Time now() const { return now_; }
    void at(Time when, std::function<void()> event) {
        queue_.emplace(std::max(when, now_), std::move(event));
    }
    void after(microseconds delay, std::function<void()> event) {
        at(now_ + delay, std::move(event));
    }
    // Runs the next event. Returns false if there is none up to `until`.
    bool next(Time until);

    std::mt19937_64& random() { return random_; }
    uint64_t below(uint64_t end) { return random_() % end; }
    bool chance(double probability) {
        return static_cast<double>(random_() >> 11) * 0x1p-53 < probability;
    }

    // What happened, if anybody is to read it.
    void tell_story() { is_telling_ = true; }
    void say(NodeId node, const Tid& tid, const std::string& what) {
        if (is_telling_) story_.push_back({now_, node, tid, what});
    }
    const std::vector<Line>& story() const { return story_; }

  private:
    std::mt19937_64 random_;
    Time now_;
    std::multimap<Time, std::function<void()>> queue_;
    bool is_telling_ = false;
    std::vector<Line> story_;
};

}  // namespace cinnabar::cluster
