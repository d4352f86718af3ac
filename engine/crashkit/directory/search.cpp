#include "crashkit/directory/search.hpp"

#include <algorithm>
#include <cmath>
#include <numeric>
#include <random>

#include "crashkit/crash/budget.hpp"
#include "crashkit/crash/run.hpp"
#include "crashkit/directory/call_text.hpp"
#include "crashkit/explain/earlier.hpp"
#include "crashkit/explain/reduce.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/sim/explore.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kImagesInThirdRound = 8;
constexpr std::chrono::milliseconds kShortestByDefault(5'000), kLongestByDefault(30'000);
constexpr size_t kPromisesMax = 16;  // So many of the last acknowledgements can be named.

void put_extreme(CrashPoint& point, bool all_survives) {
    explain::Reducer(point.lines(), point.image(), {}, 0).put(all_survives, {});
}

}  // namespace

Search::Search(const Timeline& timeline, Recoveries& recoveries, const Subject& subject,
               const Options& options, uint32_t workload)
    : timeline_(timeline),
      recording_(timeline.recording()),
      recoveries_(recoveries),
      subject_(subject),
      options_(options),
      workload_(workload),
      points_(timeline.crash_points().size()),
      begin_(Clock::now()) {}

void Search::run(std::chrono::milliseconds time_max) {
    time_max_ = time_max.count() > 0 ? time_max : kLongestByDefault;
    // Consecutive images differ little if the two extremes have separate rounds.
    for (const bool all_survives : {false, true}) {
        ++round_;
        for (done_in_round_ = 0; done_in_round_ < points_.size() && !has_ended(); ++done_in_round_)
            try_extreme(done_in_round_, all_survives);
        has_stopped_ = has_stopped_ || done_in_round_ < points_.size();
        if (options_.images_per_crash_point_max == 1) return;
    }
    if (time_max.count() == 0)
        time_max_ =
            std::clamp(10 * (since(begin_) - explaining_), kShortestByDefault, kLongestByDefault);
    deepening_since_ = Clock::now();

    // A round that the time cuts short must not favour the start of the workload.
    std::vector<size_t> order(points_.size());
    std::iota(order.begin(), order.end(), size_t{0});
    std::shuffle(order.begin(), order.end(), std::mt19937_64(options_.seed));
    const uint64_t most = options_.images_per_crash_point_max;
    for (uint64_t images = std::min(kImagesInThirdRound, most); !has_ended();
         images = images > most / 4 ? most : images * 4) {
        ++round_;
        for (done_in_round_ = 0; done_in_round_ < order.size() && !has_ended(); ++done_in_round_)
            deepen(order[done_in_round_], images);
        if (images == most) return;
    }
}

std::chrono::milliseconds Search::since(Clock::time_point begin) const {
    return std::chrono::duration_cast<std::chrono::milliseconds>(Clock::now() - begin);
}

// Without a violation, the first two rounds are never cut short. Reductions have time of their own.
bool Search::has_ended() {
    has_stopped_ = has_stopped_ || failing_ >= options_.violations_max || hung_ >= kHungImagesMax;
    if (has_stopped_) return true;
    if (!found_.empty())
        return since(begin_) - explaining_ > time_max_ || explaining_ > 2 * time_max_;
    return deepening_since_ && since(*deepening_since_) > time_max_;
}

void Search::try_extreme(size_t index, bool all_survives) {
    Point& known = points_[index];
    if (known.is_exhausted) return;
    CrashPoint point(timeline_, timeline_.crash_points()[index]);
    if (all_survives)
        put_extreme(point, true);
    else
        known.states_log10 = sim::states_log10(point.lines());
    known.is_exhausted = point.lines().empty();
    visit(index, point);
}

// Names are explored first, with everything else surviving, and then names and sizes. They are few,
// so a sample of all lines would seldom include them.
void Search::deepen(size_t index, uint64_t images_max) {
    Point& known = points_[index];
    if (known.is_exhausted || known.tried.size() >= options_.images_per_crash_point_max) return;
    CrashPoint point(timeline_, timeline_.crash_points()[index]);
    const auto explore = [&](const sim::PendingLines& lines) {
        sim::ExploreOptions levels{.pair_lines_max = options_.pair_lines_max,
                                   .cover_pairs = true,
                                   .random_images = options_.random_images,
                                   .seed = options_.seed + index};
        levels.images_max = shares(sim::images_at_most(lines, levels), images_max);
        return sim::explore(point.newest(), lines, point.image(), levels,
                            [&] { return visit(index, point); });
    };
    sim::Explored explored;
    size_t lines_before = 0;
    for (const bool with_sizes : {false, true}) {
        const sim::PendingLines lines = point.metadata_lines(with_sizes);
        if (!explored.stopped && lines.size() > lines_before && lines.size() < point.lines().size())
            explored.add(explore(lines));
        lines_before = lines.size();
    }
    if (!explored.stopped) explored.add(explore(point.lines()));
    known.is_exhausted = !explored.stopped && explored.cut_short == 0;
}

std::string_view Search::printed_at(const CrashPoint& point) const {
    return std::string_view(recording_.output).substr(0, timeline_.printed_by(point.time()));
}

bool Search::visit(size_t index, CrashPoint& point) {
    std::unordered_set<uint64_t>& tried = points_[index].tried;
    if (!tried.insert(point.image().hash()).second) return true;
    const DirectoryState state = point.state();
    const std::string_view printed = printed_at(point);
    if (judged_.contains({state.hash(), printed.size()})) {
        ++repeated_;
    } else {
        const Verdict verdict = recoveries_.judge(state, printed, true);
        judged_.emplace(state.hash(), printed.size());
        if (!verdict.what.empty()) add_failure(index, point, verdict);
    }
    return !has_ended() && tried.size() < options_.images_per_crash_point_max;
}

// A reduction takes hundreds of recoveries. It is skipped for an image that fails like a known
// violation, unless it comes earlier or lacks that violation's cause.
void Search::add_failure(size_t index, CrashPoint& point, const Verdict& verdict) {
    ++failing_;
    hung_ += verdict.kind == ViolationKind::hung ? 1 : 0;
    auto same = std::ranges::find_if(found_, [&](const Found& known) {
        return known.violation.kind == verdict.kind && *known.crash_points.begin() <= index &&
               explain::differ_in_data_alone(known.violation.what, verdict.what) &&
               (!known.lost_change || point.loses(*known.lost_change));
    });
    if (same == found_.end()) {
        const std::chrono::milliseconds searched = since(begin_) - explaining_;
        Found one = explained(index, point, verdict);
        explaining_ = since(begin_) - searched;
        same = std::ranges::find_if(found_, [&](const Found& known) {
            return explain::is_same_cause(known.violation, one.violation);
        });
        if (same == found_.end()) {
            time_to_find_ = searched;
            same = found_.insert(same, std::move(one));
        } else if (index < *same->crash_points.begin()) {
            one.violation.images = same->violation.images;
            one.crash_points = std::move(same->crash_points);
            *same = std::move(one);
        }
    }
    ++same->violation.images;
    same->crash_points.insert(index);
    same->violation.crash_points = same->crash_points.size();
}

// The explorer's image is the same afterwards.
Search::Found Search::explained(size_t index, CrashPoint& point, const Verdict& verdict) {
    explain::Lines shown;
    for (const auto& [line, stores] : point.lines()) shown[line] = point.image().line(line);
    point.deselect_dependents();
    Violation violation = unexplained(index, verdict);
    const explain::Finding finding = explain::explain(failure_of(point, verdict.kind), violation);
    Found one{std::move(violation), point.state(), {}, finding.fix.has_value(), {}, {}};
    if (finding.lost_store) one.lost_change = finding.lost_store->sequence;
    if (!options_.page_folder.empty()) one.page = page_content(timeline_, point, finding, subject_);
    for (const auto& [line, value] : shown) point.image().put(line, value);
    return one;
}

Violation Search::unexplained(size_t index, const Verdict& verdict) const {
    const Time time = timeline_.crash_points()[index];
    Violation violation;
    violation.kind = verdict.kind;
    violation.what = verdict.what;
    violation.images = 0;
    violation.crash_point = index + 1;
    violation.where = text_of_time(recording_, time);
    violation.operations = static_cast<uint64_t>(
        std::ranges::lower_bound(recording_.operations, time) - recording_.operations.begin());
    const std::string begun =
        violation.operations == 0 ? "" : "operation " + std::to_string(violation.operations - 1);
    violation.since = explain::since_text(violation.crash_point, begun, false);
    return violation;
}

explain::Failure Search::failure_of(CrashPoint& point, ViolationKind kind) {
    const auto hung = std::make_shared<uint64_t>(0);
    return {
        .pending = point.lines(),
        .image = point.image(),
        .wrong =
            [this, &point, kind, hung] {
                const Verdict verdict = recoveries_.judge(point.state(), printed_at(point));
                *hung += verdict.kind == ViolationKind::hung ? 1 : 0;
                return verdict.kind == kind ? verdict.what : "";
            },
        .outcome = {},
        .has_enough = [hung] { return *hung >= kHungImagesMax; },
        .tries_max = explain::is_reducible(kind) ? options_.reduction_images_max : 0,
        .name = {},
        .workload = workload_,
        .until =
            [this, &point](const explain::Finding::Store&) {
                return broken_promise(point).value_or("what was durable or acknowledged by then");
            },
        .why_none_helps =
            [this, &point] {
                const auto promise = broken_promise(point);
                return promise
                           ? *promise +
                                 ", but every image fails: is the acknowledged data "
                                 "written by then?"
                           : "the durable state already fails, whichever unsynced calls survive";
            },
        .describe =
            [this](const sim::Unit& unit, size_t word) {
                const bool has_word = (unit.mask & 1U << word) != 0;
                return describe_change(
                    recording_, has_word ? CrashPoint::change_in(unit, word) : unit.sequence);
            }};
}

// The acknowledgement without which, and without all later ones, losing everything is correct.
std::optional<std::string> Search::broken_promise(CrashPoint& point) {
    put_extreme(point, false);
    const DirectoryState state = point.state();
    std::string printed(printed_at(point));
    size_t promises = 0;
    for (size_t end = printed.size(); end > 0 && promises < kPromisesMax;) {
        const size_t begin = end < 2 ? 0 : printed.rfind('\n', end - 2) + 1;
        const std::string line = printed.substr(begin, end - begin);
        const std::string promise = subject_.meaning_of(line.substr(0, line.find('\n'))).promise;
        end = begin;
        if (promise.empty()) continue;
        ++promises;
        printed.erase(begin, line.size());
        if (recoveries_.judge(state, printed).what.empty()) return promise;
    }
    return std::nullopt;
}

Report Search::report() const {
    Report report;
    sim::Explored explored;
    for (const Point& point : points_)
        if (!point.tried.empty())
            explored.add({.crash_points = 1,
                          .images = point.tried.size(),
                          .states_log10 = point.states_log10});
    for (const Found& one : found_) report.violations.push_back(one.violation);
    report.crash_points = explored.crash_points;
    report.images_distinct = judged_.size();
    report.images_repeated = repeated_;
    report.not_tried_log10 = explored.not_tried_log10();
    // Combinations that were tried and gave the same directory count as one.
    const auto tried = static_cast<double>(report.images_distinct + report.crash_points);
    report.states_log10 =
        report.not_tried_log10 > 15
            ? explored.states_log10
            : std::log10(std::max(1.0, std::pow(10, report.not_tried_log10) - 1 + tried));
    report.stopped = has_stopped_;
    report.seconds = std::chrono::duration<double>(Clock::now() - begin_).count();
    report.images_per_s = static_cast<double>(report.images_distinct) / report.seconds;
    return report;
}

std::string Search::progress() const {
    using explain::count_text;
    return "round " + std::to_string(round_) + ": " + std::to_string(done_in_round_) + " of " +
           count_text(points_.size(), "crash point") + ", " + count_text(judged_.size(), "image") +
           ", " + count_text(found_.size(), "violation") + ", " +
           std::to_string(since(begin_).count() / 1000) + " s";
}

}  // namespace cinnabar::crash::directory
