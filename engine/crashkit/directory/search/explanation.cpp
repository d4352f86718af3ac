#include "crashkit/directory/search/explanation.hpp"

#include <algorithm>
#include <set>

#include "crashkit/directory/model/call_text.hpp"
#include "crashkit/directory/search/file_rows.hpp"
#include "crashkit/explain/earlier.hpp"
#include "crashkit/explain/reduce.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/search/search.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash::directory {

namespace {

constexpr size_t kPromisesMax = 16;  // So many of the last acknowledgements can be named.

// Whether a program has to make the first call before the call of this change, so that no sync can
// make the change durable first.
bool must_precede(const Recording& recording, const Call& first, const Change& change) {
    const Call& second = recording.calls[change.call];
    const auto leads_to_second = [&](const std::string& path) {
        return relative_to(path, second.path) || relative_to(path, second.source);
    };
    switch (first.action) {
        case Call::Action::create:
        case Call::Action::truncate:
        case Call::Action::allocate:
            return first.node == second.node || leads_to_second(first.path);
        case Call::Action::remove: return leads_to_second(first.path);
        case Call::Action::rename:
            return leads_to_second(first.source) || first.path == second.source;
        default:
            return first.node == second.node && second.action == Call::Action::write &&
                   (change.appends || change.kind == Change::Kind::growth);
    }
}

}  // namespace

Violation crash_at(const Timeline& timeline, size_t index) {
    const Time time = timeline.crash_points()[index];
    const Recording& recording = timeline.recording();
    Violation crash;
    crash.crash_point = index + 1;
    crash.where = text_of_time(recording, time);
    crash.operations = static_cast<uint64_t>(std::ranges::lower_bound(recording.operations, time) -
                                             recording.operations.begin());
    const std::string begun =
        crash.operations == 0 ? "" : "operation " + std::to_string(crash.operations - 1);
    crash.since = explain::since_text(crash.crash_point, begun, false);
    return crash;
}

// The token lists the lines that differ from one of the two extremes, whichever are fewer.
std::string token_of(CrashPoint& point, size_t index, uint32_t workload) {
    explain::Lines lost, survived;
    for (const auto& [line, value] : point.selection()) {
        if (value != point.lines().at(line).newest()) lost[line] = value;
        if (value != sim::Line()) survived[line] = value;
    }
    explain::Replay replay;
    replay.build = explain::build_of_program();
    replay.workload = workload;
    replay.crash_point = index + 1;
    replay.all_survives = lost.size() <= survived.size();
    replay.set_lines(point.lines(), replay.all_survives ? lost : survived);
    replay.sum = explain::sum_of(point.image().image());
    return replay.text();
}

std::function<Result<void>(const std::string& path)> image_writer(const Recording& recording,
                                                                  DirectoryState state) {
    return [&recording, state = std::move(state)](const std::string& path) {
        return caught_any([&] { DirectoryImage(recording, path).install(state); });
    };
}

void reconcile_orders(const Recording& recording, std::vector<Explanation>& all) {
    const auto call_of = [](const auto& store) { return store ? store->call : UINT64_MAX; };
    for (Explanation& one : all) {
        const auto &lost = one.finding.lost_store, &survivor = one.finding.surviving_store;
        if (!one.finding.fix || !lost || !survivor) continue;
        const auto is_opposite = [&](const Explanation& other) {
            return call_of(other.finding.lost_store) == survivor->call &&
                   call_of(other.finding.surviving_store) == lost->call;
        };
        if (std::ranges::any_of(all, is_opposite))
            one.set_order({"no order helps: " + phrase_of_call(recording, lost->call) +
                           " must survive together with " +
                           phrase_of_call(recording, survivor->call) +
                           "; publish both with one rename, or log them first"});
    }
}

Explanation Explainer::explain(size_t index, CrashPoint& point, Verdict verdict,
                               bool keeps_failure) {
    hung_ = 0;
    point.deselect_dependents();
    if (!keeps_failure && verdict.kind != ViolationKind::hung &&
        explain::is_reducible(verdict.kind) && options_.reduction_images_max > 0)
        verdict = simplest_failure(point, verdict);
    Violation violation = crash_at(timeline_, index);
    violation.kind = verdict.kind;
    violation.what = verdict.what;
    const Violation target = violation;
    explain::Finding finding = explain::explain(failure_of(point, target), violation);
    if (is_early_survivor_incidental(point, finding)) {
        finding.surviving_store.reset();
        finding.order = explain::Order::before(finding.lost_store->where,
                                               deadline_of(point, *finding.lost_store));
    }
    const Recording& recording = timeline_.recording();
    const auto &lost = finding.lost_store, &survivor = finding.surviving_store;
    std::string replaced = lost ? recording.calls[lost->call].path : "";
    if (lost && survivor && survivor->call < lost->call &&
        must_precede(recording, recording.calls[survivor->call],
                     recording.changes[lost->sequence])) {
        finding.fix.reset();
        finding.order = {"no sync helps: " + lost->where + " must survive together with " +
                         survivor->where + ", which has to come first"};
        if (const std::string& above = recording.calls[survivor->call].path;
            relative_to(above, replaced))
            replaced = above;
    }
    if (!lost && survivor && recording.changes[survivor->sequence].kind == Change::Kind::naming &&
        recording.naming(recording.changes[survivor->sequence]).names.front().second == 0)
        finding.order.words =
            finding.order.words +
            "; if that name must always exist, rename its successor over it instead";
    violation.order = finding.order.words.text;
    violation.source = source_of(finding);
    Explanation explanation{.violation = std::move(violation),
                            .finding = finding,
                            .time = point.time(),
                            .replaced = std::move(replaced)};
    if (lost) explanation.blamed_call = lost->call;
    const std::vector<bool> survives = point.survivors();
    for (size_t at = 0; at < survives.size(); ++at)
        if (!survives[at]) explanation.lost_changes.push_back(point.pending()[at]);
    explanation.write_image = image_writer(recording, point.state());
    if (!options_.page_folder.empty()) add_page(timeline_, point, subject_, explanation);
    return explanation;
}

Verdict Explainer::judge(const CrashPoint& point) {
    Verdict verdict = recoveries_.judge(point.state(), timeline_.output_before(point.time()));
    hung_ += verdict.kind == ViolationKind::hung ? 1 : 0;
    return verdict;
}

// An image may have several faults. This leaves one of them in it.
Verdict Explainer::simplest_failure(CrashPoint& point, const Verdict& verdict) {
    const auto fails = [&] {
        const Verdict other = recoveries_.time().are_enough_hangs(hung_) ? Verdict() : judge(point);
        return other.kind == verdict.kind && !other.what.empty();
    };
    explain::Reducer(point.lines(), point.image(), fails, options_.reduction_images_max, true)
        .fewest(true, point.selection());
    return judge(point);
}

// Only images that fail in the same words count, so that each statement is about this failure.
explain::Failure Explainer::failure_of(CrashPoint& point, const Violation& violation) {
    return {
        .pending = point.lines(),
        .image = point.image(),
        .wrong =
            [this, &point, &violation] {
                const Verdict verdict = judge(point);
                return is_same_failure(verdict, violation) ? verdict.what : "";
            },
        .outcome = {},
        .has_enough = [this] { return recoveries_.time().are_enough_hangs(hung_); },
        .hurry = [this](bool is_so) { recoveries_.time().hurry(is_so); },
        .tries_max = explain::is_reducible(violation.kind) &&
                             recoveries_.time().allows_reduction(violation.kind)
                         ? options_.reduction_images_max
                         : 0,
        .name = {},
        .workload = workload_,
        .until = [this,
                  &point](const explain::Finding::Store& lost) { return deadline_of(point, lost); },
        .why_none_helps =
            [this, &point] {
                const auto promise = broken_promise(point, 0);
                return promise
                           ? promise->words +
                                 ", but every image fails: is the acknowledged data "
                                 "written by then?"
                           : "the durable state already fails, whichever unsynced calls survive";
            },
        .describe =
            [this](const sim::Unit& unit, size_t word) {
                const bool has_word = (unit.mask & 1U << word) != 0;
                return describe_change(
                    timeline_.recording(),
                    has_word ? CrashPoint::change_in(unit, word) : unit.sequence);
            }};
}

// The acknowledgement without which, and without all later ones, the image is correct. Lines up to
// the time `after` are not considered.
std::optional<explain::Deadline> Explainer::broken_promise(const CrashPoint& point, Time after) {
    const DirectoryState state = point.state();
    std::string printed(timeline_.output_before(point.time()));
    size_t promises = 0;
    for (size_t end = printed.size();
         end > timeline_.printed_by(after) && promises < kPromisesMax;) {
        const size_t begin = end < 2 ? 0 : printed.rfind('\n', end - 2) + 1;
        const std::string line = printed.substr(begin, end - begin);
        auto promise = subject_.meaning_of(line.substr(0, line.find('\n'))).promise;
        end = begin;
        if (!promise) continue;
        ++promises;
        printed.erase(begin, line.size());
        if (recoveries_.judge(state, printed).what.empty()) return promise;
    }
    return std::nullopt;
}

// If possible it asks with the earlier calls surviving, so that they break no promise of their own.
explain::Deadline Explainer::deadline_of(CrashPoint& point, const explain::Finding::Store& lost) {
    const explain::Lines selection = point.selection();
    point.lose([&](uint32_t change) { return change >= lost.sequence; });
    if (judge(point).what.empty()) point.select(selection);
    const auto promise = broken_promise(point, time_of(lost.call));
    point.select(selection);
    return promise.value_or(explain::Deadline{.words = "what was durable or acknowledged by then"});
}

// An earlier call may have to survive only so that the failure has these words and not others.
bool Explainer::is_early_survivor_incidental(CrashPoint& point, const explain::Finding& finding) {
    if (!finding.lost_store || !finding.surviving_store ||
        finding.surviving_store->call >= finding.lost_store->call)
        return false;
    const explain::Lines selection = point.selection();
    point.lose([](uint32_t) { return true; });
    const bool fails_anyway = !judge(point).what.empty();
    point.select(selection);
    return fails_anyway;
}

std::string Explainer::source_of(const explain::Finding& finding) const {
    const Recording& recording = timeline_.recording();
    std::set<uint64_t> told;
    std::string text;
    for (const auto& store : {finding.lost_store, finding.surviving_store}) {
        if (!store || !told.insert(store->call).second) continue;
        if (const std::string& site = recording.sites[recording.calls[store->call].site];
            !site.empty())
            text += (text.empty() ? "call " : "; call ") + std::to_string(store->call + 1) + site;
    }
    return text;
}

}  // namespace cinnabar::crash::directory
