#include "crashkit/directory/search/execution.hpp"

#include <algorithm>
#include <cmath>
#include <random>

#include "crashkit/directory/search/causes.hpp"
#include "crashkit/directory/search/fixes.hpp"
#include "crashkit/search/turns.hpp"
#include "crashkit/trace/failures.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kTargetPoints = 8;  // at each end of the stretch in which the target may fail

}  // namespace

TimelineExecution::TimelineExecution(Context& context, const Timeline& timeline,
                                     Recoveries& recoveries, const Subject& subject,
                                     const Options& options, const Scope& scope)
    : context_(context),
      timeline_(timeline),
      recoveries_(recoveries),
      subject_(subject),
      options_(options),
      scope_(scope),
      search_(*this, options,
              {.time_max = scope.time_max,
               .is_timeless = context.options.completes_rounds,
               .keeps_going = context.options.keeps_going,
               .target = scope.target != nullptr ? &scope.target->violation : nullptr}),
      explainer_(
          timeline, recoveries, subject, options,
          scope.target != nullptr ? 0 : checksum_of(timeline.recording(), context.options.model)),
      first_point_(timeline.points_until(scope.after)),
      rounds_(timeline, first_point_, options.seed),
      not_extreme_(timeline.crash_points().size()) {}

void TimelineExecution::try_likely_images() {
    if (scope_.target != nullptr) try_target();
    while (const auto image = rounds_.next(!may_try_likely())) {
        if (!search_.admits(true)) break;
        try_likely(*image);
    }
}

// A fix may only move the failure to a crash point nearby, so those come first.
void TimelineExecution::try_target() {
    const Explanation& target = *scope_.target;
    const size_t first = timeline_.points_until(time_of(target.blamed_call.value()));
    const size_t end =
        std::min(timeline_.points_until(target.time - 1) + 1, timeline_.crash_points().size());
    for (size_t index = first; index < end && search_.admits(true); ++index) {
        if (index >= first + kTargetPoints && index + kTargetPoints < end) continue;
        crash_point(index).lose([&](uint32_t change) {
            return std::ranges::binary_search(target.lost_changes, change);
        });
        search_.try_image(point_at(index), true);
    }
}

void TimelineExecution::try_likely(const LikelyImage& image) {
    const uint64_t most = options_.images_per_crash_point_max;
    const bool is_certain =
        image.is_extreme() && (image.point - first_point_ < scope_.certain_points ||
                               image.point + 1 == timeline_.crash_points().size());
    const bool is_allowed = image.is_extreme() ? most > 1 || image.round == Round::nothing
                                               : not_extreme_[image.point] + 2 < most;
    if (!is_allowed || (!is_certain && !may_try_likely())) return;
    image.put_into(crash_point(image.point), timeline_.recording());
    const size_t judged = judged_.size();
    if (search_.try_image(point_at(image.point, image), is_certain))
        not_extreme_[image.point] += image.is_extreme() ? 0 : 1;
    if (!is_certain) optional_ += judged_.size() - judged;
    ++tried_in_.at(static_cast<size_t>(image.round));
}

// Crash points that look alike take turns. Names are explored first, with everything else
// surviving, and then names and sizes. They are few, so a sample of all lines would seldom include
// them.
void TimelineExecution::walk() {
    if (options_.images_per_crash_point_max <= 2) return;
    std::map<std::string, std::vector<size_t>> alike;
    for (size_t index = first_point_; index < timeline_.crash_points().size(); ++index)
        alike[rounds_.pattern_of_point(timeline_, index)].push_back(index);
    std::mt19937_64 random(options_.seed);
    for (auto& [pattern, points] : alike) std::ranges::shuffle(points, random);
    for (const size_t index : in_turns(alike)) {
        if (!search_.is_open(index)) continue;
        const CrashPoint& point = crash_point(index);
        std::vector<sim::PendingLines> subsets;
        for (const bool with_sizes : {false, true}) {
            sim::PendingLines lines = point.metadata_lines(with_sizes);
            if (lines.size() > (subsets.empty() ? 0 : subsets[0].size()) &&
                lines.size() < point.lines().size())
                subsets.push_back(std::move(lines));
        }
        search_.deepen(point_at(index), subsets);
    }
}

CrashPoint& TimelineExecution::crash_point(size_t index) {
    const Time time = timeline_.crash_points()[index];
    if (!last_point_ || last_point_->time() != time) last_point_.emplace(timeline_, time);
    return *last_point_;
}

// The verdicts are taken in the order of the images, so the number of jobs changes no report.
Search::Point TimelineExecution::point_at(size_t index, std::optional<LikelyImage> likely) {
    CrashPoint& point = crash_point(index);
    const auto recover = [this, &point, index, likely] {
        DirectoryState state = point.state();
        const std::string_view printed = timeline_.output_before(point.time());
        if (!judged_.emplace(state.hash(), printed.size()).second) return;
        recoveries_.prepare(state, printed);
        pending_.push_back({index, point.selection(), std::move(state), likely});
        settle(4 * (recoveries_.jobs() - 1));
    };
    return {index, point.newest(), point.lines(), point.image(), recover};
}

void TimelineExecution::settle(size_t pending_max) {
    for (; pending_.size() > pending_max && search_.admits(true); pending_.pop_front()) {
        const Pending& image = pending_.front();
        const std::string_view printed =
            timeline_.output_before(timeline_.crash_points()[image.point]);
        const Verdict verdict = recoveries_.judge(image.state, printed, true);
        if (verdict.what.empty())
            add_success(image, printed);
        else
            add_failure(image, verdict);
    }
}

void TimelineExecution::add_success(const Pending& image, std::string_view printed) {
    if (const uint64_t pattern = recoveries_.pattern_of_changes(image.state, printed)) {
        ++repaired_count_;
        auto& alike = repaired_[pattern];
        if (alike.size() < options_.recovery_crashes_max)
            alike.push_back({image.state, image.point});
    }
    if (!scope_.keeps_restart_images || recoveries_.has_refused(image.state, printed)) return;
    restart_images_.add({image.point, image.selection, image.likely},
                        image.likely && !image.likely->is_extreme()
                            ? rounds_.pattern_of(timeline_.recording().calls[image.likely->call])
                            : rounds_.pattern_of_point(timeline_, image.point),
                        context_.options.failing_calls.runs_max);
}

// A known violation explains an image that fails like it, unless that comes earlier or lacks the
// violation's cause.
void TimelineExecution::add_failure(const Pending& image, const Verdict& verdict) {
    if (scope_.checks_recovery && search_.found().empty())
        if (const auto failure = recoveries_.failure_without_a_crash())
            throw_error(Errc::invalid_argument,
                        "there is no verdict, because the recovery fails without a crash, both "
                        "before and after the workload; run it on a copy of the directory, and "
                        "correct it" +
                            context_.possible_harm() + ". It says: " + *failure);
    CrashPoint point(timeline_, timeline_.crash_points()[image.point]);
    point.select(image.selection);
    const auto explains = [&](const Explanation& known) {
        const auto& lost = known.finding.lost_store;
        return is_same_failure(verdict, known.violation) && known.time <= point.time() &&
               (!lost || point.loses(lost->sequence));
    };
    for (Explanation& known : accepted_)
        if (explains(known) && (known.blamed_call || known.time == point.time())) {
            ++known.violation.images;
            return;
        }
    search_.add_failure(
        {image.point, verdict, [&](bool) { return explain(image, point, verdict); }, explains});
}

std::vector<Explanation> TimelineExecution::explain(const Pending& image, CrashPoint& point,
                                                    const Verdict& verdict) {
    const Recording& recording = timeline_.recording();
    const Recording& whole =
        scope_.without_failure != nullptr ? *scope_.without_failure : recording;
    const auto reduced = [&](bool keeps_failure) {
        point.select(image.selection);
        Explanation result = explainer_.explain(image.point, point, verdict, keeps_failure);
        std::string& cause = result.violation.cause;
        const auto cause_with = [&](const std::string& lost) {
            std::string text =
                message_in_cause(result.violation.what).append(kCauseSeparator) + "lost: " + lost;
            if (scope_.circumstance.empty()) return text;
            return text.append(kCauseSeparator).append(scope_.circumstance);
        };
        cause = cause_with(kNoLostCall);
        // Release 0.5.0 blames no call for a hang, and its accepted causes still match.
        if (verdict.kind == ViolationKind::hung &&
            context_.accepted_causes.accepts(result.violation))
            return result;
        if (result.blamed_call)
            cause = cause_with(call_in_cause(recording, *result.blamed_call, whole));
        if (result.blamed_call)
            result.violation.bounded_cause =
                with_bound(cause, times_unsynced(timeline_, *result.blamed_call));
        return result;
    };
    const auto is_accepted = [&](const Explanation& one) {
        return context_.accepted_causes.accepts(one.violation);
    };
    // The failure of an image with one loss needs no simpler one in its place.
    const bool has_one_loss = image.likely && !image.likely->is_extreme();
    Explanation one = reduced(has_one_loss || scope_.target != nullptr);
    // A simpler failure that is accepted must not take the place of another one.
    if (is_accepted(one) && !is_same_failure(verdict, one.violation)) one = reduced(true);
    if (!is_accepted(one)) return {std::move(one)};
    accepted_.push_back(std::move(one));
    return {};
}

bool TimelineExecution::try_fix(Explanation& found) {
    if (!found.blamed_call) return false;
    found.violation.fix = outcome_of_fix(context_, timeline_.recording(), recoveries_, subject_,
                                         found, search_.time_for_a_fix());
    return true;
}

std::vector<RepairedImage> TimelineExecution::repaired_images() const {
    return in_turns(repaired_);
}

bool TimelineExecution::has_completed_rounds() const {
    for (size_t round = 0; round < kRounds; ++round)
        if (tried_in_.at(round) != rounds_.images_in(static_cast<Round>(round))) return false;
    return true;
}

std::string TimelineExecution::text_of_rounds() const {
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

// Combinations that were tried and gave the same directory count as one.
Report TimelineExecution::report() const {
    Report report = search_.report();
    report.images_repeated = report.images_distinct - judged_.size();
    report.images_distinct = judged_.size();
    const auto tried = static_cast<double>(report.images_distinct + report.crash_points);
    if (report.not_tried_log10 <= 15)
        report.states_log10 =
            std::log10(std::max(1.0, std::pow(10, report.not_tried_log10) - 1 + tried));
    report.images_per_s = static_cast<double>(report.images_distinct) / report.seconds;
    std::set<std::string> places, tried_places;
    for (size_t index = first_point_; index < timeline_.crash_points().size(); ++index) {
        const std::string place = rounds_.pattern_of_point(timeline_, index);
        places.insert(place);
        if (search_.images_at(index) > 0) tried_places.insert(place);
    }
    report.places = places.size();
    report.places_tried = tried_places.size();
    report.rounds = text_of_rounds();
    if (report.not_tried_log10 == 0 && !report.stopped &&
        report.crash_points == timeline_.crash_points().size())
        report.rounds =
            "all rounds were completed, with every possible image of the workload's calls";
    return report;
}

}  // namespace cinnabar::crash::directory
