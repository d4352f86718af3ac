// Many runs: over seeds, and over every place at which power can fail.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "verify/commit/simulator.hpp"

namespace cinnabar::cluster {

// A run that went wrong, and how to see it again.
struct Failure {
    std::string where = {};  // "seed 17"; empty: there is none
    std::string what = {};
    std::vector<std::string> time_line = {};
    explicit operator bool() const { return !where.empty(); }
};

// Calls the body for each number below the count, on any threads. It may leave runs out to stop a
// campaign. Otherwise the reports do not depend on the threads.
using RunBody = std::function<void(size_t run, Simulator& simulator)>;
using ForEachRun = std::function<void(size_t count, const RunBody& body)>;
ForEachRun in_turn(Simulator& simulator);

struct Seeds {
    uint64_t first = 1;
    uint64_t count = 1;
    uint32_t nodes = 5;
    uint32_t transactions = 50;
    std::function<void(Scenario&)> adapt = {};  // It may change each scenario that was drawn.
};
struct SeedsReport {
    uint64_t runs = 0;
    uint64_t committed = 0;
    uint64_t aborted = 0;
    Counts counts;
    Failure failure;  // of the first seed that fails, which is the last that is run

    // Rare paths that no run has taken.
    std::vector<std::string> missing() const;
};
SeedsReport run_seeds(const ForEachRun& for_each, const Seeds& seeds);

// One transaction, without other faults than power that fails where it is told to.
struct Small {
    std::string_view name;
    Scenario scenario;
};
std::vector<Small> small_scenarios();

struct PlacesReport {
    uint64_t places = 0;  // of a run without a failure
    uint64_t runs = 0;
    Failure failure = {};
};
// Power fails at each place, in a run each; with `pairs` also at each second place that comes
// after.
PlacesReport run_places(const ForEachRun& for_each, const Scenario& scenario, bool pairs = true);

}  // namespace cinnabar::cluster
