// The search of every crash test: of a region, a mapped file or a directory, and of its workload,
// a crashed recovery, a run with a failing call or a run with a fix.
//
// An Execution presents its crash points, and recovers and explains their images. The search
// decides which images are tried and when to stop, and groups the failures by cause. The
// execution's likely images come first. Each pass then allows four times as many images at each
// crash point, until all selected images are tried or the time is over. No image is tried twice.
// An execution may delay a crash point, whose first pass then comes with a later one of the others.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <tuple>
#include <unordered_set>
#include <vector>

#include "crashkit/search/findings.hpp"
#include "crashkit/search/recovery_time.hpp"
#include "crashkit/search/time_budget.hpp"
#include "crashkit/sim/budget.hpp"

namespace cinnabar::crash {

// One run of a program, live or recorded. It owns the Search that calls it.
class Execution {
  public:
    virtual ~Execution() = default;

    // Calls Search::try_image for the images that precede the passes.
    virtual void try_likely_images() {}
    // Calls Search::deepen for the crash points that are open. There is one walk for each pass.
    virtual void walk() = 0;
    // Follows the last pass. It may still add failures.
    virtual void finish() = 0;
    // Sets Violation::fix of `found`, and of others with the same fix. Returns false if it has
    // none.
    virtual bool try_fix(Explanation& found) = 0;
};

struct SearchLimits {
    std::chrono::milliseconds time_max{0};  // as for TimeBudget
    bool is_timeless = false;               // There is one pass, however long it takes.
    uint64_t first_pass_images = sim::kFirstPassImages;
    bool is_first_pass_certain = false;
    // Hangs do not end the search. After a violation, the time budget covers its reductions too.
    bool keeps_going = false;
    const Violation* target = nullptr;  // If it is set, no other failure is explained.
};

class Search {
  public:
    struct Point {
        uint64_t number = 0;  // Numbers are dense, and begin at 0 or 1.
        std::span<const std::byte> live;
        const sim::PendingLines& lines;
        sim::Image& image;
        // Recovers the image as it is. A failure is added then, or by the end of finish().
        std::function<void()> recover;
    };
    struct FailingImage {
        uint64_t point = 0;
        Verdict verdict;
        // Reduces it, which takes hundreds of recoveries. Returns nothing for an accepted failure,
        // and may return two mistakes unless the image is the last that the search allows.
        std::function<std::vector<Explanation>(bool is_last)> explain;
        // Whether a known violation makes that needless. By default one does if an image at the
        // same point with the same verdict has led to it.
        std::function<bool(const Explanation& known)> is_explained_by = {};
    };

    // The first two outlive it.
    Search(Execution& execution, const Options& options, const SearchLimits& limits)
        : execution_(execution), options_(options), limits_(limits), time_(limits.time_max) {}

    // If one of these throws, what was found until then remains.
    void run();
    void try_fixes();

    // For the execution.
    bool admits(bool is_certain);  // A certain image that is refused marks the report as stopped.
    // It precedes the work at each crash point. The point is left out of the first `delay` walks.
    bool is_open(uint64_t point, uint64_t delay = 0);
    // The first ends the work at a point, and the second lets it begin anew with other lines.
    void close(uint64_t point) { progress_at(point).is_finished = true; }
    void reopen(uint64_t point) { progress_at(point).is_finished = false; }
    bool try_image(const Point& point, bool is_certain);  // Returns false if it was tried before.
    // Tries this pass's images of each of the `subsets` of the lines, and then of all lines.
    void deepen(const Point& point, std::span<const sim::PendingLines> subsets = {});
    // The same with one subset, which follows the image in which nothing survives.
    void deepen_with_focus(const Point& point, const sim::PendingLines& subset);
    // Follows deepen(). It tries the images that lack only one of the lines that were stored last.
    // A sample of all lines rarely has them if many older lines are never flushed, such as locks.
    void lose_recent_lines(const Point& point);
    sim::ExploreOptions budget_at(uint64_t point) const;
    void add_failure(const FailingImage& image);
    // Of the workload, and not of an image.
    void add_problem(ViolationKind kind, const std::string& what);
    void stop() { is_stopped_ = true; }

    std::vector<Explanation>& found() { return found_; }
    const std::string& other_failure() const { return other_failure_; }  // the first non-target
    uint64_t walks() const { return walks_; }
    uint64_t pass() const { return pass_; }  // of the open crash point
    uint64_t images() const { return images_; }
    uint64_t images_at(uint64_t point) const {
        return point < points_.size() ? points_[point].images : 0;
    }
    uint64_t unfinished_points() const;
    bool has_tried_all_before(uint64_t point) const;
    bool has_time() const { return limits_.is_timeless || time_.left().count() > 0; }
    const TimeBudget& time() const { return time_; }
    // Enough time for a search with a fix to get further than this one needed.
    std::chrono::milliseconds time_for_a_fix() const;
    Report report(Report base = {}) const;  // It sets only counts and times.
    std::string progress() const;

  private:
    struct Progress {
        std::unordered_set<uint64_t> hashes;  // of the images tried, until it is finished
        uint64_t images = 0;
        double states_log10 = 0;
        bool is_finished = false;
        bool is_delayed = false;
    };

    Progress& progress_at(uint64_t point);
    sim::Explored explored_before(uint64_t point) const;
    bool is_pass_certain() const { return pass_ == 1 && limits_.is_first_pass_certain; }
    bool are_enough(uint64_t failing, uint64_t hung) const;
    std::optional<size_t> explanation_of(const FailingImage& image, bool is_last);

    Execution& execution_;
    const Options& options_;
    const SearchLimits limits_;
    TimeBudget time_;
    std::chrono::milliseconds time_to_find_{0};
    std::vector<Progress> points_;
    uint64_t walks_ = 1;
    uint64_t pass_ = 1;
    uint64_t pass_images_ = limits_.first_pass_images;
    bool has_more_ = false;     // This pass has left selected images for the next.
    bool has_delayed_ = false;  // This walk has left out a crash point before its first pass.
    bool is_stopped_ = false;
    uint64_t images_ = 0;
    uint64_t repeated_ = 0;
    uint64_t failing_ = 0;
    uint64_t hung_ = 0;
    std::vector<Explanation> found_;
    std::map<std::tuple<uint64_t, ViolationKind, std::string>, size_t> known_;  // into found_
    std::string other_failure_;
};

}  // namespace cinnabar::crash
