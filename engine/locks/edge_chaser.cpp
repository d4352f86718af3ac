#include "locks/edge_chaser.hpp"

#include <algorithm>
#include <set>

#include "base/check.hpp"

namespace cinnabar {

namespace {

using ProbeKind = LockProbe::Kind;

constexpr size_t kRememberedVisits = 4096;
// A shorter idle time is not worth a message.
constexpr std::chrono::milliseconds kReportedIdleTime{5};

// An unknown age counts as the youngest.
size_t victim_of(const LockProbe& cycle) {
    const auto youngest = std::ranges::max_element(cycle.path, {}, [](const LockProbe::Step& step) {
        return std::tuple(step.request != 0, !step.age.began, step.age.began, step.age.tid);
    });
    return static_cast<size_t>(youngest - cycle.path.begin());
}

// Here an unknown age counts as the oldest.
const TransactionAge& oldest_of(const LockProbe& probe) {
    return std::ranges::min_element(
               probe.path, {},
               [](const LockProbe::Step& step) { return std::tie(step.age.began, step.age.tid); })
        ->age;
}

std::string describe_from_victim(const LockProbe& cycle) {
    const auto step_at = [&](size_t offset) -> const LockProbe::Step& {
        return cycle.path[(cycle.position + offset) % cycle.path.size()];
    };
    std::string text = "it is the youngest in a deadlock: it";
    for (size_t offset = 0; offset < cycle.path.size(); ++offset) {
        if (step_at(offset).request == 0) continue;
        text += (offset == 0 ? " waits at node " : ", which waits at node ") +
                text_of(step_at(offset).node) +
                (offset == 0 ? " for the older transaction " : " for ") +
                text_of(step_at(offset + 1).age.tid);
    }
    return text;
}

}  // namespace

void EdgeChaser::search(uint64_t number, const TransactionAge& holder) {
    LockProbe probe{.search = number, .path = {{self_, holder}}, .asks_for_idle = true};
    visit(probe, site_.neighbours_of(holder.tid));
}

// A callee may not have received its call yet, or may have finished its part. A caller forgets an
// open transaction only by a restart, a hand-over or a read-only vote.
void EdgeChaser::receive(NodeId from, LockProbe probe) {
    CNB_CHECK(probe.position < probe.path.size(), {"position", probe.position});
    if (probe.path[probe.position].node != self_) return;
    const bool is_for_caller = probe.kind == ProbeKind::search_caller;
    if (!is_for_caller && probe.kind != ProbeKind::search_callee) return carry(probe);
    const CallNeighbours neighbours = site_.neighbours_of(probe.path.back().age.tid);
    if (std::ranges::count(is_for_caller ? neighbours.callees : neighbours.callers, from) != 0)
        visit(probe, neighbours);
    else if (is_for_caller && neighbours.state != CallNeighbours::State::ended)
        turn_back(std::move(probe), ProbeKind::lost);
}

// --- The search ---------------------------------------------------------------------------------

void EdgeChaser::visit(LockProbe& probe, const CallNeighbours& neighbours) {
    using State = CallNeighbours::State;
    if (neighbours.state == State::unknown || neighbours.state == State::ended) return;
    if (!note_first_visit(probe)) return;
    if (probe.path.size() > 1) site_.on_awaited(probe.path.back().age.tid);
    if (probe.path.size() >= LockProbe::kStepsMax) return turn_back(probe, ProbeKind::lost);
    bool is_followed = neighbours.state == State::active;
    for (const NodeId caller : neighbours.callers)
        is_followed &= forward(probe, caller, ProbeKind::search_caller);
    for (const NodeId callee : neighbours.callees)
        is_followed &= forward(probe, callee, ProbeKind::search_callee);
    if (!is_followed) turn_back(probe, ProbeKind::lost);
    if (probe.asks_for_idle) report_if_idle(probe);
    follow_requests(probe);
}

void EdgeChaser::report_if_idle(const LockProbe& probe) {
    const std::chrono::milliseconds idle_for = site_.idle_time_of(probe.path.back().age.tid);
    if (idle_for < kReportedIdleTime) return;
    LockProbe report = probe;
    report.idle_for = idle_for;
    turn_back(std::move(report), ProbeKind::idle);
}

void EdgeChaser::follow_requests(LockProbe& probe) {
    std::set<Tid> followed;
    for (const Request& request : site_.requests_of(probe.path.back().age.tid)) {
        CNB_CHECK(request.number != 0 && request.age.tid == probe.path.back().age.tid);
        probe.path.back() = {self_, request.age, request.number};
        for (const TransactionAge& holder : request.holders) {
            CNB_CHECK(holder.tid != request.age.tid, {"transaction", holder.tid.sequence});
            if (!followed.insert(holder.tid).second) continue;
            const auto is_holder = [&](const auto& step) { return step.age.tid == holder.tid; };
            if (is_holder(probe.path.front())) turn_back(probe, ProbeKind::confirm);
            if (std::ranges::any_of(probe.path, is_holder)) continue;
            probe.path.push_back({self_, holder});
            visit(probe, site_.neighbours_of(holder.tid));
            probe.path.pop_back();
        }
    }
}

bool EdgeChaser::forward(LockProbe& probe, NodeId to, ProbeKind kind) {
    const TransactionAge age = probe.path.back().age;
    if (std::ranges::any_of(probe.path, [&](const LockProbe::Step& step) {
            return step.node == to && step.age.tid == age.tid;
        }))
        return true;
    probe.kind = kind;
    probe.position = probe.path.size();
    probe.path.push_back({to, age});
    const bool is_sent = site_.send(to, probe);
    probe.path.pop_back();
    return is_sent;
}

bool EdgeChaser::has_visited(const Visit& visit) const {
    return visits_.contains(visit) || older_visits_.contains(visit);
}

// A search ends even if its visits are forgotten, because no path has a step twice.
bool EdgeChaser::note_first_visit(const LockProbe& probe) {
    const Visit visit{probe.search, probe.path.back().age.tid};
    if (has_visited(visit)) return false;
    if (visits_.size() == kRememberedVisits) older_visits_ = std::exchange(visits_, {});
    visits_.insert(visit);
    return true;
}

// --- Along a known path -------------------------------------------------------------------------

void EdgeChaser::turn_back(LockProbe probe, ProbeKind kind) {
    probe.kind = kind;
    probe.position = probe.path.size() - 1;
    carry(probe);
}

void EdgeChaser::carry(LockProbe& probe) {
    while (probe.path[probe.position].node == self_)
        if (!take_step(probe)) return;
    site_.send(probe.path[probe.position].node, probe);
}

// Returns false if the probe ends here.
bool EdgeChaser::take_step(LockProbe& probe) {
    const LockProbe::Step& step = probe.path[probe.position];
    if (probe.kind == ProbeKind::abort) {
        if (!still_waits(probe)) return false;
        if (probe.position != victim_of(probe)) return ++probe.position < probe.path.size();
        if (step.request != 0) site_.abort(step.age.tid, step.request, describe_from_victim(probe));
        return false;
    }
    if (probe.kind == ProbeKind::confirm && !still_waits(probe)) probe.kind = ProbeKind::stale;
    if (probe.position > 0) {
        --probe.position;
        return true;
    }
    on_return(probe);
    return std::exchange(probe.kind, ProbeKind::abort) == ProbeKind::confirm;
}

void EdgeChaser::on_return(const LockProbe& probe) {
    const LockProbe::Step &first = probe.path.front(), &last = probe.path.back();
    if (probe.kind != ProbeKind::lost && probe.kind != ProbeKind::idle)
        return site_.search_again(first.age);
    if (!has_visited({probe.search, first.age.tid})) return;
    const SearchReport report{first.age.tid, last.age.tid, last.node, oldest_of(probe)};
    probe.kind == ProbeKind::lost ? site_.on_lost(report) : site_.on_idle(report, probe.idle_for);
}

bool EdgeChaser::still_waits(const LockProbe& probe) {
    const LockProbe::Step& step = probe.path[probe.position];
    if (step.request == 0) return true;
    const Tid& next = probe.path[(probe.position + 1) % probe.path.size()].age.tid;
    return std::ranges::any_of(site_.requests_of(step.age.tid), [&](const Request& request) {
        return request.number == step.request &&
               std::ranges::count(request.holders, next, &TransactionAge::tid) != 0;
    });
}

}  // namespace cinnabar
