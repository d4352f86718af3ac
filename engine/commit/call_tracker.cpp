#include "commit/call_tracker.hpp"

#include <algorithm>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

CallTracker::CallTracker(const Report& logged) : incarnation_(logged.node), callers_(logged.heard) {
    for (const Edge& edge : logged.made) callees_.push_back({edge.node, edge.calls});
}

std::optional<uint32_t> CallTracker::begin_call(const NodeLife& callee) {
    auto found = std::ranges::find(callees_, callee.node, &Callee::id);
    if (found == callees_.end()) found = callees_.insert(found, {callee});
    if (found->node != callee && !found->calls.empty()) return {};
    found->node = callee;
    found->calls.insert(++found->last_number);
    ++found->open_calls;
    ++open_calls_;
    CNB_CHECK(found->open_calls <= open_calls_, {"node", callee.node.value});
    return found->last_number;
}

bool CallTracker::end_call(const NodeLife& callee, uint32_t number, const ReplyTag* reply) {
    const auto found = std::ranges::find(callees_, callee, &Callee::node);
    if (found == callees_.end() || found->open_calls == 0) return false;
    CNB_CHECK(found->open_calls <= open_calls_, {"node", callee.node.value});
    --found->open_calls;
    --open_calls_;
    if (reply != nullptr) {
        if (reply->settled) found->calls.erase(number);
        found->needs_relay = reply->needs_relay;
        merge_reports(reply->reports);
    }
    return true;
}

bool CallTracker::receive_call(const NodeLife& caller, uint32_t number) {
    auto found = std::ranges::find(callers_, caller, &Edge::node);
    if (found == callers_.end()) found = callers_.insert(found, {caller, {}});
    return found->calls.insert(number);
}

void CallTracker::merge_reports(std::span<const Report> reports) {
    for (const Report& report : reports) reports_.merge(report);
}

Report CallTracker::counts() const {
    Report report{.node = incarnation_, .heard = callers_};
    for (const Callee& callee : callees_)
        if (!callee.calls.empty()) report.made.push_back({callee.node, callee.calls});
    return report;
}

bool CallTracker::has_called(NodeId node) const {
    return std::ranges::find(callees_, node, &Callee::id) != callees_.end();
}

bool CallTracker::is_caller(const NodeLife& node) const {
    return std::ranges::find(callers_, node, &Edge::node) != callers_.end();
}

bool CallTracker::is_first_caller(const NodeLife& node) const {
    return has_callers() && callers_.front().node == node;
}

bool CallTracker::is_only_call(uint32_t number) const {
    if (callers_.size() != 1) return false;
    const std::span<const CallSet::Run> runs = callers_.front().calls.runs();
    return runs.size() == 1 && runs.front() == CallSet::Run{number, number};
}

bool CallTracker::has_reported_its_calls(const NodeLife& peer) const {
    const Report* report = reports_.find(peer.node);
    if (report == nullptr || report->node != peer || report->vote == Vote::none) return false;
    const auto received = std::ranges::find(callers_, peer, &Edge::node);
    if (received == callers_.end()) return true;
    const auto made = std::ranges::find(report->made, incarnation_, &Edge::node);
    return made != report->made.end() && made->calls.includes(received->calls);
}

bool CallTracker::has_released(NodeId node) const {
    const Report* report = reports_.find(node);
    if (report == nullptr || !report->released) return false;
    const auto callee = std::ranges::find(callees_, node, &Callee::id);
    if (callee == callees_.end() || callee->calls.empty() || report->vote == Vote::abort)
        return true;
    const auto received = std::ranges::find(report->heard, incarnation_, &Edge::node);
    return received != report->heard.end() && received->calls.includes(callee->calls);
}

bool CallTracker::is_from_leaf(const Report& report) const {
    const auto callee = std::ranges::find(callees_, report.node, &Callee::node);
    if (callee == callees_.end()) return false;
    return mutant(Mutant::short_calls_not_compared) ||
           (report.made.empty() && report.heard.size() == 1 &&
            report.heard.front().node == incarnation_ &&
            report.heard.front().calls == callee->calls);
}

bool CallTracker::has_only_leaves() const {
    auto other_reports = reports_.end() - reports_.begin();
    for (const Callee& callee : callees_) {
        if (callee.calls.empty()) continue;
        const Report* const report = reports_.find(callee.id());
        if (report == nullptr || report->vote == Vote::abort || report->vote == Vote::read_only ||
            !is_from_leaf(*report))
            return false;
        --other_reports;
    }
    return other_reports == 0 && open_calls_ == 0 && callers_.empty();
}

// Only a recoverable vote survives the loss of the voter. The exception is a former owner, which is
// expected to exit: its read-only vote holds if it covers all calls to it.
bool CallTracker::has_calls_at_risk(const NodeLife& peer, bool is_former_owner) const {
    const auto callee = std::ranges::find(callees_, peer, &Callee::node);
    if (callee == callees_.end() || callee->calls.empty()) return false;
    const Report* report = reports_.find(peer.node);
    if (report == nullptr) return true;
    if (is_former_owner && report->vote == Vote::read_only) {
        const auto received = std::ranges::find(report->heard, incarnation_, &Edge::node);
        return received == report->heard.end() || !received->calls.includes(callee->calls);
    }
    return report->vote != Vote::recoverable;
}

}  // namespace cinnabar::commit
