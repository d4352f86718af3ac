#include "ipc/session/orders.hpp"

#include <algorithm>

#include "base/json.hpp"

namespace cinnabar::ipc {

namespace {

std::string json_flag(bool flag) {
    return flag ? "true" : "false";
}
std::string json_node(NodeId node) {
    return node.value == 0 ? "null" : json_string(text_of(node));
}
template <class Enum>
std::string json_name(Enum value) {
    return json_string(std::string(name_of(value)));
}
std::string json_age(const std::optional<std::chrono::steady_clock::time_point>& since) {
    if (!since) return "null";
    return std::to_string((std::chrono::steady_clock::now() - *since) /
                          std::chrono::milliseconds(1));
}

std::string json_lock_wait(const TransactionStatus::LockWait& wait) {
    const auto tid = [](const Tid& holder) { return json_string(text_of(holder)); };
    return JsonObject()
        .add("key", wait.key)
        .raw("exclusive", json_flag(wait.is_exclusive))
        .raw("age_ms", json_age(wait.since))
        .raw("holders", json_array(wait.holders, tid))
        .text();
}

std::string json_transaction(const TransactionStatus& status) {
    const auto member = [](const TransactionStatus::Member& one) {
        return JsonObject()
            .raw("node", json_node(one.node))
            .raw("vote", json_name(one.vote))
            .raw("callers", json_array(one.callers, json_node))
            .raw("callees", json_array(one.callees, json_node))
            .text();
    };
    const auto awaited = [](const TransactionStatus::Awaited& one) {
        return JsonObject()
            .raw("node", json_node(one.node))
            .raw("reachable", json_flag(one.is_reachable))
            .text();
    };
    const auto breadcrumb = [](const Breadcrumb& one) {
        return JsonObject()
            .raw("kind", json_name(one.kind))
            .add("what", one.what)
            .raw("age_ms", json_age(one.since))
            .text();
    };
    return JsonObject()
        .add("tid", text_of(status.tid))
        .raw("state", json_name(status.state))
        .raw("outcome", json_name(status.outcome))
        .add("cause", text_of(status.cause))
        .raw("owner", json_node(status.owner))
        .raw("coordinator", json_node(status.coordinator))
        .raw("client", json_node(status.client))
        .raw("orphan", json_flag(status.is_orphan))
        .raw("age_ms", json_age(status.since))
        .add("operator_reason", status.operator_reason)
        .raw("restored", json_flag(status.is_restored))
        .raw("members", json_array(status.members, member))
        .raw("awaited", json_array(status.awaited, awaited))
        .raw("busy_services", json_array(status.busy_services, json_string))
        .raw("breadcrumbs", json_array(status.breadcrumbs, breadcrumb))
        .raw("lock_waits", json_array(status.lock_waits, json_lock_wait))
        .text();
}

std::string json_counts(const std::map<std::string, uint64_t>& counts) {
    JsonObject object;
    for (const auto& [name, count] : counts) object.add(name.c_str(), count);
    return object.text();
}

std::string json_counters(const NodeCounters& counters) {
    return JsonObject()
        .raw("draining", json_flag(counters.is_draining))
        .add("peers", counters.peers)
        .raw("transactions", json_counts(counters.transactions))
        .raw("oldest_in_doubt_ms", std::to_string(counters.oldest_in_doubt.count()))
        .add("committed", counters.committed)
        .add("aborted", counters.aborted)
        .add("forces", counters.forces)
        .add("alarms", counters.alarms)
        .raw("messages_sent", json_counts(counters.messages_sent))
        .raw("refused", json_counts(counters.refused))
        .raw("breadcrumbs_held", json_counts(counters.breadcrumbs_held))
        .raw("breadcrumbs_reclaimed", json_counts(counters.breadcrumbs_reclaimed))
        .add("lock_requests_waiting", counters.lock_requests_waiting)
        .add("lock_waits", counters.lock_waits.count)
        .raw("deadlocks", json_counts(counters.deadlocks))
        .add("calls_shed", counters.calls_shed)
        .text();
}

Result<void> obey_about_transaction(Node& node, const Order& order, JsonObject& answer) {
    using enum Order::Verb;
    const auto tid = parse_tid(order.subject);
    if (!tid)
        return fail(Errc::invalid_argument, "'" + order.subject +
                                                "' is not a transaction id: the format is "
                                                "NODE.INCARNATION.SEQUENCE, for example 3.1.7");
    if (order.verb == commit) return node.resolve(*tid, Outcome::committed, order.reason);
    if (order.verb == abort) return node.resolve(*tid, Outcome::aborted, order.reason);
    if (order.verb == forget) return node.forget(*tid);
    const auto all = node.transactions();
    const auto found = std::ranges::find(all, *tid, &TransactionStatus::tid);
    if (order.verb == outcome) {
        answer.raw("heuristic",
                   json_flag(found != all.end() && (found->state == TransactionState::heuristic ||
                                                    found->state == TransactionState::mismatch)));
        // Not to know is an answer: a script must tell it from not having been able to ask.
        if (const auto how = node.outcome(*tid))
            answer.raw("outcome", json_name(*how));
        else
            answer.add("outcome", "unknown").add("why", how.error().message);
        return {};
    }
    if (found == all.end())
        return fail(Errc::not_found, "no transaction " + order.subject +
                                         " is in progress at node " + text_of(node.life().node) +
                                         ": query its outcome instead");
    answer.raw("transaction", json_transaction(*found));
    return {};
}

Result<void> obey_into(Node& node, const Order& order, JsonObject& answer) {
    using enum Order::Verb;
    switch (order.verb) {
        case counters: answer.raw("counters", json_counters(node.counters())); return {};
        case list:
            answer.raw("transactions", json_array(node.transactions(), json_transaction));
            return {};
        case show:
        case outcome:
        case commit:
        case abort:
        case forget: return obey_about_transaction(node, order, answer);
        case write_off:
            if (const auto gone = parse_node(order.subject)) return node.write_off(*gone);
            return fail(Errc::invalid_argument, "'" + order.subject + "' is not a node number");
        case remove_service: return node.remove_service(order.subject);
        case drain: return node.drain({});
        case open_socket: break;
    }
    return fail(Errc::unsupported_version,
                "the node does not support this command: it runs an older version than the client");
}

}  // namespace

Result<std::string> obey(Node& node, const Order& order) {
    JsonObject answer;
    answer.raw("node", json_node(node.life().node));
    return obey_into(node, order, answer).map([&] { return answer.text(); });
}

}  // namespace cinnabar::ipc
