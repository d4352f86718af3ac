// Plays scenarios: transactions run while things go wrong; then the faults end, and everything must
// be settled, also after power has failed everywhere once more.
#pragma once

#include <cstdint>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "verify/commit/cluster.hpp"
#include "verify/commit/scenario.hpp"

namespace cinnabar::cluster {

struct Report {
    Truth::Wrong wrong;
    uint64_t committed = 0;
    uint64_t aborted = 0;
    uint64_t crash_points = 0;  // until the faults ended
    Counts counts;
    std::vector<Line> story;  // if it was told
};
// Of the story what concerns the transaction that went wrong, or all of it.
std::vector<std::string> time_line(const Report& report);

// One thread at a time. Its pool files stand in a folder of its own, which goes with it.
class Simulator {
  public:
    Simulator();
    ~Simulator();
    Simulator(const Simulator&) = delete;
    Simulator& operator=(const Simulator&) = delete;

    Report play(const Scenario& scenario, bool tells = false);

  private:
    std::filesystem::path folder_;
    std::map<Domain, std::vector<std::unique_ptr<Disk>>> disks_;
};

}  // namespace cinnabar::cluster
