// The questions that a transaction answers without changing: which node may send which message, and
// what the node and the state machine need to know of it.
#include <variant>
#include <vector>

#include "commit/transaction.hpp"

namespace cinnabar::commit {

// Until a coordinator is named here, any node that takes part may be the coordinator.
bool Transaction::may_say(const NodeLife& from, bool is_insider, const Message& message,
                          const Options& node) const {
    const bool is_register = from.node == node.decision_register;
    if (std::holds_alternative<Decide>(message)) return is_register;
    if (is_decided() && !is_resolved()) return true;  // No message can change the outcome.
    const bool is_decider =
        is_register || from.node == coordinator().node || (!coordinator() && is_insider);
    const bool is_owner = from == owner() || parts_.roles.is_former_owner(from);
    if (std::holds_alternative<Prepare>(message)) return is_decider;
    if (std::holds_alternative<HandedOver>(message)) return is_decider || is_owner;
    if (std::holds_alternative<Voted>(message))
        return is_owner || parts_.calls.reports().find(from.node) != nullptr ||
               parts_.coordinator.has_asked(from.node);
    if (const auto* request = std::get_if<Commit>(&message))
        return is_owner || node.who_knows(request->coordinator);
    if (const auto* ended = std::get_if<Ended>(&message))
        return is_decider || (ended->outcome == Outcome::aborted
                                  ? is_owner || parts_.calls.is_caller(from)
                                  : parts_.cut_off && parts_.calls.is_caller(from));
    if (const auto* unanswered = std::get_if<Unanswered>(&message))
        return unanswered->answer == Answer::dropped
                   ? parts_.calls.is_caller(from) || from.node == owner().node
                   : is_decider;
    return true;  // Any node may inquire, or acknowledge for itself.
}

std::vector<Report> Transaction::known() const {
    std::vector<Report> known;
    if (parts_.calls.incarnation())
        parts_.participant.sign(known.emplace_back(parts_.calls.counts()));
    for (const Report& report : parts_.calls.reports())
        if (report.node != parts_.calls.incarnation()) known.push_back(report);
    return known;
}

std::vector<NodeId> Transaction::asked() const {
    std::vector<NodeId> nodes = parts_.coordinator.awaited_votes();
    std::erase(nodes, parts_.calls.incarnation().node);
    return nodes;
}

std::vector<NodeId> Transaction::awaited(NodeId decision_register) const {
    std::vector<NodeId> nodes;
    for (const Debt& ack : owed()) nodes.push_back(ack.node.node);
    const bool inquires = is_resolved() || (!is_decided() && parts_.is_in_doubt());
    if (!inquires || resolution_.termination().needs_operator()) return nodes;
    if (!parts_.coordinator.awaits_register() &&
        !resolution_.termination().coordinator_cannot_know())
        nodes.push_back(coordinator().node);
    const bool asks_register = parts_.coordinator.awaits_register() ||
                               (is_prepared() && !resolution_.termination().register_cannot_know());
    if (decision_register.value != 0 && asks_register) nodes.push_back(decision_register);
    return nodes;
}

bool Transaction::may_come_again(const Options& node) const {
    return tid_.birth != node.self || parts_.calls.has_callers() ||
           !parts_.roles.former_owners().empty() || node.has_register();
}

bool Transaction::is_namesake(const NodeLife& named, const Options& node) const {
    return parts_.calls.incarnation() == node.self &&
           (coordinator() ? coordinator() : node.self) != named;
}

}  // namespace cinnabar::commit
