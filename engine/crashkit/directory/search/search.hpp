// Searches the crash points of one timeline. The likely images come first (rounds.hpp). Then each
// pass allows four times as many images for each point, until all levels of the explorer are
// exhausted or the time is over.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "crashkit/directory/search/explanation.hpp"
#include "crashkit/directory/search/rounds.hpp"

namespace cinnabar::crash::directory {

// What a search covers.
struct Scope {
    Time after = 0;  // Crash points up to this time are left out.
    // So many of the first crash points, and the last, get their two extreme images in any case.
    size_t certain_points = SIZE_MAX;
    // For all other images. Zero selects the default.
    std::chrono::milliseconds time_max{0};
    // So many of them are tried even if that takes longer.
    uint64_t images_min = 0;
    // If set, the search ends when it finds this failure, and explains no other.
    const Explanation* target = nullptr;
    // Whether a recovery that fails without a crash, before and after, prevents a verdict.
    bool checks_recovery = false;
    // The failure or crash that came before. It ends the causes of the violations.
    std::string circumstance = {};
    const Recording* without_failure = nullptr;  // as for call_in_cause
};

// An image that passed, and whose recovery changes it.
struct RepairedImage {
    DirectoryState state;
    size_t point = 0;
};

class Search {
  public:
    // Everything outlives it. `workload` identifies the recording in replay tokens.
    // `options` take the place of test.search.
    Search(const DirectoryOptions& test, const Timeline& timeline, Recoveries& recoveries,
           const Subject& subject, const Options& options, const Scope& scope, uint32_t workload);

    // If it throws, what it has found until then remains.
    void run();

    const std::vector<Explanation>& found() const { return found_; }
    // Several of them may have one cause.
    const std::vector<Explanation>& accepted() const { return accepted_; }
    // The first failure that is not the target.
    const std::string& other_failure() const { return other_failure_; }
    // Recoveries that look alike take turns in it.
    std::vector<RepairedImage> repaired_images() const;
    uint64_t repaired_count() const { return repaired_count_; }
    bool has_completed_rounds() const;
    Report report() const;  // It has no violations.
    std::string progress() const;
    std::chrono::milliseconds time_max() const;
    // Enough time for a search with a fix to get further than this one needed.
    std::chrono::milliseconds time_for_a_fix() const {
        return std::max({time_max() / 4, 2 * time_to_find_, std::chrono::milliseconds(1)});
    }

  private:
    using Clock = std::chrono::steady_clock;
    struct Point {
        std::unordered_set<uint64_t> tried;  // hashes of the explorer's images
        double states_log10 = 0;
        uint64_t optional_images = 0;
        bool is_exhausted = false;
    };
    // Its recovery has been started.
    struct Pending {
        size_t point = 0;
        explain::Lines selection;
        DirectoryState state;
        bool has_one_loss = false;  // Its failure needs no simpler one in its place.
    };

    void try_target();
    void try_likely(const LikelyImage& image);
    std::vector<size_t> points_in_turns() const;
    // Returns whether selected images remain.
    bool deepen(size_t index, uint64_t pass_images_max);
    CrashPoint& crash_point(size_t index);
    void visit(size_t index, CrashPoint& point, bool has_one_loss = false);
    void settle(size_t pending_max);
    void add_failure(const Pending& image, const Verdict& verdict);
    Explanation explain(const Pending& image, CrashPoint& point, const Verdict& verdict);
    bool is_accepted(const Violation& violation) const;

    void charge(Clock::duration& account);
    bool has_time() const;
    bool may_try_likely() const { return has_time() || optional_images_ < scope_.images_min; }
    bool has_ended();
    std::string text_of_rounds() const;

    const DirectoryOptions& test_;
    const Timeline& timeline_;
    Recoveries& recoveries_;
    const Options& options_;
    const Scope scope_;
    Explainer explainer_;
    const size_t first_point_;
    Rounds rounds_;

    std::vector<Point> points_;
    std::optional<CrashPoint> last_point_;
    std::set<std::pair<uint64_t, uint64_t>> judged_;  // states, and the length of the output
    std::deque<Pending> pending_;
    std::vector<Explanation> found_;
    std::vector<std::set<size_t>> failing_points_;  // for each of them
    std::vector<Explanation> accepted_;
    std::string other_failure_;
    std::map<uint64_t, std::vector<RepairedImage>> repaired_;  // by the pattern of the changes
    std::array<uint64_t, kRounds> tried_in_ = {};
    uint64_t repaired_count_ = 0;
    uint64_t optional_images_ = 0;
    uint64_t repeated_ = 0;
    uint64_t failing_ = 0;
    uint64_t hung_ = 0;
    bool has_stopped_ = false;
    const Clock::time_point begin_ = Clock::now();
    Clock::time_point charged_until_ = begin_;
    Clock::duration certain_time_{0};
    Clock::duration optional_time_{0};
    Clock::duration explaining_time_{0};
    std::chrono::milliseconds time_to_find_{0};
};

}  // namespace cinnabar::crash::directory
