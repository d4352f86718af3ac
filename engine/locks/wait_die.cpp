#include "locks/wait_die.hpp"

#include <algorithm>

namespace cinnabar {

namespace {

WaitDie::Victim victim_of(const WaitDie::Request& request, const Tid& older,
                          const std::string& suspicion) {
    return {request.age.tid, request.number,
            "it spans nodes and waited for a lock of the older transaction " + text_of(older) +
                ", which may be a deadlock: " + suspicion};
}

WaitDie::Victim victim_of_idle(const WaitDie::Request& request, const SearchReport& idle) {
    return {request.age.tid, request.number,
            "it waited for a lock of transaction " + text_of(idle.holder) +
                ", which may be a deadlock: it occupies a thread at node " + text_of(idle.node) +
                ", where transaction " + text_of(idle.found) +
                " is idle and may need that thread or a mutex that it holds"};
}

}  // namespace

void WaitDie::on_lost(const SearchReport& report, Time now) {
    Entry& entry =
        lost_.try_emplace({report.holder, report.found}, Entry{report, now, now}).first->second;
    entry.report = report;
    entry.last = now;
}

void WaitDie::on_idle(const SearchReport& report, std::chrono::milliseconds idle_for, Time now) {
    idle_[{report.holder, report.found}] = {report, now, now, idle_for};
}

void WaitDie::forget_before(Time time) {
    for (Entries* const entries : {&lost_, &idle_})
        std::erase_if(*entries, [&](const auto& entry) { return entry.second.last < time; });
}

bool WaitDie::may_need_thread(const Entry& idle, const Request& request) {
    return std::ranges::any_of(request.threads, [&](const OccupiedThread& thread) {
        const int patiences = thread.is_replaceable ? kPatiencesForReplaceableThread : 1;
        return thread.node == idle.report.node && idle.idle_for / patiences >= request.patience;
    });
}

bool WaitDie::may_concern(const Request& request) const {
    return request.blocks_loop || !lost_.empty() ||
           std::ranges::any_of(
               idle_, [&](const auto& entry) { return may_need_thread(entry.second, request); });
}

// Returns the first report on one of the request's holders that passes the test, or null.
template <class Test>
const SearchReport* WaitDie::find(const Entries& entries, const Request& request,
                                  const Test& test) {
    for (const TransactionAge& holder : request.holders)
        for (auto entry = entries.lower_bound({holder.tid, {}});
             entry != entries.end() && entry->first.first == holder.tid; ++entry)
            if (test(entry->second)) return &entry->second.report;
    return nullptr;
}

// Of the requests that may hold up one idle transaction, only the oldest may go on waiting.
// Otherwise older ones could take all threads of a pool.
std::vector<WaitDie::Victim> WaitDie::victims_among(std::span<const Request> requests) const {
    std::vector<Victim> victims;
    std::map<Tid, const Request*> survivors;  // By the idle transaction.
    for (const Request& request : requests) {
        const auto is_older = [&](const TransactionAge& other) {
            return request.age.may_be_younger_than(other);
        };
        const auto is_lasting = [&](const Entry& trail) {
            return trail.last - trail.first >= request.repeat_interval / 2 &&
                   is_older(trail.report.oldest);
        };
        const auto is_held_up = [&](const Entry& idle) { return may_need_thread(idle, request); };

        if (const auto older = std::ranges::find_if(request.holders, is_older);
            request.blocks_loop && older != request.holders.end()) {
            victims.push_back(victim_of(request, older->tid, "the wait blocks an event loop"));
        } else if (const SearchReport* const lost = find(lost_, request, is_lasting)) {
            victims.push_back(victim_of(request, lost->oldest.tid,
                                        "transaction " + text_of(lost->found) +
                                            " is in doubt, or its waits cannot be followed"));
        } else if (const SearchReport* const idle = find(idle_, request, is_held_up)) {
            const Request* loser = &request;
            if (!is_older(idle->oldest)) {
                const Request*& survivor = survivors.try_emplace(idle->found, loser).first->second;
                if (survivor->age.tid == request.age.tid) continue;
                if (!is_older(survivor->age)) std::swap(survivor, loser);
            }
            victims.push_back(victim_of_idle(*loser, *idle));
        }
    }
    return victims;
}

}  // namespace cinnabar
