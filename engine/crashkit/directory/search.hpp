// Searches the crash points of one timeline. The first two rounds test every point with nothing and
// with everything surviving. Each further round allows four times as many images for each point,
// until all levels of the explorer are exhausted or the time is over.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "crashkit/directory/crash_point.hpp"
#include "crashkit/directory/file_rows.hpp"
#include "crashkit/directory/recoveries.hpp"
#include "crashkit/explain/explain.hpp"

namespace cinnabar::crash::directory {

class Search {
  public:
    // A violation, and what is needed to try its fix and to write its files.
    struct Found {
        Violation violation;
        DirectoryState state;
        std::optional<size_t> lost_change;
        bool has_fix = false;  // A sync of that change may help.
        std::optional<PageContent> page;
        std::set<size_t> crash_points;
    };

    // Everything outlives it. `workload` identifies the recording in replay tokens.
    Search(const Timeline& timeline, Recoveries& recoveries, const Subject& subject,
           const Options& options, uint32_t workload);

    // A time of zero selects the default. If it throws, what it has found until then remains.
    void run(std::chrono::milliseconds time_max);

    const std::vector<Found>& found() const { return found_; }
    Report report() const;
    std::string progress() const;
    // Enough time for a search with a fix to get further than this one needed.
    std::chrono::milliseconds time_for_a_fix() const {
        return std::max({time_max_ / 4, 2 * time_to_find_, std::chrono::milliseconds(1)});
    }

  private:
    using Clock = std::chrono::steady_clock;
    struct Point {
        std::unordered_set<uint64_t> tried;  // hashes of the explorer's images
        double states_log10 = 0;
        bool is_exhausted = false;
    };

    void try_extreme(size_t index, bool all_survives);
    void deepen(size_t index, uint64_t images_max);
    bool visit(size_t index, CrashPoint& point);
    bool has_ended();
    std::chrono::milliseconds since(Clock::time_point begin) const;

    std::string_view printed_at(const CrashPoint& point) const;
    void add_failure(size_t index, CrashPoint& point, const Verdict& verdict);
    Found explained(size_t index, CrashPoint& point, const Verdict& verdict);
    explain::Failure failure_of(CrashPoint& point, ViolationKind kind);
    Violation unexplained(size_t index, const Verdict& verdict) const;
    std::optional<std::string> broken_promise(CrashPoint& point);

    const Timeline& timeline_;
    const Recording& recording_;
    Recoveries& recoveries_;
    const Subject& subject_;
    const Options& options_;
    const uint32_t workload_;

    std::vector<Point> points_;
    std::set<std::pair<uint64_t, uint64_t>> judged_;  // states, and the length of the output
    std::vector<Found> found_;
    uint64_t repeated_ = 0;
    uint64_t failing_ = 0;
    uint64_t hung_ = 0;
    bool has_stopped_ = false;
    size_t round_ = 0;
    size_t done_in_round_ = 0;
    Clock::time_point begin_;
    std::optional<Clock::time_point> deepening_since_;
    std::chrono::milliseconds time_max_{0};
    std::chrono::milliseconds explaining_{0};
    std::chrono::milliseconds time_to_find_{0};
};

}  // namespace cinnabar::crash::directory
