#include "commit/enlistments.hpp"

#include <algorithm>
#include <utility>

#include "base/check.hpp"
#include "commit/mutant.hpp"

namespace cinnabar::commit {

Vote counted_vote(Vote answer, bool early) {
    const bool is_too_early =
        answer == Vote::only_locks && early && !mutant(Mutant::reader_votes_early);
    return is_too_early ? Vote::none : answer;
}

bool is_reader(ServiceClass role, Vote vote) {
    if (role == ServiceClass::two_phase) return vote == Vote::read_only || vote == Vote::only_locks;
    return role == ServiceClass::stateless || mutant(Mutant::listener_counts_as_reader);
}

Enlistments::Enlistments(const ServiceIds& prepared) {
    for (const ServiceId id : prepared)
        entries_.push_back({id, ServiceClass::two_phase, Vote::recoverable});
}

void Enlistments::enter(ServiceId id, ServiceClass role) {
    auto entry = std::ranges::find(entries_, id, &Entry::id);
    if (entry == entries_.end()) entry = entries_.push_back({id, role});
    ++entry->handlers;
    ++running_handlers_;
    entry->answered = false;
    entry->stale = entry->request != 0 || entry->is_being_notified();
    // A service that was notified when commit began needs the outcome if it works again.
    if (entry->finished) entry->notified = entry->finished = false;
}

void Enlistments::leave(ServiceId id) {
    const auto entry = std::ranges::find(entries_, id, &Entry::id);
    CNB_CHECK(entry != entries_.end() && entry->handlers > 0, {"service", id.value});
    CNB_CHECK(entry->handlers <= running_handlers_, {"service", id.value});
    --entry->handlers;
    --running_handlers_;
}

void Enlistments::begin_round(bool early, const Step& step) {
    CNB_CHECK(running_handlers_ == 0, {"handlers", running_handlers_});
    for (Entry& entry : entries_) {
        if (entry.role == ServiceClass::immediate && !early && !entry.notified) {
            entry.notified = true;
            step.out.end(step.tid, entry.id, Ending::begins, {});
        }
        entry.vote = Vote::none;
        entry.answered = false;
        entry.stale |= entry.request != 0;
    }
}

void Enlistments::request_votes(bool early, const Step& step) {
    CNB_CHECK(running_handlers_ == 0, {"handlers", running_handlers_});
    for (Entry& entry : entries_) {
        if (entry.role != ServiceClass::two_phase || entry.request != 0 || entry.answered) continue;
        entry.request = ++step.serial;
        step.out.ask_vote(step.tid, entry.id, entry.request, early);
    }
}

void Enlistments::record_vote(ServiceId id, const ServiceVote& answer) {
    const auto entry = std::ranges::find(entries_, id, &Entry::id);
    CNB_CHECK(entry != entries_.end() && entry->request != 0, {"service", id.value});
    entry->request = 0;
    if (std::exchange(entry->stale, false) && !answer.is_overruled) return;
    entry->answered = true;
    entry->vote = answer.is_overruled ? Vote::volatile_state : answer.vote;
    entry->has_lock_free_readers = answer.has_lock_free_readers;
}

Vote Enlistments::combined_vote() const {
    Vote strongest = Vote::read_only;
    for (const Entry& entry : entries_) {
        if (entry.role != ServiceClass::two_phase) continue;
        CNB_CHECK(!entry.is_active(), {"service", entry.id.value});
        if (entry.vote == Vote::none) return Vote::none;
        strongest = std::max(strongest, strength_of(entry.vote));
    }
    return strongest;
}

// A read-only voter has nothing to undo, and a service that voted to abort has undone its work.
bool Enlistments::Entry::needs_outcome() const {
    if (role != ServiceClass::two_phase) return role != ServiceClass::stateless;
    return !answered || (vote != Vote::read_only && vote != Vote::abort);
}

// Services of class `delayed` are notified after all others have finished. An active service is
// notified later, since it may still do work that must be undone. It does not hold up its peers,
// because it may be waiting for a lock that one of them releases now.
bool Enlistments::notify(Ending ending, Lsn after, const Step& step) {
    for (const bool delayed : {false, true}) {
        bool all_finished = true;
        for (Entry& entry : entries_) {
            if ((entry.role == ServiceClass::delayed) != delayed) continue;
            if (!entry.notified && !entry.is_active()) {
                CNB_CHECK(!entry.finished, {"service", entry.id.value});
                entry.notified = true;
                entry.finished = !entry.needs_outcome();
                if (!entry.finished) step.out.end(step.tid, entry.id, ending, after);
            }
            all_finished &= entry.finished;
        }
        if (!all_finished) return false;
    }
    return true;
}

bool Enlistments::on_notified(ServiceId id) {
    const auto entry = std::ranges::find(entries_, id, &Entry::id);
    if (entry == entries_.end() || !entry->is_being_notified()) return false;
    if (std::exchange(entry->stale, false))
        entry->notified = false;
    else
        entry->finished = true;
    return true;
}

bool Enlistments::has_two_phase() const {
    return std::ranges::find(entries_, ServiceClass::two_phase, &Entry::role) != entries_.end();
}

bool Enlistments::has_one_phase() const {
    return std::ranges::any_of(entries_, [](const Entry& entry) {
        return entry.role != ServiceClass::stateless && entry.role != ServiceClass::two_phase;
    });
}

bool Enlistments::has_only_readers() const {
    return std::ranges::all_of(
        entries_, [](const Entry& entry) { return is_reader(entry.role, entry.vote); });
}

bool Enlistments::has_lock_free_readers() const {
    return std::ranges::any_of(entries_, [](const Entry& entry) {
        return entry.has_lock_free_readers && entry.vote == Vote::recoverable;
    });
}

bool Enlistments::awaits_votes() const {
    return std::ranges::any_of(entries_, [](const Entry& entry) { return entry.request != 0; });
}

bool Enlistments::is_asked(ServiceId id, uint32_t request) const {
    const Entry* entry = find(id);
    return entry != nullptr && request != 0 && entry->request == request;
}

bool Enlistments::is_stale(ServiceId id) const {
    const Entry* entry = find(id);
    return entry != nullptr && entry->stale;
}

ServiceIds Enlistments::recoverable() const {
    ServiceIds ids;
    for (const Entry& entry : entries_)
        if (entry.vote == Vote::recoverable) ids.push_back(entry.id);
    return ids;
}

std::vector<ServiceId> Enlistments::busy() const {
    std::vector<ServiceId> ids;
    for (const Entry& entry : entries_)
        if (entry.is_active() || entry.is_being_notified()) ids.push_back(entry.id);
    return ids;
}

ServiceId Enlistments::blocking() const {
    const auto entry = std::ranges::find_if(entries_, &Entry::is_active);
    return entry == entries_.end() ? ServiceId{} : entry->id;
}

const Enlistments::Entry* Enlistments::find(ServiceId id) const {
    const auto entry = std::ranges::find(entries_, id, &Entry::id);
    return entry == entries_.end() ? nullptr : &*entry;
}

}  // namespace cinnabar::commit
