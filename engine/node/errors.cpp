#include "node/errors.hpp"

#include <string>
#include <utility>

namespace cinnabar::node {

namespace {

Error make_error(Errc code, std::string message) {
    return {code, std::move(message), std::nullopt, std::nullopt};
}

// Says why the transaction has aborted, if this node knows that.
std::string how_it_ended(const Tid& tid, const TransactionTable& table) {
    const commit::Transaction* const transaction = table.find(tid);
    Cause cause;
    if (transaction != nullptr && transaction->outcome() == Outcome::aborted)
        cause = transaction->cause();
    else if (table.has_branch(tid) && table.branch(tid).abort_cause)
        cause = table.branch(tid).abort_cause;
    if (cause.reason == Reason::deadline ||
        (transaction != nullptr && transaction->resolution().has_expired()))
        return "has passed its deadline: if it needs more time, give it a later one when it begins";
    return cause ? "has ended, aborted: " + cinnabar::text_of(cause) : "has ended, or is about to";
}

}  // namespace

Error error_of(const Tid& tid, commit::Refusal refusal, const TransactionTable& table) {
    using commit::Refusal;
    const std::string name = "transaction " + text_of(tid);
    // If an owner still holds the branch of a forgotten transaction, the error is `ended`.
    if (refusal == Refusal::unknown && !table.has_branch(tid))
        return make_error(Errc::not_found, "no " + name + " is in progress here");
    if (refusal == Refusal::log_full)
        return make_error(Errc::full, "the log has no space for the outcome record of " + name);
    if (refusal == Refusal::undecided)
        return make_error(Errc::undecided,
                          "the outcome of " + name + " is not known yet: resolve it first");
    if (refusal == Refusal::calls_open)
        return make_error(
            Errc::working,
            name + " has an active enlistment or an open call here: wait until it ends");
    if (refusal == Refusal::unnamed)
        return make_error(Errc::invalid_argument,
                          "no coordinator for " + name + " yet: call a node that has a log");
    if (refusal == Refusal::restarted)
        return make_error(Errc::aborted, name + " can only abort: a participant has lost its work");
    return make_error(Errc::ended, name + " " + how_it_ended(tid, table));
}

Error error_of(const Tid& tid, const End& end, NodeId self, const Participants& participants) {
    if (end.outcome == Outcome::undecided && !end.cause)
        return make_error(Errc::undecided, "transaction " + text_of(tid) +
                                               " was handed over or moved: its new owner ends it");
    if (end.outcome == Outcome::undecided)
        return make_error(Errc::undecided,
                          "transaction " + text_of(tid) + " may or may not have committed: " +
                              (end.cause.reason == Reason::log_failed
                                   ? "the log failed; reopen it to learn the outcome"
                               : end.cause.reason == Reason::deadline
                                   ? "the coordinator did not answer in time, or etcd did not"
                                   : "the coordinator cannot be asked, or no longer knows"));
    std::string why(name_of(end.cause.reason));
    if (end.cause.reason == Reason::call_failed)
        why = cinnabar::text_of(end.cause) +
              ": the call may have written there, so repeat the whole transaction and not the call";
    else if (end.cause.node != self)
        why = cinnabar::text_of(end.cause);
    else if (const Service* service = participants.find(end.cause.service))
        why += ", service '" + service->name() + "'";
    return make_error(Errc::aborted, "transaction " + text_of(tid) + " has aborted: " + why);
}

}  // namespace cinnabar::node
