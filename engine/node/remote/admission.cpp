#include "node/remote/admission.hpp"

#include <chrono>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::node {

std::optional<Admission::Rejection> Admission::try_open(NodeId client) {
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
    ++open_[client];
    return {};
}

void Admission::on_closed(NodeId client) {
    std::lock_guard lock(mutex_);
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
