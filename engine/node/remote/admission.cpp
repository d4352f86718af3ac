#include "node/remote/admission.hpp"

#include <chrono>
#include <utility>

#include "base/check.hpp"
#include "base/escape.hpp"
#include "cinnabar/retry.hpp"

namespace cinnabar::node {

std::optional<Admission::Rejection> Admission::try_open(NodeId client, const FirstCall& call,
                                                        BacklogPlace& place) {
    std::lock_guard lock(mutex_);
    if (is_draining_)
        return Rejection{Refused::draining, Errc::unavailable,
                         "node " + text_of(self_) +
                             " is draining and accepts no new transactions: call another node"};
    const auto open = open_.find(client);
    if (transactions_max_ != 0 && open != open_.end() && open->second >= transactions_max_)
        return Rejection{Refused::limit, Errc::over_limit,
                         "client " + text_of(client) + " has " + std::to_string(transactions_max_) +
                             " transactions open at node " + text_of(self_) +
                             ", which is the limit: end one first"};
    if (!try_enter_backlog(call, place))
        return Rejection{Refused::overload, Errc::aborted,
                         "node " + text_of(self_) + " is overloaded with calls of " +
                             in_quotes(std::string(call.method)) +
                             ": most recent transactions have not ended in time" +
                             std::string(kRetryCanHelp)};
    ++open_[client];
    return {};
}

// A transaction counts only in the Backlog of its first call. No other one could have refused it.
// Each caller numbers its calls by itself, and begins again if it has forgotten the transaction.
bool Admission::try_enter_backlog(const FirstCall& call, BacklogPlace& place) {
    Backlog* const backlog = backlog_of(call.method);
    if (backlog == nullptr) return true;
    if (call.number > 1) {
        if (const auto earlier = earlier_passes_.find(call.tid, *backlog))
            place = {backlog, backlog->enter_again(call.now, call.time_left, *earlier)};
        return true;
    }
    const auto ticket = backlog->try_enter(call.now, call.time_left, call.timeout);
    if (ticket) place = {backlog, *ticket};
    return ticket.has_value();
}

// A gRPC server may accept any name.
Backlog* Admission::backlog_of(std::string_view method) {
    constexpr size_t kMethodsMax = 4096;
    if (const auto found = backlogs_.find(method); found != backlogs_.end()) return &found->second;
    if (method.empty() || backlogs_.size() == kMethodsMax) return nullptr;
    return &backlogs_[std::string(method)];
}

void Admission::on_closed(NodeId client, const Tid& tid, const BacklogPlace& place) {
    const Backlog::Time now = executor_.now();
    std::lock_guard lock(mutex_);
    count_closed(client);
    if (place.backlog == nullptr) return;
    earlier_passes_.remember(tid, *place.backlog, place.ticket.passes_after(now));
    if (place.is_miss)
        place.backlog->miss(place.ticket, place.given_up.value_or(now), now);
    else if (place.given_up || now - place.ticket.arrived >= place.ticket.time_left)
        place.backlog->withdraw(place.ticket);  // It does not show that the queue moves.
    else
        place.backlog->finish(place.ticket, now);
}

void Admission::on_refused(NodeId client, const BacklogPlace& place) {
    std::lock_guard lock(mutex_);
    count_closed(client);
    if (place.backlog != nullptr) place.backlog->withdraw(place.ticket);
}

void Admission::count_closed(NodeId client) {
    const auto open = open_.find(client);
    CNB_CHECK(open != open_.end(), {"client", client.value});
    if (--open->second == 0) open_.erase(open);
}

void Admission::report(NodeCounters& counters) const {
    std::lock_guard lock(mutex_);
    counters.is_draining = is_draining_;
    for (size_t i = 0; i < refusals_.size(); ++i)
        counters.refused.emplace(kRefusedNames[i], refusals_[i].total);
}

void Admission::start_draining() {
    {
        std::lock_guard lock(mutex_);
        if (std::exchange(is_draining_, true)) return;
    }
    reporter_.notice("draining: no new transactions are accepted");
}

// A refused client may retry in a tight loop, so the notices of each kind are rate-limited.
tl::unexpected<Error> Admission::refuse(Refused why, Errc code, const std::string& message) {
    constexpr uint32_t kNoticesPerSecond = 10;
    {
        std::lock_guard lock(mutex_);
        Refusals& refusals = refusals_[static_cast<size_t>(why)];
        ++refusals.total;
        if (const auto now = executor_.now(); now >= refusals.window_end) {
            refusals.window_end = now + std::chrono::seconds(1);
            refusals.in_window = 0;
        }
        if (refusals.in_window++ >= kNoticesPerSecond) return fail(code, message);
    }
    reporter_.notice("refused: " + message);
    return fail(code, message);
}

}  // namespace cinnabar::node
