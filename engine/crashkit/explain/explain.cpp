#include "crashkit/explain/explain.hpp"

#include <algorithm>
#include <chrono>

#include "crashkit/explain/page.hpp"
#include "crashkit/explain/reduce.hpp"
#include "crashkit/explain/violation.hpp"

namespace cinnabar::explain {

namespace {

tl::unexpected<Error> invalid(const std::string& sentence) {
    return fail(Errc::invalid_argument, sentence);
}

// One call stored both: no order of calls helps. What was only noticed before a call is one for
// each line.
bool is_one_call(const Finding::Store& lost, const Finding::Store& survived) {
    if (lost.where.text != survived.where.text) return false;
    return lost.is_untraced ? lost.line == survived.line : lost.call == survived.call;
}

// Noticed before one call, each in a line of its own: an order of lines.
Order order_of_lines(const Finding::Store& lost, const Finding::Store& survived) {
    return Order::before("of the stores " + lost.where + ", offset " + Phrase::data(lost.offset),
                         {Deadline::Kind::store, "offset " + Phrase::data(survived.offset)});
}

// Says the order, and in `finding` what may bring it about.
Order order_of(const Failure& failure, Finding& finding) {
    const auto& lost = finding.lost_store;
    const auto& survived = finding.surviving_store;
    if (!lost && !survived)
        return {"no ordering helps: " +
                (failure.why_none_helps
                     ? failure.why_none_helps()
                     : "the durable state already fails, whichever pending stores survive")};
    if (!lost) return {phrase_of(*survived) + " comes too early: no earlier store is lost"};
    if (survived && is_one_call(*lost, *survived))
        return {phrase_of(*lost) + " is torn: only part of it survives" +
                (lost->is_untraced ? " (the order of these stores is not traced)" : "")};
    finding.fix = Fix{lost->where.text, lost->is_untraced};
    if (survived && survived->where.text == lost->where.text && lost->is_untraced) {
        for (const auto& [line, value] : finding.survived) finding.fix->lines_after.insert(line);
        return order_of_lines(*lost, *survived);
    }
    if (!survived) return Order::before(phrase_of(*lost), failure.until(*lost));
    // The time of an untraced store is unknown.
    const bool is_first = !lost->is_untraced && survived->sequence < lost->sequence;
    return Order::before(phrase_of(*lost),
                         {Deadline::Kind::store,
                          phrase_of(*survived) + (is_first ? ", which is called first" : "")});
}

// The image in which only the other parts of the first lost call survive.
Lines torn_alone(const Failure& failure, const Lines& lost) {
    const auto first = failure.blame(Fate::lost, lost).store;
    Lines image;
    for (const auto& [line, stores] : failure.pending) {
        const bool is_own =
            first && std::ranges::count(stores.units, first->call, &sim::Unit::call) > 0;
        image[line] = !is_own               ? stores.durable
                      : lost.contains(line) ? lost.at(line)
                                            : stores.newest();
    }
    return image;
}

// The smallest images in both directions.
void reduce(const Failure& failure, Finding& finding) {
    Lines failing, old;
    for (const auto& [line, stores] : failure.pending) {
        failing[line] = failure.image.line(line);
        old[line] = stores.durable;
    }
    const auto fewest = [&](bool all_survives, const Lines& from, std::function<bool()> fails) {
        return Reducer(failure.pending, failure.image, std::move(fails), failure.tries_max,
                       failure.describe != nullptr)
            .fewest(all_survives, from);
    };
    const auto fails = [&] { return !failure.has_enough() && !failure.wrong().empty(); };
    finding.lost = fewest(true, failing, fails);
    const std::string of_lost = failure.tries_max > 0 ? failure.wrong() : "";
    // Otherwise the reduction could tear another write, which fails in similar words.
    if (failure.describe && failure.tries_max > 0) {
        const Lines torn = torn_alone(failure, finding.lost);
        Reducer(failure.pending, failure.image, {}, 0).put(false, torn);
        if (fails()) failing = torn;
    }
    finding.survived = fewest(false, failing, fails);
    if (failure.tries_max == 0 || finding.lost.empty() || !finding.survived.empty()) return;
    // Nothing has to survive: what has to be lost is asked of this very failure, and of no other.
    const std::string what = failure.wrong();
    if (of_lost == what) return;
    const Lines lost =
        fewest(true, old, [&] { return !failure.has_enough() && failure.wrong() == what; });
    const auto first_line = [&](const Lines& lines) {
        const auto first = failure.blame(Fate::lost, lines).store;
        return first ? first->line : UINT64_MAX;
    };
    if (first_line(lost) != first_line(finding.lost)) finding.lost = lost;
}

// Whether the reported image is the one with the fewest lost lines, or with the fewest surviving.
bool shows_lost_lines(const Failure& failure, const Finding& finding) {
    return failure.all_pending != nullptr || finding.lost.size() <= finding.survived.size();
}

// A recovery that is only slow may mislead the reduction. Returns whether the smallest image still
// hangs with the whole time limit. Otherwise the image is again as it was found.
bool reduce_hang(const Failure& failure, Finding& finding) {
    Lines found;
    for (const auto& [line, stores] : failure.pending) found[line] = failure.image.line(line);
    failure.hurry(true);
    reduce(failure, finding);
    failure.hurry(false);
    Reducer reducer(failure.pending, failure.image, {}, 0);
    const bool all_survives = shows_lost_lines(failure, finding);
    reducer.put(all_survives, all_survives ? finding.lost : finding.survived);
    if (!failure.wrong().empty()) return true;
    reducer.put(true, found);
    return false;
}

// An image that failed and does not any more: no line is to blame.
void call_not_deterministic(crash::Violation& violation, Finding& finding) {
    violation.kind = crash::ViolationKind::not_deterministic;
    violation.what = "first '" + violation.what + "', but the same image did not fail again";
    violation.survived = violation.order = "";
    finding.lost_store = finding.surviving_store = std::nullopt;
    finding.order = {};
    finding.fix = std::nullopt;
}

}  // namespace

Finding explain(Failure failure, crash::Violation& violation) {
    Finding finding;
    const bool is_hang = violation.kind == crash::ViolationKind::hung && failure.tries_max > 0;
    if (is_hang && !reduce_hang(failure, finding)) failure.tries_max = 0;
    if (!is_hang || failure.tries_max == 0) reduce(failure, finding);
    const Blame lost = failure.blame(Fate::lost, finding.lost);
    const Blame survived = failure.blame(Fate::survived, finding.survived);
    violation.lost = lost.text;
    violation.survived = survived.text;
    finding.loses_untraced_store = lost.has_untraced_store;
    if (failure.tries_max > 0) {
        finding.lost_store = lost.store;
        finding.surviving_store = survived.store;
        finding.order = order_of(failure, finding);
        violation.order = finding.order.words.text;
    }
    Replay replay;
    replay.all_survives = shows_lost_lines(failure, finding);
    const Lines& lines = replay.all_survives ? finding.lost : finding.survived;
    if (finding.fix)
        for (const auto& [line, value] : lines) finding.fix->own_lines.insert(line);
    Reducer(failure.pending, failure.image, {}, 0).put(replay.all_survives, lines);
    if (failure.tries_max > 0 && !is_hang) {
        const std::string what = failure.wrong();
        if (what.empty())
            call_not_deterministic(violation, finding);
        else
            violation.what = what;
    }
    replay.build = failure.build;
    replay.workload = failure.workload;
    replay.crash_point = violation.crash_point;
    replay.set_lines(failure.all_pending != nullptr ? *failure.all_pending : failure.pending,
                     lines);
    replay.sum = sum_of(failure.image.view());
    violation.replay = replay.text();
    return finding;
}

namespace {

// Of each line that is not to blame anyway: inverted, does recovery come to something else?
void ask_of_lines(const std::vector<uint64_t>& lines, const Failure& failure, Finding& finding) {
    using Clock = std::chrono::steady_clock;
    const auto until = Clock::now() + failure.page_time_max;
    const std::string outcome = failure.outcome();
    for (const uint64_t line : lines) {
        if (finding.lost.contains(line) || finding.survived.contains(line)) {
            finding.depends[line] = true;  // or it would not be to blame
            continue;
        }
        if (Clock::now() > until) return;
        const sim::Line value = failure.image.line(line);
        sim::Line inverted = value;
        for (uint64_t& word : inverted) word = ~word;
        failure.image.put(line, inverted);
        finding.depends[line] = failure.outcome() != outcome;
        failure.image.put(line, value);
    }
}

}  // namespace

void keep_for_page(Finding& finding, const Failure& failure, const sim::Trace& trace,
                   crash::Violation& violation) {
    constexpr size_t lines_max = 40;
    finding.events = trace.events.size();
    const auto keep = [&](uint64_t line) {
        if (finding.pending.size() >= lines_max) return;
        finding.pending.insert({line, failure.pending.at(line)});
        finding.image.insert({line, failure.image.line(line)});
    };
    for (const auto& [line, value] : finding.lost) keep(line);
    for (const auto& [line, value] : finding.survived) keep(line);
    for (const auto& [line, stores] : failure.pending) keep(line);
    const std::vector<uint64_t> lanes = lanes_of(finding, trace);
    if (failure.tries_max == 0 || violation.kind == crash::ViolationKind::hung) {
        finding.not_asked =
            "which cache lines the outcome depends on: a recovery that hangs or is not "
            "deterministic is not probed";
        return;
    }
    ask_of_lines(lanes, failure, finding);
    if (finding.depends.size() == lanes.size()) return;
    finding.not_asked =
        "for " + std::to_string(lanes.size() - finding.depends.size()) + " of " +
        count_text(lanes.size(), "line") +
        ", whether the outcome depends on them: probing them with recovery took longer than " +
        std::to_string(failure.page_time_max.count()) + " ms";
    note("not determined on the page: " + finding.not_asked, violation);
}

void compare(const Trail& first, const Trail& again, Tried& tried) {
    const auto common = [](const std::vector<uint32_t>& one, const std::vector<uint32_t>& other) {
        return static_cast<uint64_t>(std::ranges::mismatch(one, other).in1 - one.begin());
    };
    tried.same_lines = common(first.lines, again.lines);
    tried.same_values = common(first.values, again.values);
}

namespace {

// A store that is seen at the next call, behind what was printed, is forced too late there.
std::string behind_the_line(const Order& order) {
    if (order.deadline != Deadline::Kind::output) return "";
    return ", because that comes after the output: make the data durable before printing";
}

std::string text_of_absence(bool all_tried) {
    return all_tried ? " this violation is gone"
                     : " this violation is not found among the images tried";
}

}  // namespace

std::string text_of_success(bool all_tried, const std::string& other) {
    if (!other.empty()) return text_of_absence(all_tried) + ", but another is found: " + other;
    return all_tried ? " no violation is found" : " no violation is found among the images tried";
}

std::string outcome_of(const Fix& fix, Domain domain, const Cause& cause, const Tried& tried,
                       std::span<const Cause> known) {
    std::string with = "with " + text_of(fix, domain);
    const crash::Violation& violation = cause.violation;
    const std::vector<Cause>& left = tried.left;
    const auto is_same = [&](const Cause& one) { return is_same_cause(one, cause); };
    if (const auto same = std::ranges::find_if(left, is_same); same != left.end())
        return with + " the violation remains" + behind_the_line(cause.order) +
               (same->violation.order == violation.order ? "" : ": " + same->violation.order);
    if (tried.is_shorter || tried.same_lines < violation.crash_point)
        return with + " the workload took a different path when it was run again";
    const bool same_values = tried.same_values >= violation.crash_point;
    with += same_values ? "" : ", and different values stored this time,";
    if (left.empty()) return with + text_of_success(tried.all_tried, "");
    const auto is_new = [&](const Cause& one) {
        return std::ranges::none_of(known,
                                    [&](const auto& other) { return is_same_cause(one, other); });
    };
    const auto other = std::ranges::find_if(left, is_new);
    if (other == left.end())
        return with + text_of_absence(tried.all_tried) +
               ", and the remaining ones also occur without the fix";
    const crash::Violation& found = other->violation;
    return with + text_of_success(tried.all_tried, found.order.empty() ? found.what : found.order);
}

Result<Replay> read_replay(std::string_view line) {
    if (auto replay = Replay::parse(line)) return *std::move(replay);
    return invalid("'" + std::string(line) + "' is not a replay token; a token looks like '" +
                   Replay{}.text() + "'");
}

Result<Replay> parse_replay(std::string_view line) {
    auto replay = read_replay(line);
    if (!replay) return replay;
    return check_build(*replay, build_of_program()).map([&] { return *replay; });
}

Result<void> check_build(const Replay& replay, uint32_t build) {
    if (replay.build == build) return {};
    return invalid("the replay token '" + replay.text() +
                   "' is from a different build of the program");
}

Result<void> put_replayed(const Replay& replay, uint32_t workload, std::span<const std::byte> live,
                          const sim::PendingLines& pending, sim::Image& image) {
    const auto lines = replay.lines_of(pending);
    if (replay.workload != workload || !lines)
        return invalid("the replay token '" + replay.text() +
                       "' is from a different run: the workload started from different file "
                       "contents (restore them to their state before that run), or its stores up "
                       "to that crash point have different offsets or call sites");
    image.begin(live, pending);
    Reducer(pending, image, {}, 0).put(replay.all_survives, *lines);
    if (sum_of(image.view()) != replay.sum)
        return invalid("the workload produces a different image than the replay token '" +
                       replay.text() +
                       "': it now stores different values, such as timestamps or random numbers");
    return {};
}

}  // namespace cinnabar::explain
