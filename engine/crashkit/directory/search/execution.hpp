// The crash points of one timeline, as the search sees them (crash/search.hpp). Its likely images
// are those of rounds.hpp.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "crashkit/directory/search/explanation.hpp"
#include "crashkit/directory/search/restart_images.hpp"
#include "crashkit/directory/search/rounds.hpp"
#include "crashkit/search/search.hpp"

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
    bool keeps_restart_images = false;
    // The failure or crash that came before. It ends the causes of the violations.
    std::string circumstance = {};
    const Recording* without_failure = nullptr;  // as for call_in_cause
};

// An image that passed, and whose recovery changes it.
struct RepairedImage {
    DirectoryState state;
    size_t point = 0;
};

// Its search throws Error and Stopped.
class TimelineExecution final : public Execution {
  public:
    // Everything but the scope outlives it. `options` take the place of the context's.
    TimelineExecution(Context& context, const Timeline& timeline, Recoveries& recoveries,
                      const Subject& subject, const Options& options, const Scope& scope);

    Search& search() { return search_; }
    // Several of them may have one cause.
    const std::vector<Explanation>& accepted() const { return accepted_; }
    // Recoveries that look alike take turns in it.
    std::vector<RepairedImage> repaired_images() const;
    uint64_t repaired_count() const { return repaired_count_; }
    RestartImages& restart_images() { return restart_images_; }
    bool has_completed_rounds() const;
    Report report() const;  // It has no violations.

    void try_likely_images() override;
    void walk() override;
    void finish() override { settle(0); }
    bool try_fix(Explanation& found) override;

  private:
    // Its recovery has been started.
    struct Pending {
        size_t point = 0;
        explain::Lines selection;
        DirectoryState state;
        std::optional<LikelyImage> likely;
    };

    void try_target();
    void try_likely(const LikelyImage& image);
    bool may_try_likely() const { return search_.has_time() || optional_ < scope_.images_min; }
    CrashPoint& crash_point(size_t index);
    Search::Point point_at(size_t index, std::optional<LikelyImage> likely = {});
    void settle(size_t pending_max);
    void add_success(const Pending& image, std::string_view printed);
    void add_failure(const Pending& image, const Verdict& verdict);
    std::vector<Explanation> explain(const Pending& image, CrashPoint& point,
                                     const Verdict& verdict);
    std::string text_of_rounds() const;

    Context& context_;
    const Timeline& timeline_;
    Recoveries& recoveries_;
    const Subject& subject_;
    const Options& options_;
    const Scope scope_;
    Search search_;
    Explainer explainer_;
    const size_t first_point_;
    Rounds rounds_;

    std::optional<CrashPoint> last_point_;
    std::set<std::pair<uint64_t, uint64_t>> judged_;  // states, and the length of the output
    std::deque<Pending> pending_;
    std::vector<Explanation> accepted_;
    std::map<uint64_t, std::vector<RepairedImage>> repaired_;  // by the pattern of the changes
    uint64_t repaired_count_ = 0;
    RestartImages restart_images_;
    std::array<uint64_t, kRounds> tried_in_ = {};
    uint64_t optional_ = 0;              // likely images that were recovered and not certain
    std::vector<uint64_t> not_extreme_;  // the other likely images, at each point
};

}  // namespace cinnabar::crash::directory
