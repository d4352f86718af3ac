// Crashes work that sets a feature bit: runs, truncation and growth. Besides the oracle's rules,
// every image must keep these:
//   - One superblock copy verifies, and recovery leaves two equal ones.
//   - Each copy that verifies has the bit of every feature that the image shows.
//   - No piece frame outside of a run is recovered.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "verify/log/one_stream.hpp"

namespace cinnabar::trials {

class FeatureTrial {
  public:
    // Uses stream "s" of an open life, and keeps the history.
    using Step = std::function<Result<void>(Life&, History&)>;
    using Steps = std::vector<Step>;

    // Opens a pool with one shared stream, and runs `before` without a crash. If the trial's opener
    // is open_mirrored, the pool has a mirror and a service.
    FeatureTrial(Trial& trial, SimPool::Options pool, const Steps& before = {});

    // Each of these returns what was wrong, or nothing. Power fails at every crash point of `work`.
    std::string lose_power_in(const Steps& work);
    // The process is killed before each fence of `work`, and within one of `stride` stores. The
    // next process recovers and runs `after`, and power fails at every crash point of both.
    std::string kill_in(const Steps& work, uint64_t stride, const Steps& after);
    // The same after a power loss, for one of `stride` images.
    std::string lose_power_twice(const Steps& work, uint64_t stride, const Steps& after);

  private:
    std::string check_features(const SimPool& image) const;
    std::string check_image(const SimPool& pool, sim::Image& image, const History& history) const;
    std::string restart(Life& next, const Steps& after);

    Trial& trial_;
    const uint32_t segments_;  // The pool's segments before any growth.
    SimPool pool_;
    Life life_;
    History history_;
    std::string wrong_;  // What went wrong before the work began.
};

}  // namespace cinnabar::trials
