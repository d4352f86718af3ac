// The manager's commands for operators: draining, heuristic decisions, and giving up on nodes and
// participants that will not return.
#include <utility>

#include "base/memory_shortage.hpp"
#include "node/errors.hpp"
#include "node/log/state_stream.hpp"
#include "node/operator/operations.hpp"
#include "node/remote/doubt.hpp"

namespace cinnabar::node {

namespace {

constexpr std::chrono::milliseconds kDrainInterval{5};

}  // namespace

Result<void> Operations::try_drain() {
    to_.admission.start_draining();
    to_.transport.drains();
    {
        std::lock_guard lock(to_.mutex);
        driver_.promotion().promote_all();
        size_t left = 0;
        for (const auto& [tid, transaction] : to_.table.machine().transactions())
            left += !transaction.is_mismatch();
        for (const Tid& tid : peers_.standing_transactions())
            left -= to_.table.find(tid) != nullptr;
        if (left != 0)
            return fail(Errc::timed_out, "node " + text_of(to_.self().node) +
                                             " is draining and still has transactions: " +
                                             std::to_string(left) + "; list them to see why");
    }
    to_.acks.flush();
    to_.transport.has_drained();
    return {};
}

Result<void> Operations::drain(std::chrono::milliseconds time, const detail::Waits& waits) {
    const auto wait = std::make_shared<detail::SteppedWait>();
    drain_until(wait, waits.deadline_after(time));
    return wait->sleep();
}

Result<PendingWait> Operations::drain(std::chrono::milliseconds time, detail::Waits& waits,
                                      detail::SteppedWait::Done done) {
    const auto wait = std::make_shared<detail::SteppedWait>();
    return detail::check_completion(done).and_then([&] { return waits.enter(); }).map([&] {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        to_.admission.start_draining();
        to_.executor.run_soon(
            [this, wait, end = waits.deadline_after(time)] { drain_until(wait, end); });
        return wait->subscribe(waits, std::move(done));
    });
}

// It may block, because the acknowledgements may need a force.
void Operations::drain_until(const std::shared_ptr<detail::SteppedWait>& wait, Time end) {
    if (wait->is_claimed()) return;
    Result<void> drained = try_drain();
    const Time now = to_.executor.now();
    if (drained || now >= end) return wait->end(std::move(drained));
    to_.executor.run_at(now + kDrainInterval, [this, wait, end] { drain_until(wait, end); });
}

// Applies an operator's decision about one transaction and makes it durable. The decision is
// rejected while the transaction can expect an answer from another node.
Result<void> Operations::decide(const Tid& tid, const commit::Event& decision,
                                const std::string& reason) {
    Actions actions;
    {
        std::lock_guard lock(to_.mutex);
        driver_.promotion().promote(tid);
        const commit::Transaction* transaction = to_.table.find(tid);
        // At the coordinator, or before the vote, the decision is the real outcome.
        const bool is_heuristic = std::holds_alternative<commit::Resolve>(decision) &&
                                  transaction != nullptr && transaction->is_prepared() &&
                                  transaction->coordinator() != to_.self();
        if (transaction != nullptr)
            for (const NodeId node : transaction->awaited(to_.table.options().decision_register))
                if (expects_answer(peers_, to_.table.branch(tid), *transaction, node))
                    return fail(Errc::undecided, "transaction " + text_of(tid) +
                                                     " waits for node " + text_of(node) +
                                                     ", which is reachable: wait for its answer");
        // A standing transaction ends only with its session.
        const auto refusal = transaction != nullptr && to_.table.branch(tid).is_standing
                                 ? commit::Refusal::ending
                                 : driver_.step(decision, actions).refusal;
        if (refusal == commit::Refusal::ending)
            return fail(Errc::ended,
                        "transaction " + text_of(tid) +
                            " is not waiting for such a decision here: nothing was changed");
        if (refusal) return fail(error_of(tid, *refusal, to_.table));
        if (is_heuristic) to_.outcomes.of(tid).remember_heuristic(tid);
        if (!reason.empty()) {
            to_.log.append_reason(tid, reason);
            actions.release_log |= to_.log.is_release_due(tid);
            if (Branch* branch = to_.table.find_branch(tid)) branch->operator_reason = reason;
        }
    }
    driver_.run(std::move(actions));
    return to_.log.make_durable();
}

Result<void> Operations::resolve(const Tid& tid, Outcome outcome, const std::string& reason) {
    if (outcome == Outcome::undecided || reason.size() > kNameBytesMax)
        return fail(Errc::invalid_argument,
                    "the decision must be commit or abort, with a reason of at most 1024 bytes");
    if (auto done = decide(tid, commit::Resolve{tid, outcome}, reason); !done) return done;
    bool has_inherited_resources = false;
    {
        std::lock_guard lock(to_.mutex);
        const commit::Transaction* transaction = to_.table.find(tid);
        if (transaction != nullptr && transaction->is_resolved())
            has_inherited_resources =
                std::exchange(to_.table.branch(tid).has_inherited_resources, false);
    }
    // The participants have finished, although the protocol keeps asking for the real outcome.
    if (has_inherited_resources) to_.participants.notify(to_.participants.reclaim_inherited(tid));
    to_.reporter.notice("an operator has " + std::string(name_of(outcome)) + " transaction " +
                        text_of(tid) + ": " + reason);
    return {};
}

Result<void> Operations::forget(const Tid& tid) {
    if (auto done = decide(tid, commit::Forget{tid}, {}); !done) return done;
    to_.reporter.notice("an operator has forgotten transaction " + text_of(tid));
    return {};
}

Result<void> Operations::write_off(NodeId node) {
    if (node == to_.self().node)
        return fail(Errc::invalid_argument,
                    "node " + text_of(node) + " is this node; it cannot forget itself");
    Actions actions;
    bool is_full = false;
    size_t in_doubt = 0;
    {
        std::lock_guard lock(to_.mutex);
        if (peers_.is_connected(node))
            return fail(Errc::invalid_argument,
                        "node " + text_of(node) + " is reachable and will acknowledge by itself");
        is_full = driver_.step(commit::WriteOff{node}, actions).refusal.has_value();
        for (const auto& [tid, transaction] : to_.table.machine().transactions())
            in_doubt += transaction.coordinator().node == node &&
                        transaction.outcome() == Outcome::undecided;
    }
    driver_.run(std::move(actions));
    if (is_full)
        return fail(Errc::full, "the log has no space for the records that forget node " +
                                    text_of(node) + ": free some space and try again");
    to_.transport.give_up(node);
    to_.reporter.notice("an operator has forgotten dead node " + text_of(node));
    // Another pool under that id would report these transactions as aborted.
    if (in_doubt == 0)
        known_pools_.forget(node);
    else
        to_.reporter.notice("another pool is still refused as node " + text_of(node) +
                            ", which coordinates transactions that are in doubt here: " +
                            std::to_string(in_doubt) + "; resolve them, and forget the node again");
    return to_.log.make_durable();
}

Result<void> Operations::remove_service(const std::string& name) {
    const auto id = to_.log.has_pool() ? to_.log.pool().find_participant(name) : std::nullopt;
    if (!id)
        return fail(Errc::not_found, "no service named '" + name + "' has records in this pool");
    if (to_.participants.find(*id) != nullptr)
        return fail(Errc::invalid_argument,
                    "service '" + name + "' is part of this node: open the node without it first");
    {
        std::lock_guard lock(to_.mutex);
        for (const auto& [tid, transaction] : to_.table.machine().transactions())
            if (transaction.outcome() == Outcome::undecided &&
                transaction.parts().services.contains(*id))
                return fail(Errc::undecided, "transaction " + text_of(tid) +
                                                 " is in doubt, and service '" + name +
                                                 "' participates in it: resolve it first");
    }
    // Another participant may get this id. The outcomes must be durable first, or a crash would
    // make that participant part of the old transactions.
    if (auto done = to_.log.make_durable(); !done) return done;
    if (auto done = to_.log.pool().log().remove_service(*id); !done) return done;
    if (auto done = StateStream(to_.log.pool().log(), *id).remove(); !done) return done;
    to_.reporter.notice("an operator has removed service '" + name + "'");
    return to_.log.release();
}

}  // namespace cinnabar::node
