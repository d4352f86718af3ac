// What an operator may decide where nobody else can: how a transaction ends, and for whom nobody
// waits any more.
#include <algorithm>

#include "node/manager.hpp"
#include "node/records.hpp"

namespace cinnabar::node {

namespace {

Error still_here(const std::string& who, NodeId node) {
    return {
        Errc::undecided,
        who + " waits for node " + text_of(node) + ", which can be reached: it will say so itself",
        {},
        {}};
}

}  // namespace

// One that ends a transaction, or its last traces.
Result<void> Manager::decide(const Tid& tid, const commit::Event& decision,
                             const std::string& reason) {
    Duties duties;
    {
        std::lock_guard lock(mutex_);
        if (const commit::Transaction* transaction = find(tid))
            for (const NodeId node : transaction->awaited(decision_register_))
                if (can_reach(node)) return fail(still_here("transaction " + text_of(tid), node));
        const auto refusal = step(decision, duties).refusal;
        if (refusal == commit::Refusal::ending)
            return fail(Errc::ended, "transaction " + text_of(tid) +
                                         " waits for no such decision here: nothing was changed");
        if (refusal) return fail(refusal_of(tid, *refusal));
        if (!reason.empty() && stream_)
            (void)append_own(kReason, encode(GivenReason{tid, reason}), duties);
        if (const auto branch = branches_.find(tid); branch != branches_.end() && !reason.empty())
            branch->second.operator_reason = reason;
    }
    carry_out(std::move(duties));
    return make_durable();
}

// Its services are through with it, though the protocol goes on asking.
void Manager::close_resolved(const Tid& tid) {
    std::unique_lock lock(mutex_);
    const commit::Transaction* transaction = find(tid);
    if (transaction != nullptr && !transaction->is_resolved()) return;  // its word is the outcome
    operated_.add(tid);
    if (transaction == nullptr || !std::exchange(branches_.at(tid).has_inherited, false)) return;
    lock.unlock();
    tell({tid, trail_.delayed().id_, Ending::lost});
}

Result<void> Manager::resolve(const Tid& tid, Outcome outcome, const std::string& reason) {
    if (outcome == Outcome::undecided || reason.size() > kNameBytesMax)
        return fail(Errc::invalid_argument,
                    "a decision is to commit or to abort, with a reason of 1024 bytes at most");
    return decide(tid, commit::Resolve{tid, outcome}, reason).map([&] {
        close_resolved(tid);
        notice("an operator has " + std::string(name_of(outcome)) + " transaction " + text_of(tid) +
               ": " + reason);
    });
}
Result<void> Manager::forget(const Tid& tid) {
    return decide(tid, commit::Forget{tid}, {}).map([&] {
        notice("an operator has forgotten transaction " + text_of(tid));
    });
}

Result<void> Manager::write_off(NodeId node) {
    Duties duties;
    bool full = false;
    {
        std::lock_guard lock(mutex_);
        if (node == life_.node)
            return fail(Errc::invalid_argument,
                        "node " + text_of(node) + " is this one, which is there");
        if (can_reach(node))
            return fail(Errc::invalid_argument,
                        "node " + text_of(node) + " can be reached: it will acknowledge by itself");
        full = step(commit::WriteOff{node}, duties).refusal.has_value();
    }
    carry_out(std::move(duties));
    if (full)
        return fail(Errc::full, "the log has no room for what is written off with node " +
                                    text_of(node) + ": make some, and try again");
    transport_.give_up(node);
    notice("an operator has written off node " + text_of(node));
    return make_durable();
}

Result<void> Manager::remove_service(const std::string& name) {
    const std::vector<ServiceInfo> known = log_ ? log_->services() : std::vector<ServiceInfo>{};
    const auto found = std::ranges::find_if(known, [&](const ServiceInfo& service) {
        return service.stream == kStream && service.name == name && service.service != self_;
    });
    if (found == known.end())
        return fail(Errc::not_found, "no service named '" + name + "' has records in this pool");
    if (service_at(found->service) != nullptr)
        return fail(Errc::invalid_argument,
                    "service '" + name + "' is in this node: open the node without it first");
    {
        std::lock_guard lock(mutex_);
        for (const auto& [tid, transaction] : machine_->transactions())
            if (is_undecided(tid) && transaction.has_service(found->service))
                return fail(Errc::undecided, "transaction " + text_of(tid) +
                                                 " is in doubt, and service '" + name +
                                                 "' has a part in it: decide it first");
    }
    // Another service may get its number, and is not to hear how these transactions have ended.
    if (auto done = make_durable(); !done) return done;
    if (auto done = log_->remove_service(found->service); !done) return done;
    notice("an operator has removed service '" + name + "'");
    return release_own(Due::now);
}

}  // namespace cinnabar::node
