#include "crashkit/directory/search/search.hpp"

#include <algorithm>
#include <cmath>
#include <random>

#include "crashkit/crash/budget.hpp"
#include "crashkit/directory/failures.hpp"
#include "crashkit/directory/search/causes.hpp"
#include "crashkit/directory/search/turns.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/sim/explore.hpp"

namespace cinnabar::crash::directory {

namespace {

using std::chrono::milliseconds;

constexpr milliseconds kShortestByDefault(5'000), kLongestByDefault(30'000);
constexpr size_t kTargetPoints = 8;  // at each end of the stretch in which the target may fail

size_t points_until(const Timeline& timeline, Time time) {
    const std::vector<Time>& points = timeline.crash_points();
    return static_cast<size_t>(std::ranges::upper_bound(points, time) - points.begin());
}

bool has_same_blame(const Explanation& one, const Explanation& other) {
    return one.blamed_call && one.blamed_call == other.blamed_call &&
           is_same_failure({one.violation.kind, one.violation.what}, other.violation);
}

}  // namespace

Search::Search(const DirectoryOptions& test, const Timeline& timeline, Recoveries& recoveries,
               const Subject& subject, const Options& options, const Scope& scope,
               uint32_t workload)
    : test_(test),
      timeline_(timeline),
      recoveries_(recoveries),
      options_(options),
      scope_(scope),
      explainer_(timeline, recoveries, subject, options, workload),
      first_point_(points_until(timeline, scope.after)),
      rounds_(timeline, first_point_, options.seed),
      points_(timeline.crash_points().size()) {}

void Search::run() {
    if (scope_.target != nullptr) try_target();
    while (const auto image = rounds_.next(!may_try_likely())) {
        if (has_ended()) {
            has_stopped_ = true;
            break;
        }
        try_likely(*image);
    }
    const std::vector<size_t> order = points_in_turns();
    bool has_more = options_.images_per_crash_point_max > 2;
    for (uint64_t pass = sim::kFirstPassImages; has_more; pass = sim::next_pass(pass)) {
        has_more = false;
        for (const size_t index : order)
            if (has_time() && !has_ended() && deepen(index, pass)) has_more = true;
        if (test_.completes_rounds) break;
    }
    settle(0);
}

// A fix may only move the failure to a crash point nearby, so those come first.
void Search::try_target() {
    const std::vector<uint32_t>& lost = scope_.target->lost_changes;
    const Change& blamed = timeline_.recording().changes[scope_.target->blamed_change.value()];
    const size_t first = points_until(timeline_, time_of(blamed.call));
    const size_t end =
        std::min(points_until(timeline_, scope_.target->time - 1) + 1, points_.size());
    for (size_t index = first; index < end && !has_ended(); ++index) {
        if (index >= first + kTargetPoints && index + kTargetPoints < end) continue;
        CrashPoint& point = crash_point(index);
        point.lose([&](uint32_t change) { return std::ranges::binary_search(lost, change); });
        visit(index, point);
    }
    charge(certain_time_);
}

void Search::try_likely(const LikelyImage& image) {
    const uint64_t most = options_.images_per_crash_point_max;
    const bool is_certain =
        image.is_extreme() &&
        (image.point - first_point_ < scope_.certain_points || image.point + 1 == points_.size());
    const bool is_allowed = image.is_extreme() ? most > 1 || image.round == Round::nothing
                                               : points_[image.point].optional_images + 2 < most;
    if (!is_allowed || (!is_certain && !may_try_likely())) return;
    CrashPoint& point = crash_point(image.point);
    image.put_into(point, timeline_.recording());
    const size_t before = points_[image.point].tried.size(), judged = judged_.size();
    visit(image.point, point, !image.is_extreme());
    if (!image.is_extreme())
        points_[image.point].optional_images += points_[image.point].tried.size() - before;
    if (!is_certain) optional_images_ += judged_.size() - judged;
    ++tried_in_.at(static_cast<size_t>(image.round));
    charge(is_certain ? certain_time_ : optional_time_);
}

std::vector<size_t> Search::points_in_turns() const {
    std::map<std::string, std::vector<size_t>> alike;
    for (size_t index = first_point_; index < points_.size(); ++index)
        alike[rounds_.pattern_of_point(timeline_, index)].push_back(index);
    std::mt19937_64 random(options_.seed);
    for (auto& [pattern, points] : alike) std::ranges::shuffle(points, random);
    return in_turns(alike);
}

// Names are explored first, with everything else surviving, and then names and sizes. They are few,
// so a sample of all lines would seldom include them.
bool Search::deepen(size_t index, uint64_t pass_images_max) {
    Point& known = points_[index];
    const uint64_t most = options_.images_per_crash_point_max;
    if (known.is_exhausted || known.tried.size() >= most) return false;
    CrashPoint& point = crash_point(index);
    const sim::ExploreOptions budget = budget_of(options_, index, pass_images_max);
    const auto explore = [&](const sim::PendingLines& lines) {
        return sim::explore(point.newest(), lines, point.image(), budget, [&] {
            visit(index, point);
            charge(optional_time_);
            return has_time() && !has_ended() && known.tried.size() < most;
        });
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
    known.is_exhausted = !explored.stopped && !explored.is_partial;
    return !known.is_exhausted;
}

CrashPoint& Search::crash_point(size_t index) {
    const Time time = timeline_.crash_points()[index];
    if (!last_point_ || last_point_->time() != time) last_point_.emplace(timeline_, time);
    if (points_[index].tried.empty())
        points_[index].states_log10 = sim::states_log10(last_point_->lines());
    return *last_point_;
}

// The verdicts are taken in the order of the images, so the number of jobs changes no report.
void Search::visit(size_t index, CrashPoint& point, bool has_one_loss) {
    if (!points_[index].tried.insert(point.image().hash()).second) return;
    DirectoryState state = point.state();
    const std::string_view printed = timeline_.output_before(point.time());
    if (!judged_.emplace(state.hash(), printed.size()).second) {
        ++repeated_;
        return;
    }
    recoveries_.prepare(state, printed);
    pending_.push_back({index, point.selection(), std::move(state), has_one_loss});
    settle(4 * (recoveries_.jobs() - 1));
}

void Search::settle(size_t pending_max) {
    for (; pending_.size() > pending_max && !has_ended(); pending_.pop_front()) {
        const Pending& image = pending_.front();
        const std::string_view printed =
            timeline_.output_before(timeline_.crash_points()[image.point]);
        const Verdict verdict = recoveries_.judge(image.state, printed, true);
        if (!verdict.what.empty()) {
            add_failure(image, verdict);
        } else if (const uint64_t pattern = recoveries_.pattern_of_changes(image.state, printed)) {
            ++repaired_count_;
            auto& alike = repaired_[pattern];
            if (alike.size() < options_.recovery_crashes_max)
                alike.push_back({image.state, image.point});
        }
    }
}

// A reduction takes hundreds of recoveries. It is skipped for an image that fails like a known
// violation, unless it comes earlier or lacks that violation's cause.
void Search::add_failure(const Pending& image, const Verdict& verdict) {
    if (scope_.checks_recovery && failing_ == 0)
        if (const auto failure = recoveries_.failure_without_a_crash())
            throw Failed(Errc::invalid_argument,
                         "there is no verdict, because the recovery fails without a crash, both "
                         "before and after the workload; run it on a copy of the directory, and "
                         "correct it. It says: " +
                             *failure);
    const uint64_t hung = verdict.kind == ViolationKind::hung ? 1 : 0;
    if (scope_.target != nullptr && !is_same_failure(verdict, scope_.target->violation)) {
        if (other_failure_.empty()) other_failure_ = verdict.what;
        hung_ += hung;
        return;
    }
    CrashPoint point(timeline_, timeline_.crash_points()[image.point]);
    point.select(image.selection);
    const auto explains = [&](const Explanation& known) {
        return is_same_failure(verdict, known.violation) && known.time <= point.time() &&
               (!known.blamed_change || point.loses(*known.blamed_change));
    };
    for (Explanation& known : accepted_)
        if (explains(known) && (known.blamed_change || known.time == point.time())) {
            ++known.violation.images;
            return;
        }
    auto same = std::ranges::find_if(found_, explains);
    if (same == found_.end()) {
        Explanation one = explain(image, point, verdict);
        if (is_accepted(one.violation)) {
            one.violation.images = 1;
            return accepted_.push_back(std::move(one));
        }
        same = std::ranges::find_if(found_, [&](const Explanation& known) {
            return explain::is_same_cause(known.violation, one.violation) ||
                   has_same_blame(known, one);
        });
        if (same == found_.end()) {
            time_to_find_ = std::chrono::duration_cast<milliseconds>(optional_time_);
            same = found_.insert(same, std::move(one));
            failing_points_.emplace_back();
        } else if (one.time < same->time) {
            one.violation.images = same->violation.images;
            *same = std::move(one);
        }
    }
    ++failing_;
    hung_ += hung;
    std::set<size_t>& points = failing_points_[static_cast<size_t>(same - found_.begin())];
    points.insert(image.point);
    ++same->violation.images;
    same->violation.crash_points = points.size();
}

Explanation Search::explain(const Pending& image, CrashPoint& point, const Verdict& verdict) {
    const Clock::time_point begin = Clock::now();
    const Recording& recording = timeline_.recording();
    const Recording& whole =
        scope_.without_failure != nullptr ? *scope_.without_failure : recording;
    const auto reduced = [&](bool keeps_failure) {
        point.select(image.selection);
        Explanation result = explainer_.explain(image.point, point, verdict, keeps_failure);
        std::string& cause = result.violation.cause;
        cause = message_in_cause(result.violation.what).append(kCauseSeparator) + "lost: " +
                (result.blamed_call ? call_in_cause(recording, *result.blamed_call, whole)
                                    : kNoLostCall);
        if (!scope_.circumstance.empty()) cause.append(kCauseSeparator).append(scope_.circumstance);
        return result;
    };
    Explanation one = reduced(image.has_one_loss || scope_.target != nullptr);
    // A simpler failure that is accepted must not take the place of another one.
    if (is_accepted(one.violation) && !is_same_failure(verdict, one.violation)) one = reduced(true);
    const Clock::duration spent = Clock::now() - begin;
    explaining_time_ += spent;
    charged_until_ += spent;
    return one;
}

bool Search::is_accepted(const Violation& violation) const {
    return std::ranges::any_of(test_.accepted, [&](const std::string& entry) {
        return is_accepted_by(entry, violation.cause);
    });
}

void Search::charge(Clock::duration& account) {
    const Clock::time_point now = Clock::now();
    account += now - std::exchange(charged_until_, now);
}

milliseconds Search::time_max() const {
    if (scope_.time_max.count() > 0) return scope_.time_max;
    return std::clamp(std::chrono::duration_cast<milliseconds>(10 * certain_time_),
                      kShortestByDefault, kLongestByDefault);
}

bool Search::has_time() const {
    return test_.completes_rounds ||
           std::chrono::duration_cast<milliseconds>(optional_time_) < time_max();
}

// Without a violation, the certain images are never left out. Reductions have time of their own.
bool Search::has_ended() {
    has_stopped_ = has_stopped_ || has_enough_failures(options_, failing_, hung_);
    if (has_stopped_ || found_.empty() || test_.completes_rounds) return has_stopped_;
    const milliseconds most = scope_.time_max.count() > 0 ? scope_.time_max : kLongestByDefault;
    return std::chrono::duration_cast<milliseconds>(
               std::max(certain_time_ + optional_time_, explaining_time_ / 2)) > most;
}

std::vector<RepairedImage> Search::repaired_images() const {
    return in_turns(repaired_);
}

bool Search::has_completed_rounds() const {
    for (size_t round = 0; round < kRounds; ++round)
        if (tried_in_.at(round) != rounds_.images_in(static_cast<Round>(round))) return false;
    return true;
}

std::string Search::text_of_rounds() const {
    constexpr std::array<const char*, kRounds> kNames{"every prefix of the calls",
                                                      "the loss of all unsynced calls",
                                                      "each single lost call", "each torn write"};
    std::string completed, unfinished;
    for (size_t round = 0; round < kRounds; ++round) {
        const uint64_t images = rounds_.images_in(static_cast<Round>(round));
        if (tried_in_.at(round) == images)
            completed += (completed.empty() ? "" : ", ") + std::string(kNames.at(round));
        else
            unfinished += kNames.at(round) + (" (" + std::to_string(tried_in_.at(round)) + " of " +
                                              std::to_string(images) + "), ");
    }
    return "completed at all crash points: " + (completed.empty() ? "no round" : completed) +
           "; unfinished: " + unfinished + "the deep search (see --seconds and --images)";
}

Report Search::report() const {
    Report report;
    sim::Explored explored;
    for (const Point& point : points_)
        if (!point.tried.empty())
            explored.add({.crash_points = 1,
                          .images = point.tried.size(),
                          .states_log10 = point.states_log10});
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
    report.rounds = text_of_rounds();
    if (report.not_tried_log10 == 0 && !has_stopped_ && report.crash_points == points_.size())
        report.rounds =
            "all rounds were completed, with every possible image of the workload's calls";
    return report;
}

std::string Search::progress() const {
    using explain::count_text;
    return count_text(points_.size() - first_point_, "crash point") + ", " +
           count_text(judged_.size(), "image") + ", " + count_text(found_.size(), "violation") +
           ", " +
           std::to_string(
               std::chrono::duration_cast<std::chrono::seconds>(Clock::now() - begin_).count()) +
           " s";
}

}  // namespace cinnabar::crash::directory
