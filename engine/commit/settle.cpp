#include "commit/settle.hpp"
#include "base/small_vector.hpp"
#include "commit/mutant.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::commit {

namespace {

const CallSet* calls_of(const Edges& edges, const NodeLife& node) {
    const auto found = std::ranges::find(edges, node, &Edge::node);
    return found == edges.end() ? nullptr : &found->calls;
}

void add_once(Settlement::Nodes& nodes, const NodeLife& node) {
    if (std::ranges::find(nodes, node) == nodes.end()) nodes.push_back(node);
}

// The calls from one node to another, as both have counted them. Whoever counts fewer is asked.
void compare(const Report& caller, const Report& callee, Settlement::Nodes& ask) {
    static const CallSet none;
    if (mutant(Mutant::calls_not_compared)) return;
    const CallSet* made = calls_of(caller.made, callee.node);
    const CallSet* heard = calls_of(callee.heard, caller.node);
    if (made == nullptr) made = &none;
    if (heard == nullptr) heard = &none;
    if (!heard->includes(*made)) add_once(ask, callee.node);
    if (!made->includes(*heard)) add_once(ask, caller.node);
}

}  // namespace

bool Reports::merge(Report report) {
    const auto at = std::ranges::lower_bound(reports_, report.node.node, {},
                                             [](const Report& r) { return r.node.node; });
    if (at == reports_.end() || at->node.node != report.node.node) {
        reports_.insert(at, std::move(report));
        return true;
    }
    const auto age = [](const Report& r) { return std::pair(r.node.incarnation, r.serial); };
    if (age(report) == age(*at)) return false;
    const bool is_later = age(report) > age(*at);
    if (is_later) std::swap(report, *at);
    // Who has undone its part may be called anew when it has forgotten that.
    if (report.vote == Vote::abort && at->node == report.node)
        at->vote = Vote::abort, at->cause = report.cause;
    // What was released stays covered; what came afterwards has begun anew there.
    if ((report.released || report.anew) && at->node == report.node) {
        at->anew = true;
        for (const Edge& edge : report.heard) {
            const auto same = std::ranges::find(at->heard, edge.node, &Edge::node);
            if (same == at->heard.end())
                at->heard.push_back(edge);
            else
                same->calls.merge(edge.calls);
        }
    }
    return is_later;
}

ReportList Reports::take() {
    ReportList all(std::move_iterator(reports_.begin()), std::move_iterator(reports_.end()));
    reports_.clear();
    return all;
}

const Report* Reports::find(NodeId node) const {
    const auto at =
        std::ranges::lower_bound(reports_, node, {}, [](const Report& r) { return r.node.node; });
    return at == reports_.end() || at->node.node != node ? nullptr : &*at;
}

Settlement settle(const NodeLife& owner, const Reports& reports,
                  std::span<const NodeLife> former_owners) {
    Settlement result;
    Settlement::Nodes reached;
    reached.push_back(owner);
    const auto reach = [&](const NodeLife& node) {
        const auto found = std::ranges::find(reached, node.node, &NodeLife::node);
        if (found == reached.end())
            reached.push_back(node);
        else if (*found != node && !mutant(Mutant::restart_not_noticed))
            result.abort = {Reason::restarted, node.node};
    };
    for (const NodeLife& former : former_owners) reach(former);
    for (size_t at = 0; at < reached.size() && !result.abort; ++at) {
        const NodeLife node = reached.at(at);
        const Report* report = reports.find(node.node);
        if (report == nullptr || report->vote == Vote::none) add_once(result.ask, node);
        if (report == nullptr) continue;
        if (report->vote == Vote::abort) result.abort = report->cause;
        if (report->node != node && !mutant(Mutant::restart_not_noticed))
            result.abort = {Reason::restarted, node.node};
        for (const Edge& edge : report->made) reach(edge.node);
        for (const Edge& edge : report->heard) reach(edge.node);
    }
    // Who has not voted counts anew: one of its calls may be under way.
    if (result.abort || !result.ask.empty()) return result;
    for (const NodeLife& node : reached) {
        const Report& report = *reports.find(node.node);
        for (const Edge& edge : report.made)
            compare(report, *reports.find(edge.node.node), result.ask);
        for (const Edge& edge : report.heard)
            compare(*reports.find(edge.node.node), report, result.ask);
    }
    return result;
}

}  // namespace cinnabar::commit
