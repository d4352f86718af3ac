#include "crashkit/mapped/mapped_explainer.hpp"

#include <algorithm>

#include "crashkit/explain/earlier.hpp"
#include "crashkit/explain/image_file.hpp"
#include "crashkit/explain/reduce.hpp"
#include "crashkit/explain/text.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::crash {

namespace {

using explain::Deadline;
using explain::Phrase;

constexpr int kRecoveriesForAPage = 3;
constexpr std::chrono::milliseconds kLongestRecovery = std::chrono::hours(24);
constexpr size_t kLinesToBlameMax = 16;

// Returns a function that makes the image again what it is now.
auto restorer_of(const MappedPoint& point) {
    explain::Lines lines;
    for (const auto& [line, pending] : point.lines) lines[line] = point.image.line(line);
    return [&point, lines = std::move(lines)] {
        for (const auto& [line, value] : lines) point.image.put(line, value);
    };
}

}  // namespace

Violation MappedExplainer::crash_at(const MappedPoint& point, bool has_tried_all_before) const {
    Violation crash;
    crash.crash_point = point.model.crash_points();
    crash.where = point.where;
    crash.operations = subject_.history.operations().size();
    std::string begun = subject_.show_output ? "" : "before any operation";
    if (crash.operations > 0) begun = "operation " + std::to_string(crash.operations - 1);
    crash.since = explain::since_text(crash.crash_point, begun, has_tried_all_before);
    return crash;
}

// The smallest image may fail in other words, and then perhaps by another mistake.
std::vector<Explanation> MappedExplainer::explain(const MappedPoint& point, const Verdict& verdict,
                                                  const Violation& crash, bool is_last) {
    std::vector<Explanation> all{reduce(point, verdict, crash, false)};
    const Violation& smallest = all[0].violation;
    if (is_last || smallest.kind != verdict.kind || is_same_failure(verdict, smallest)) return all;
    Explanation own = reduce(point, verdict, crash, true);
    // A recovery whose words differ each time yields nothing here.
    if (own.violation.kind == verdict.kind) all.push_back(std::move(own));
    return all;
}

Explanation MappedExplainer::reduce(const MappedPoint& point, const Verdict& verdict,
                                    Violation violation, bool keeps_words) {
    const auto restore = restorer_of(point);
    violation.kind = verdict.kind;
    violation.what = verdict.what;
    explain::Failure failure = failure_of(point, verdict, keeps_words);
    Explanation one{violation};
    one.finding = explain::explain(failure, one.violation);
    if (judge_.error()) {  // The recoveries that could not run have misled the reduction.
        restore();
        failure.tries_max = 0;
        one.violation = std::move(violation);
        one.finding = explain::explain(failure, one.violation);
    }
    const auto &lost = one.finding.lost_store, &survivor = one.finding.surviving_store;
    for (const auto& store : {lost, survivor})
        if (store && point.model.is_unadded(*store))
            one.set_order(
                {one.finding.order.words + "; offset " + Phrase::data(store->offset) +
                     " was changed inside a libpmemobj transaction without being added to it",
                 one.finding.order.deadline});
    if (lost && survivor) survivors_.try_emplace(lost->sequence, *survivor);
    if (!lost && survivor) early_ = {*survivor, one.violation.what};
    one.violation.source = point.model.what_is_missing(one.finding);
    one.trace = point.model.trace();
    if (one.trace) keep_for_page(one.finding, failure, *one.trace, one.violation);
    if (!options_.image_folder.empty())
        one.write_image = [copy = std::make_shared<sim::SparseBytes>(point.image.view())](
                              const auto& path) { return explain::write_file(path, copy->view()); };
    restore();
    return one;
}

explain::Failure MappedExplainer::failure_of(const MappedPoint& point, const Verdict& verdict,
                                             bool keeps_words) {
    const bool check = verdict.kind == ViolationKind::not_idempotent;
    return {.pending = point.lines,
            .image = point.image,
            .wrong =
                [this, &verdict, keeps_words, check] {
                    const auto other = judge_.judge(check);
                    const bool is_same =
                        other.kind == verdict.kind &&
                        (!keeps_words || explain::differ_in_data_alone(other.what, verdict.what));
                    return is_same ? other.what : std::string();
                },
            .outcome =
                [this, check] {
                    const auto other = judge_.judge(check);
                    return other.what + "\n" + other.digest;
                },
            .has_enough =
                [this, hangs = judge_.hangs()] {
                    return subject_.workers.time().are_enough_hangs(judge_.hangs() - hangs);
                },
            .hurry = [this](bool is_so) { subject_.workers.time().hurry(is_so); },
            .tries_max = explain::is_reducible(verdict.kind) &&
                                 subject_.workers.time().allows_reduction(verdict.kind)
                             ? options_.reduction_images_max
                             : 0,
            .page_time_max =
                kRecoveriesForAPage * std::min(options_.recovery_time_max, kLongestRecovery),
            .name = [&point](Site place) { return point.model.text_of(place); },
            .is_untraced = [&point](Site place) { return point.model.is_untraced(place); },
            .workload = point.model.shape(),
            .until = [&, this](const Store& lost) { return deadline_of(point, verdict, lost); },
            .why_none_helps = [&, this] { return why_none_helps(point, verdict); },
            .build = point.model.build(),
            .all_pending = &point.lines == &point.all_lines ? nullptr : &point.all_lines};
}

// The store that is known to have come too early, for a failure in these words.
std::optional<MappedExplainer::Store> MappedExplainer::early_store(const std::string& what) const {
    if (!early_ || !explain::differ_in_data_alone(early_->second, what)) return std::nullopt;
    return early_->first;
}

// What must follow a lost store, if no surviving store says it. A promise that is older than that
// store may concern data which an early store has destroyed.
Deadline MappedExplainer::deadline_of(const MappedPoint& point, const Verdict& verdict,
                                      const Store& lost) {
    const auto early = early_store(verdict.what);
    const auto promise = broken_promise(point, verdict.kind);
    if (promise && !(early && point.model.was_promised_before(promise->number, lost)))
        return promise->deadline;
    // It survived without the lost one at an earlier crash point, and has become durable since.
    if (const auto durable = survivors_.find(lost.sequence); durable != survivors_.end())
        return {Deadline::Kind::store, phrase_of(durable->second)};
    if (early && early->where.text != lost.where.text)
        return {Deadline::Kind::store, phrase_of(*early) + ", which is called first"};
    return {Deadline::Kind::unknown, subject_.show_output
                                         ? "what was durable or printed by then"
                                         : "what was durable or acknowledged by then"};
}

Phrase MappedExplainer::why_none_helps(const MappedPoint& point, const Verdict& verdict) {
    if (const auto early = early_store(verdict.what))
        return phrase_of(*early) + " is durable by then, which is too early";
    const auto promise = broken_promise(point, verdict.kind);
    if (!promise) return "the durable state already fails, whichever pending stores survive";
    return promise->deadline.words +
           ", but every image fails: is the acknowledged data stored by then?";
}

// The promise without which, and without all later ones, the image is correct in which nothing
// survives. Only the oracle holds an image against promises.
std::optional<MappedExplainer::Promise> MappedExplainer::broken_promise(const MappedPoint& point,
                                                                        ViolationKind kind) {
    if (kind != ViolationKind::wrong) return std::nullopt;
    explain::Reducer(point.lines, point.image, {}, 0).put(false, {});
    return subject_.show_output ? early_line(point.model.printed()) : early_acknowledgement();
}

std::optional<MappedExplainer::Promise> MappedExplainer::early_acknowledgement() {
    const auto judgement = judge_.judge(false);
    if (judgement.kind != ViolationKind::wrong || judge_.error()) return std::nullopt;
    const std::vector<History::Operation>& operations = subject_.history.operations();
    for (size_t last = operations.size(); last-- > 0;) {
        if (!operations[last].acknowledged) continue;
        History without;
        for (const History::Operation& operation : operations)
            if (const size_t number = without.begin(operation.what);
                operation.acknowledged && number < last)
                without.acknowledge(number);
        if (ask_oracle(subject_.check, judgement.digest, without).what.empty())
            return Promise{last, Deadline::of_operation(std::to_string(last))};
    }
    return std::nullopt;
}

std::optional<MappedExplainer::Promise> MappedExplainer::early_line(uint64_t printed) {
    std::optional<Promise> found;
    std::string_view output = subject_.output.substr(0, printed);
    for (size_t lines = 0; lines < kLinesToBlameMax && !found && !output.empty(); ++lines) {
        const size_t begin = output.size() < 2 ? 0 : output.rfind('\n', output.size() - 2) + 1;
        const std::string_view line = output.substr(begin, output.find('\n', begin) - begin);
        judge_.move_to(begin);
        if (judge_.judge(false).what.empty())
            found = {output.size(), subject_.promise_of(printable(line))};
        output = output.substr(0, begin);
    }
    judge_.move_to(printed);
    return found;
}

}  // namespace cinnabar::crash
