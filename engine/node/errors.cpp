#include "node/errors.hpp"

#include <string>
#include <utility>

namespace cinnabar::node {

namespace {

Error make_error(Errc code, std::string message) {
    return {code, std::move(message), std::nullopt, std::nullopt};
}

}  // namespace

Error error_of(const Tid& tid, commit::Refusal refusal, const TransactionTable& table) {
    using commit::Refusal;
    const std::string name = "transaction " + text_of(tid);
    // If an owner still holds the branch of a forgotten transaction, the error is `ended`.
    if (refusal == Refusal::unknown && !table.has_branch(tid))
        return make_error(Errc::not_found, "no " + name + " is under way here");
    if (refusal == Refusal::log_full)
        return make_error(Errc::full, "the log has no room for what was decided of " + name);
    if (refusal == Refusal::undecided)
        return make_error(Errc::undecided,
                          "nobody knows yet how " + name + " ends: decide it first");
    if (refusal == Refusal::calls_open)
        return make_error(Errc::working,
                          name + " is worked for here, or has a call open: wait for that");
    if (refusal == Refusal::unnamed)
        return make_error(Errc::invalid_argument,
                          "nobody coordinates " + name + " yet: call a node that has a log");
    if (refusal == Refusal::restarted)
        return make_error(Errc::aborted,
                          name + " can only abort: a node has lost what it did for it");
    return make_error(Errc::ended, name + " has ended, or is about to");
}

Error error_of(const Tid& tid, const End& end, NodeId self, const Participants& participants) {
    if (end.outcome == Outcome::undecided)
        return make_error(Errc::undecided,
                          "transaction " + text_of(tid) + " may have committed or not: " +
                              (end.cause.reason == Reason::log_failed
                                   ? "the log has failed, and says so when it is opened again"
                                   : "the node that decides was not heard in time"));
    std::string why(name_of(end.cause.reason));
    if (end.cause.node != self)
        why = cinnabar::text_of(end.cause);
    else if (const Service* service = participants.find(end.cause.service))
        why += ", service '" + service->name() + "'";
    return make_error(Errc::aborted, "transaction " + text_of(tid) + " has aborted: " + why);
}

}  // namespace cinnabar::node
