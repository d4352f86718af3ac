#include "crashkit/search/search.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash {

void Search::run() {
    execution_.try_likely_images();
    for (;; ++walks_) {
        has_more_ = has_delayed_ = false;
        execution_.walk();
        if (has_delayed_ && admits(limits_.is_first_pass_certain)) continue;
        if (!has_more_ || limits_.is_timeless || !admits(false)) break;
    }
    execution_.finish();
}

// A violation in a crashed recovery has had its fix tried by the search of that recovery.
void Search::try_fixes() {
    uint64_t tried = 0;
    for (Explanation& one : found_)
        if (tried < options_.fixes_max && one.violation.recovery_crash_point == 0 &&
            one.violation.fix.empty() && execution_.try_fix(one))
            ++tried;
}

bool Search::are_enough(uint64_t failing, uint64_t hung) const {
    return failing >= options_.violations_max || (hung >= kHungImagesMax && !limits_.keeps_going);
}

bool Search::admits(bool is_certain) {
    const bool is_late = !limits_.is_timeless && failing_ > 0 &&
                         (limits_.keeps_going ? time_.has_passed() : time_.is_overdrawn());
    if (are_enough(failing_, hung_) || (is_late && is_certain)) is_stopped_ = true;
    return !is_stopped_ && !is_late && (is_certain || has_time());
}

Search::Progress& Search::progress_at(uint64_t point) {
    if (point >= points_.size()) points_.resize(point + 1);
    return points_[point];
}

bool Search::is_open(uint64_t point, uint64_t delay) {
    Progress& progress = progress_at(point);
    progress.is_delayed = delay >= walks_;
    has_delayed_ = has_delayed_ || progress.is_delayed;
    if (progress.is_delayed) return false;
    pass_images_ = limits_.first_pass_images;
    for (pass_ = 1; pass_ < walks_ - delay; ++pass_) pass_images_ = sim::next_pass(pass_images_);
    return !progress.is_finished && admits(is_pass_certain());
}

bool Search::try_image(const Point& point, bool is_certain) {
    Progress& progress = progress_at(point.number);
    if (progress.is_finished || !progress.hashes.insert(point.image.hash()).second) return false;
    if (++progress.images == 1) progress.states_log10 = sim::states_log10(point.lines);
    progress.is_finished = progress.images >= options_.images_per_crash_point_max;
    ++images_;
    point.recover();
    time_.charge(is_certain);
    return true;
}

sim::ExploreOptions Search::budget_at(uint64_t point) const {
    return {.pair_lines_max = options_.pair_lines_max,
            .cover_pairs = true,
            .random_images = options_.random_images,
            .seed = options_.seed + point,
            .point_images_max = options_.images_per_crash_point_max,
            .pass_images_max = pass_images_};
}

// A larger pass shows the images of a smaller one again, so only the last counts repetitions.
void Search::deepen(const Point& point, std::span<const sim::PendingLines> subsets) {
    Progress& progress = progress_at(point.number);
    const auto visit = [&] {
        if (progress.hashes.contains(point.image.hash())) return true;
        return admits(is_pass_certain()) && try_image(point, is_pass_certain()) &&
               !progress.is_finished;
    };
    sim::Explored explored;
    const auto explore = [&](const sim::PendingLines& lines) {
        if (explored.stopped) return;
        explored.add(sim::explore(point.live, lines, point.image, budget_at(point.number), visit));
    };
    std::ranges::for_each(subsets, explore);
    explore(point.lines);
    if (!explored.stopped && !explored.is_partial) progress.is_finished = true;
    if (progress.is_finished) {
        repeated_ += explored.repeated;
        std::unordered_set<uint64_t>().swap(progress.hashes);
    } else {
        has_more_ = true;
    }
}

void Search::deepen_with_focus(const Point& point, const sim::PendingLines& subset) {
    if (images_at(point.number) == 0) {
        point.image.begin(point.live, point.lines);
        try_image(point, is_pass_certain());
        point.image.undo();
    }
    deepen(point, {&subset, 1});
}

void Search::lose_recent_lines(const Point& point) {
    if (progress_at(point.number).is_finished || !admits(false)) return;
    std::map<uint64_t, uint64_t, std::greater<>> by_last_store;
    for (const auto& [line, stores] : point.lines) {
        point.image.put(line, stores.newest());
        by_last_store[stores.units.back().sequence] = line;
    }
    uint64_t lines_left = pass_images_ / 2;
    for (const auto& [sequence, line] : by_last_store) {
        if (lines_left-- == 0 || progress_at(point.number).is_finished || !admits(false)) return;
        const sim::PendingLine& stores = point.lines.at(line);
        point.image.put(line, stores.durable);
        try_image(point, false);
        point.image.put(line, stores.newest());
    }
}

void Search::add_failure(const FailingImage& image) {
    CNB_CHECK(!image.verdict.what.empty());
    const uint64_t hung = hung_ + (image.verdict.kind == ViolationKind::hung ? 1 : 0);
    if (limits_.target != nullptr && !is_same_failure(image.verdict, *limits_.target)) {
        if (other_failure_.empty()) other_failure_ = image.verdict.what;
        hung_ = hung;
        return;
    }
    const auto index = explanation_of(image, are_enough(failing_ + 1, hung));
    if (!index) return;
    found_[*index].count_image_at(image.point);
    ++failing_;
    hung_ = hung;
}

std::optional<size_t> Search::explanation_of(const FailingImage& image, bool is_last) {
    const std::tuple key(image.point, image.verdict.kind, image.verdict.what);
    if (image.is_explained_by) {
        const auto known = std::ranges::find_if(found_, image.is_explained_by);
        if (known != found_.end()) return known - found_.begin();
    } else if (const auto known = known_.find(key); known != known_.end()) {
        return known->second;
    }
    const auto begin = TimeBudget::Clock::now();
    std::vector<Explanation> all = image.explain(is_last);
    time_.charge_explanation(TimeBudget::Clock::now() - begin);
    const size_t first_new = found_.size();
    std::optional<size_t> index;
    for (Explanation& one : all) {
        one.violation.images = one.violation.crash_points = 0;
        const size_t next =
            merge(found_, std::move(one),
                  limits_.keeps_going ? Grouping::by_order : Grouping::by_order_and_words);
        // The image counts for its last mistake, and for any other that it is the first to show.
        if (index && *index >= first_new && *index != next)
            found_[*index].count_image_at(image.point);
        index = known_[key] = next;
    }
    if (found_.size() > first_new) time_to_find_ = time_.used();
    return index;
}

void Search::add_problem(ViolationKind kind, const std::string& what) {
    Violation& violation = found_.emplace_back().violation;
    violation.kind = kind;
    violation.what = what;
}

uint64_t Search::unfinished_points() const {
    return static_cast<uint64_t>(std::ranges::count_if(
        points_, [](const Progress& one) { return one.images > 0 && !one.is_finished; }));
}

sim::Explored Search::explored_before(uint64_t point) const {
    sim::Explored explored;
    for (const Progress& one : std::span(points_).first(std::min(point, points_.size())))
        if (one.images > 0)
            explored.add(
                {.crash_points = 1, .images = one.images, .states_log10 = one.states_log10});
    return explored;
}

bool Search::has_tried_all_before(uint64_t point) const {
    const auto before = std::span(points_).first(std::min(point, points_.size()));
    return explored_before(point).not_tried_log10() == 0 &&
           std::ranges::none_of(before, &Progress::is_delayed);
}

std::chrono::milliseconds Search::time_for_a_fix() const {
    return std::max({time_.time_max() / 4, 2 * time_to_find_, std::chrono::milliseconds(1)});
}

Report Search::report(Report base) const {
    const sim::Explored explored = explored_before(points_.size());
    Report report = std::move(base);
    report.crash_points = explored.crash_points;
    report.images_distinct = images_;
    report.images_repeated = repeated_;
    report.states_log10 = explored.states_log10;
    report.not_tried_log10 = explored.not_tried_log10();
    report.stopped = is_stopped_;
    report.seconds = time_.elapsed_seconds();
    return report;
}

std::string Search::progress() const {
    using explain::count_text;
    const Report counts = report();
    const std::string pass = walks_ == 1 ? ""
                                         : " (pass " + std::to_string(walks_) + ", " +
                                               std::to_string(unfinished_points()) + " unfinished)";
    return count_text(counts.crash_points, "crash point") + pass + ", " +
           count_text(images_, "image") + ", " + count_text(found_.size(), "violation") + ", " +
           std::to_string(static_cast<uint64_t>(counts.seconds)) + " s";
}

}  // namespace cinnabar::crash
