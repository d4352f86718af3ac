#include "txn_text.hpp"

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "base/escape.hpp"
#include "base/json.hpp"
#include "cinnabar/tid.hpp"

namespace cinnabar::tool {

namespace {

// Clients choose names of breadcrumbs, and are not to write on an operator's terminal.
std::string word(const Json& object, const char* key) {
    return object.at(key).is_null() ? "-" : inert(object.at(key).get<std::string>());
}

std::string age_of(const Json& object) {
    if (object.at("age_ms").is_null()) return "before restart";
    const double s = object.at("age_ms").get<double>() / 1000;
    if (s < 120) return fmt::format("{:.1f} s", s);
    return s < 7200 ? fmt::format("{:.0f} min", s / 60) : fmt::format("{:.0f} h", s / 3600);
}

std::string title_of(const std::string& node) {
    return node == text_of(kEtcdNode) ? node : "node " + node;
}

bool awaits_etcd(const Json& transaction) {
    return std::ranges::any_of(transaction.at("awaited"), [](const Json& one) {
        return one.at("node") == text_of(kEtcdNode);
    });
}

std::string awaited_lock(const Json& wait, const std::string& tid) {
    std::vector<std::string> holders = wait.at("holders");
    std::ranges::replace(holders, tid, "another of its handlers");
    return fmt::format("a lock on '{}' held by {}",
                       printable(bytes_of_json(wait.at("key").get<std::string>())),
                       inert(fmt::format("{}", fmt::join(holders, " and "))));
}

std::string waited_for(const Json& transaction) {
    std::vector<std::string> all = transaction.at("busy_services");
    // A node of release 0.4.0 or older does not state them.
    for (const Json& wait : transaction.value("lock_waits", Json::array()))
        all.push_back(awaited_lock(wait, word(transaction, "tid")));
    for (const Json& one : transaction.at("awaited"))
        all.push_back(title_of(word(one, "node")) + (one.at("reachable") ? "" : " (unreachable)"));
    if (!all.empty()) return fmt::format("{}", fmt::join(all, ", "));
    if (transaction.at("state") == "mismatch") return "an operator";
    return transaction.at("state") == "active" ? "its owner" : "-";
}

std::string state_of(const Json& transaction) {
    const std::string outcome = word(transaction, "outcome");
    return word(transaction, "state") + (outcome == "undecided" ? "" : ", " + outcome) +
           (transaction.at("orphan") ? ", orphan" : "");
}

void print_columns(const std::vector<std::vector<std::string>>& rows) {
    std::vector<size_t> widths(rows.front().size());
    for (const auto& row : rows)
        for (size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
    for (const auto& row : rows) {
        for (size_t i = 0; i + 1 < row.size(); ++i)
            put(fmt::format("{:{}}  ", inert(row[i]), widths[i]));
        put_line(row.back());
    }
}

// Calls may meet again, or come back: each node is drawn out once.
class Tree {
  public:
    Tree(const Json& transaction, const std::string& here) {
        for (const char* role : {"owner", "coordinator"})
            if (!transaction.at(role).is_null())
                nodes_[word(transaction, role)].facts.emplace_back(role);
        nodes_[here].facts.emplace_back("this node");
        for (const Json& member : transaction.at("members")) {
            const std::string name = word(member, "node"), vote = word(member, "vote");
            nodes_[name].facts.push_back(vote == "none" ? "has not voted" : "voted " + vote);
            for (const std::string caller : member.at("callers")) link(caller, name);
            for (const std::string callee : member.at("callees")) link(name, callee);
        }
        for (const Json& one : transaction.at("awaited"))
            nodes_[word(one, "node")].facts.emplace_back(
                one.at("reachable") ? "awaited" : "awaited, unreachable");
    }

    void print(const std::string& owner) {
        draw(owner, "", "");
        for (const bool also_called :
             {false, true})  // of whom it is not known here who called them
            for (const auto& [name, node] : nodes_)
                if (!node.is_drawn && (also_called || !node.is_called)) draw(name, "", "");
    }

  private:
    struct Member {
        std::vector<std::string> facts;
        std::set<std::string> callees;
        bool is_called = false, is_drawn = false;
    };

    void link(const std::string& caller, const std::string& callee) {
        nodes_[caller].callees.insert(callee);
        nodes_[callee].is_called = true;
    }
    void draw(const std::string& name, const std::string& lead, const std::string& below) {
        Member& node = nodes_[name];
        if (std::exchange(node.is_drawn, true))
            return put_line(lead + "node " + name + ", as above");
        put_line(fmt::format("{}{}{}{}", lead, title_of(name), node.facts.empty() ? "" : ": ",
                             fmt::join(node.facts, ", ")));
        for (const std::string& callee : node.callees) {
            const bool is_last = callee == *node.callees.rbegin();
            draw(callee, below + (is_last ? "`- " : "|- "), below + (is_last ? "   " : "|  "));
        }
    }

    std::map<std::string, Member> nodes_;
};

std::string explanation_of_end(const Json& transaction) {
    if (transaction.at("outcome") == "undecided")
        return "The transaction has ended but still holds resources (breadcrumbs). They are "
               "reclaimed when the node is opened with all its services and reclaimers.";
    const std::string has = "The transaction has " + word(transaction, "outcome") +
                            " and is waiting for " + waited_for(transaction);
    if (std::ranges::all_of(transaction.at("awaited"),
                            [](const Json& one) -> bool { return one.at("reachable"); }))
        return has + ". No action is needed.";
    return has +
           " to acknowledge the outcome. Waiting is safe and holds no locks here. Use 'forget' "
           "only if the unreachable node will never return.";
}

}  // namespace

void print_list(const Json& transactions) {
    std::vector<std::vector<std::string>> rows = {
        {"tid", "state", "age", "coordinator", "resources held", "waits for"}};
    for (const Json& one : transactions)
        rows.push_back({word(one, "tid"), state_of(one), age_of(one), word(one, "coordinator"),
                        std::to_string(one.at("breadcrumbs").size()), waited_for(one)});
    rows.size() > 1 ? print_columns(rows) : say("no matching transactions");
}

void print_breadcrumbs(const Json& transactions) {
    std::vector<std::vector<std::string>> rows = {{"client", "tid", "age", "kind", "resource"}};
    for (const Json& one : transactions)
        for (const Json& held : one.at("breadcrumbs"))
            rows.push_back({word(one, "client"), word(one, "tid"), age_of(held), word(held, "kind"),
                            word(held, "what")});
    rows.size() > 1 ? print_columns(rows) : say("no breadcrumbs");
}

void print_counters(const Json& counters) {
    std::vector<std::vector<std::string>> rows = {{"counter", "count"}};
    const Json flat = counters.flatten();
    for (const auto& [path, count] : flat.items()) rows.push_back({path.substr(1), count.dump()});
    print_columns(rows);
}

void print_tree(const Json& transaction, const std::string& here) {
    put_line(fmt::format("{}: {}; age: {}; waits for: {}", word(transaction, "tid"),
                         state_of(transaction), age_of(transaction), waited_for(transaction)));
    if (!word(transaction, "cause").empty()) put_line("cause: " + word(transaction, "cause"));
    if (const std::string reason = word(transaction, "operator_reason"); !reason.empty())
        put_line("operator's reason: " + reason);
    Tree(transaction, here).print(word(transaction, "owner"));
    for (const Json& held : transaction.at("breadcrumbs"))
        put_line(fmt::format("holds {} {}; age: {}", word(held, "kind"), word(held, "what"),
                             age_of(held)));
}

std::string explanation_of(const Json& transaction, bool is_running) {
    const std::string state = word(transaction, "state");
    const std::string coordinator = "node " + word(transaction, "coordinator");
    if (state == "ended") return explanation_of_end(transaction);
    if (state == "standing")
        return "This transaction holds the resources (breadcrumbs) of client " +
               word(transaction, "client") +
               " and ends when that client disconnects. No action is needed.";
    if (state == "heuristic")
        return "An operator has " + word(transaction, "outcome") +
               " the transaction here (a heuristic decision), and " + coordinator +
               " has not yet confirmed the outcome. Use 'forget' only if that node will never "
               "return.";
    if (state == "mismatch")
        return "An operator has " + word(transaction, "outcome") + " the transaction here, but " +
               coordinator +
               " decided the opposite. This node's data disagrees with the other participants. "
               "Repair it by hand, then 'forget' the transaction at this node.";
    if (state == "prepared" && awaits_etcd(transaction))
        return "This node is prepared. It will learn the outcome from the coordinator, " +
               coordinator + ", or from etcd. No action is needed.";
    if (state == "in_doubt" && awaits_etcd(transaction))
        return "This node is prepared, and only etcd knows the outcome. It is safe to bring etcd "
               "back; the node's alarm says what is wrong. Use 'resolve' only if etcd's data is "
               "lost for good, because other nodes will believe etcd if it returns. Then query all "
               "nodes with 'outcome' before you stop any, and commit if one has committed.";
    if (state == "prepared")
        return "This node is prepared. The coordinator, " + coordinator +
               ", is reachable and will send the outcome. Wait, or inspect the transaction there.";
    if (state != "in_doubt")
        return "This node is not prepared and is waiting for " + waited_for(transaction) +
               ". No action is needed: the transaction ends by itself, unless this node's log has "
               "failed and it needs a restart. To end it sooner, 'resolve' it with 'abort': at its "
               "coordinator that frees all nodes, and elsewhere only that node.";
    if (transaction.value("restored", false))
        return "This node was restored from a copy in which it is prepared. The coordinator, " +
               coordinator +
               ", sends the outcome by itself if it is reachable and still knows it. It forgets a "
               "commit that the original pool has acknowledged, so 'unknown' there does not mean "
               "aborted. In that case, look in the other nodes' data or ask the owner whether the "
               "transaction took effect, and 'resolve' it the same way.";
    if (transaction.at("awaited").empty())
        return "This node is prepared, but the coordinator, " + coordinator +
               ", can no longer know the outcome. Query the other nodes with 'outcome', then "
               "'resolve' the transaction the same way at all of them.";
    if (transaction.at("awaited").front().at("reachable"))
        return "This node is prepared. The coordinator, " + coordinator +
               ", is connected, but its outcome is overdue: its log may have failed, or it may "
               "hang. It is safe to restart that node, or to stop it, run 'outcome' on its pool "
               "and 'resolve' the transaction accordingly, unless it decides in etcd or either "
               "pool is a restored copy. A guess may commit here what has aborted elsewhere, or "
               "the reverse.";
    return "This node is prepared, and only the coordinator, " + coordinator +
           ", knows the outcome. It is safe to " +
           (is_running ? "bring that node back" : "run both nodes") +
           " (if one has moved, add its new address to the peers of the other)" +
           ", or to run 'outcome' on the coordinator's pool and 'resolve' the transaction "
           "accordingly, unless the coordinator decides in etcd or either pool is a restored copy. "
           "A guess may commit here what has "
           "aborted elsewhere, or the reverse.";
}

}  // namespace cinnabar::tool
