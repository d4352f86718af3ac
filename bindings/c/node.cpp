// Nodes and their transactions.
#include "arguments.hpp"
#include "base/memory_shortage.hpp"
#include "cinnabar/retry.hpp"
#include "log.hpp"
#include "node/operator/metric_families.hpp"
#include "participant.hpp"
#include "reports.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kTransaction{"transaction", Threads::one_at_a_time};
using HeldTransaction = Held<Transaction, kTransaction>;

constexpr Kind kAttempt{"attempt"};

// One attempt of cnb_run_transaction_async.
struct HeldAttempt final : Object {
    static constexpr const Kind& kKind = kAttempt;
    using Finish = std::function<void(Result<void>)>;

    explicit HeldAttempt(Finish given) : finish(std::move(given)) {}
    void cut_short() override {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        finish(fail(errc_of(CNB_E_CLOSED), "the node is closed"));
    }

    const Finish finish;
};

void take_node_options(NodeOptions& options, const cnb_node_options& stated) {
    options.restored = stated.restored != 0;
    options.early_return = stated.early_return != 0;
    options.log = open_options_of(stated.log, InCallback::a_node);
    take(options.id.value, stated.id);
    take(options.deadline, stated.deadline_ms);
    if (stated.lock_timeout_ms != 0)
        options.lock_timeout.emplace(std::min<uint64_t>(stated.lock_timeout_ms, INT64_MAX));
    if (stated.on_alarm != nullptr)
        options.on_alarm = [stated](const std::string& what) {
            const InCallback inside(InCallback::a_node);
            stated.on_alarm(stated.context, what.c_str());
        };
    if (stated.on_notice != nullptr && !options.on_notice)
        options.on_notice = [stated](const std::string& what) {
            stated.on_notice(stated.context, what.c_str());
        };
}

std::optional<std::chrono::milliseconds> deadline_from(uint32_t deadline_ms) {
    std::optional<std::chrono::milliseconds> deadline;
    take(deadline, deadline_ms);
    return deadline;
}

std::chrono::milliseconds patience_from(uint32_t patience_ms) {
    std::chrono::milliseconds patience = std::chrono::minutes(1);
    take(patience, patience_ms);
    return patience;
}

}  // namespace

constinit const Kind kParticipant{"participant"};
constinit const Kind HeldNode::kKind{.name = "node", .has_threads = true};

void open_node(const cnb_node_options* given, NodeOptions options, cnb_node*& place,
               const std::function<void(const NodeOptions&, HeldNode&)>& open) {
    const cnb_node_options stated = grown_options_of(given, offsetof(cnb_node_options, on_notice),
                                                     offsetof(cnb_node_options, lock_timeout_ms),
                                                     offsetof(cnb_node_options, early_return));
    take_node_options(options, stated);
    auto held = std::make_unique<HeldNode>();
    try {
        for (cnb_participant* handle :
             list_of(stated.participants, stated.participant_count, "participants")) {
            const auto one = Pin<HeldParticipant>(handle)->value;
            if (one->is_taken.exchange(true))
                refuse(CNB_E_INVALID_ARGUMENT,
                       "participant '" + one->member_name() +
                           "' has already been used by a node: create a new one");
            held->participants.emplace_back(one)->add_to(options);
        }
        open(options, *held);
    } catch (...) {
        for (const auto& one : held->participants) one->is_taken = false;
        throw;
    }
    const auto participants = held->participants;
    for (const auto& one : participants) one->on_node_open(*held->value);
    place = static_cast<cnb_node*>(add_object(std::move(held), HeldNode::kKind, nullptr));
    for (const auto& one : participants) one->node = place;
}

extern "C" {

int32_t cnb_node_open(const char* path, const cnb_node_options* options, cnb_node** node) {
    return guarded([&] {
        cnb_node*& place = place_for(node);
        open_node(options, {}, place, [&](const NodeOptions& all, HeldNode& held) {
            held.value =
                must(path != nullptr ? Node::open(path, all) : Node::open_without_log(all));
        });
    });
}

int32_t cnb_node_drain(cnb_node* node, uint32_t timeout_ms) {
    return guarded(
        [&] { must(Pin<HeldNode>(node)->value->drain(std::chrono::milliseconds(timeout_ms))); });
}

int32_t cnb_node_drain_async(cnb_node* node, uint32_t timeout_ms, cnb_completion done,
                             void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(held->waits.start(given(done, "done"), context, [&](const auto& report) {
            return held->value->drain_async(std::chrono::milliseconds(timeout_ms), report);
        }));
    });
}

int32_t cnb_node_cancel(cnb_node* node, const void* context) {
    return guarded([&] { return Pin<HeldNode>(node)->waits.cancel(context) ? CNB_OK : CNB_END; });
}

int32_t cnb_node_metrics(cnb_node* node, char** text) {
    return guarded([&] { give_copy(text, node::metrics_as_text(*Pin<HeldNode>(node)->value)); });
}

int32_t cnb_node_counters(cnb_node* node, char** json) {
    return guarded([&] { give_copy(json, json_of(Pin<HeldNode>(node)->value->counters())); });
}

int32_t cnb_node_outcome(cnb_node* node, cnb_tid tid, uint32_t* outcome) {
    return guarded([&] {
        const Outcome known = must(Pin<HeldNode>(node)->value->outcome(tid_from(tid)));
        give(outcome, static_cast<uint32_t>(known));
    });
}

int32_t cnb_node_on_end(cnb_node* node, cnb_tid tid, uint32_t when,
                        void (*handler)(void* context, uint32_t how), void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        given(handler, "handler");
        must(held->value->on_end(tid_from(tid), role_from(when), "a handler", [=](Ending how) {
            const InCallback inside(InCallback::a_node);
            handler(context, static_cast<uint32_t>(how));
        }));
    });
}

int32_t cnb_node_doom(cnb_node* node, cnb_tid tid) {
    return guarded([&] { Pin<HeldNode>(node)->value->doom(tid_from(tid)); });
}

int32_t cnb_node_remove_participant(cnb_node* node, const char* name) {
    return guarded([&] { must(Pin<HeldNode>(node)->value->remove_service(given(name, "name"))); });
}

int32_t cnb_transaction_begin(cnb_node* node, uint32_t deadline_ms, cnb_transaction** transaction,
                              cnb_tid* tid) {
    return guarded([&] {
        cnb_transaction*& place = place_for(transaction);
        const Pin<HeldNode> held(node);
        Transaction begun = held->value->begin(deadline_from(deadline_ms));
        give(tid, tid_for_c(begun.tid()));
        make_handle<HeldTransaction>(place, node, std::move(begun));
    });
}

int32_t cnb_transaction_commit(cnb_transaction* transaction) {
    return guarded([&] { must(Pin<HeldTransaction>(transaction)->value.commit()); });
}

int32_t cnb_transaction_commit_async(cnb_transaction* transaction, cnb_completion done,
                                     void* context) {
    return guarded([&] {
        const Pin<HeldTransaction> held(transaction);
        given(done, "done");
        must(held->value.commit_async([=](Result<void> result) {
            const InCallback inside(InCallback::a_node);
            done(context, guarded([&] { must(std::move(result)); }));
        }));
    });
}

int32_t cnb_transaction_abort(cnb_transaction* transaction) {
    return guarded([&] {
        const Pin<HeldTransaction> held(transaction);
        held->value.abort();
        must(held->value.confirm_reads());
    });
}

int32_t cnb_transaction_abort_async(cnb_transaction* transaction, cnb_completion done,
                                    void* context) {
    return guarded([&] {
        const Pin<HeldTransaction> held(transaction);
        given(done, "done");
        held->value.abort_async([=](Result<void> result) {
            const InCallback inside(InCallback::a_node);
            done(context, guarded([&] { must(std::move(result)); }));
        });
    });
}

int32_t cnb_transaction_get_end(cnb_transaction* transaction, uint32_t* outcome,
                                const char** reason, uint32_t* forces) {
    return guarded([&] {
        const End end = Pin<HeldTransaction>(transaction)->value.end();
        give(outcome, static_cast<uint32_t>(end.outcome));
        give(reason, name_of(end.cause.reason).data());
        give(forces, end.cost.forces());
    });
}

int32_t cnb_run_transaction(cnb_node* node, uint32_t patience_ms,
                            int32_t (*body)(void* context, cnb_tid tid), void* context) {
    int32_t of_body = CNB_OK;  // It need not be one of CNB_E_*, so an Error cannot carry it.
    Result<void> failure;
    const auto attempt = [&](const Tid& tid) -> Result<void> {
        of_body = CNB_OK;
        const Pin<HeldNode> still_open(node);  // A cnb_close() must not wait for all retries.
        const uint64_t failed_before = count_failed_calls();
        const InCallback inside(InCallback::a_call);
        of_body = body(context, tid_for_c(tid));
        if (of_body >= 0) return {};
        return failure = fail(error_of_callback(of_body, failed_before));
    };
    const int32_t result = guarded([&] {
        const Pin<HeldNode> held(node);
        given(body, "body");
        Result<void> done = run_transaction(*held->value, attempt, patience_from(patience_ms));
        // A failure of the log takes the place of the body's own error.
        if (!done && !failure && done.error().code != failure.error().code) of_body = CNB_OK;
        must(std::move(done));
    });
    return of_body < 0 ? of_body : result;
}

int32_t cnb_run_transaction_async(cnb_node* node, uint32_t patience_ms,
                                  void (*body)(void* context, cnb_tid tid, cnb_attempt* attempt),
                                  cnb_completion done, void* context) {
    // An Error that this throws, as for a node that is closing, fails the attempt.
    const auto begin_attempt = [=](const Tid& tid, HeldAttempt::Finish finish) {
        cnb_attempt* attempt = nullptr;
        {
            const Pin<HeldNode> parent(node);
            make_handle<HeldAttempt>(attempt, node, std::move(finish));
        }
        const InCallback inside(InCallback::a_node);
        body(context, tid_for_c(tid), attempt);
    };
    return guarded([&] {
        const Pin<HeldNode> held(node);
        given(body, "body");
        must(held->waits.start(given(done, "done"), context, [&](const auto& report) {
            return run_transaction_async(*held->value, begin_attempt, report,
                                         patience_from(patience_ms));
        }));
    });
}

int32_t cnb_attempt_finish(cnb_attempt* attempt, int32_t result, const char* message) {
    return guarded([&] {
        Result<void> of_body;
        if (result < 0)
            of_body = fail(errc_of(result), message != nullptr ? message
                                                               : "the body of a transaction gave " +
                                                                     std::to_string(result));
        Pin<HeldAttempt>(attempt)->finish(std::move(of_body));  // The pin keeps the node open.
        retire(attempt);
    });
}

int32_t cnb_transaction_retry(cnb_node* node, cnb_transaction* failed, uint32_t deadline_ms,
                              cnb_transaction** transaction, cnb_tid* tid) {
    return guarded([&] {
        cnb_transaction*& place = place_for(transaction);
        const Pin<HeldNode> held(node);
        Transaction begun =
            held->value->retry(Pin<HeldTransaction>(failed)->value, deadline_from(deadline_ms));
        give(tid, tid_for_c(begun.tid()));
        make_handle<HeldTransaction>(place, node, std::move(begun));
    });
}

uint32_t cnb_can_retry_help(int32_t code, const char* message) try {
    return code < 0 && can_retry_help({errc_of(code), message != nullptr ? message : "", {}, {}})
               ? 1
               : 0;
} catch (const std::bad_alloc&) {
    return 0;
}

}  // extern "C"

}  // namespace cinnabar::c
