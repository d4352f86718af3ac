#include "node/participants/participants.hpp"

#include <algorithm>
#include <exception>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "commit/mutant.hpp"
#include "node/manager.hpp"
#include "node/participants/store_hooks.hpp"

namespace cinnabar::node {

// The public header grants access to Service, Question and Replay to Manager alone, and a nested
// type shares that access. This one touches nothing of the manager.
struct Manager::ServiceAccess {
    static ServiceId& id(Service& service) { return service.id_; }
    static ServiceClass role(const Service& service) { return service.role_; }
    static bool keeps_records(const Service& service) { return service.keeps_ == Keeps::records; }
    static std::optional<Vote> vote(Service& service, const Actions::Prepare& prepare,
                                    const std::shared_ptr<Gate>& gate) {
        return service.vote(
            Question(gate, prepare.tid, prepare.service, prepare.request, prepare.is_early));
    }
    static StoreHooks* store_hooks(const Service& service) { return service.store_hooks_; }
    static bool may_block(const Service* service) { return service->may_block_event_loop(); }
    static bool has_lock_free_readers(const Service& service) {
        return service.has_lock_free_readers();
    }
    static void end(Service& service, const Tid& tid, Ending how) { service.end(tid, how); }
    static Result<void> checkpoint_for_space(Service& service) {
        return service.checkpoint_for_space();
    }
    static Result<void> recover(Service& service, Replaying& replaying) {
        Replay replay(replaying);
        return service.recover(replay);
    }
};

namespace {

using Access = Manager::ServiceAccess;

// A service without records has no row in the pool. Its id is above the ids of all rows.
constexpr size_t kFirstIdWithoutRow = 1000;

// Describes the exception that is being handled. Call it only in a catch block.
std::string describe_exception(const Service& service) {
    std::string text = "service '" + service.name() + "' threw";
    try {
        throw;
    } catch (const std::exception& exception) {
        return text + " (" + exception.what() + ")";
    } catch (...) {
        return text;
    }
}

}  // namespace

// --- Registration -------------------------------------------------------------------------------

Result<void> Participants::register_all() {
    CNB_CHECK(by_id_.empty());
    for (Service* service : options_.services) {
        if (service == nullptr)
            return fail(Errc::invalid_argument, "one of the services is a null pointer");
        if (auto done = add(*service); !done) return done;
    }
    for (Service& service : resources_.keepers())
        if (auto done = add(service); !done) return done;
    return {};
}

bool Participants::may_block_event_loop() const {
    return std::ranges::any_of(options_.services, Access::may_block);
}

Result<void> Participants::validate(Service& service) const {
    const std::string& name = service.name();
    if (Access::id(service).value != 0)
        return fail(Errc::invalid_argument, "service '" + name +
                                                "' has already been used by a node: construct a "
                                                "new one, so that it recovers from the log");
    if (Access::keeps_records(service) && Access::role(service) != ServiceClass::two_phase)
        return fail(
            Errc::invalid_argument,
            "service '" + name + "' keeps records but does not vote: its class must be two_phase");
    for (const Service* other : by_id_)
        if (other != nullptr && other->name() == name)
            return fail(Errc::invalid_argument, "two services are named '" + name + "'");
    if (name.starts_with(kManagerRowPrefix))
        return fail(Errc::invalid_argument,
                    "a service cannot be named '" + name + "': such names are reserved for nodes");
    if (Access::keeps_records(service) && !log_.has_pool())
        return fail(Errc::invalid_argument,
                    "service '" + name +
                        "' keeps records, but the node has no log: open the node on a pool");
    return {};
}

Result<void> Participants::add(Service& service) {
    if (auto valid = validate(service); !valid) return valid;
    const Result<ServiceId> id =
        Access::keeps_records(service)
            ? log_.pool().ensure_participant(service.name())
            : ServiceId{static_cast<uint16_t>(std::max(by_id_.size(), kFirstIdWithoutRow))};
    if (!id) return fail(id.error());
    if (by_id_.size() <= id->value) by_id_.resize(id->value + size_t{1});
    by_id_[id->value] = &service;
    Access::id(service) = *id;
    record_keepers_ += Access::keeps_records(service) ? 1 : 0;
    return {};
}

Service& Participants::at(ServiceId id) const {
    Service* const service = find(id);
    CNB_CHECK(service != nullptr, {"service", id.value});
    return *service;
}

std::vector<ServiceId> Participants::ids() const {
    std::vector<ServiceId> ids;
    for (Service* service : by_id_)
        if (service != nullptr) ids.push_back(Access::id(*service));
    return ids;
}

bool Participants::keeps_records(ServiceId id) const {
    return Access::keeps_records(at(id));
}

bool Participants::has_lock_free_readers(ServiceId id) const {
    const Service* const service = find(id);
    return service != nullptr && Access::has_lock_free_readers(*service);
}

bool Participants::is_any_absent() const {
    return std::ranges::any_of(log_.pool().participant_rows(), [&](const ServiceInfo& row) {
        return find(row.service) == nullptr;
    });
}

std::string Participants::describe_absent(Lsn below) const {
    std::string names;
    for (const ServiceInfo& row : log_.pool().participant_rows())
        if (find(row.service) == nullptr && row.low_water < below)
            names += (names.empty() ? "'" : ", '") + row.name + "'";
    if (names.empty()) return names;
    return "the log cannot be released, because it has a participant that is not registered: " +
           names +
           "; open the node with it, or drop its data with Node::remove_service or cinnabar txn "
           "forget --service NAME --pool FILE";
}

Actions::Notify Participants::reclaim_inherited(const Tid& tid) {
    return {tid, Access::id(resources_.delayed()), Ending::lost};
}

// --- Calls into participants --------------------------------------------------------------------

std::optional<commit::VoteGiven> Participants::ask(const Actions::Prepare& prepare,
                                                   const std::shared_ptr<Gate>& gate) const {
    const auto answer = [&](Vote vote, bool is_overruled) {
        return commit::VoteGiven{prepare.tid, prepare.service, prepare.request, vote, is_overruled};
    };
    Service* const service = find(prepare.service);
    // An absent participant voted in an earlier incarnation, and that vote still holds.
    if (service == nullptr) return answer(Vote::recoverable, false);
    try {
        const OnMemoryShortage throws(OnMemoryShortage::fail);
        const std::optional<Vote> vote = Access::vote(*service, prepare, gate);
        if (!vote) return {};
        if (commit::mutant(commit::Mutant::store_ends_at_vote) && vote == Vote::recoverable &&
            !prepare.is_early && ends_early(prepare.service))
            notify_early(prepare.tid, prepare.service, log_.appended());
        return answer(*vote, false);
    } catch (...) {
        reporter_.alarm(describe_exception(*service) + " when it was asked to vote on " +
                        text_of(prepare.tid) + ": the transaction aborts");
        return answer(Vote::none, true);
    }
}

// The vote must match the records: a participant's work survives a crash exactly if its transaction
// commits.
std::optional<std::string> Participants::check_vote(commit::VoteGiven& vote, bool has_records,
                                                    bool may_defer) const {
    const Service* const service = find(vote.service);
    if (service == nullptr) return {};
    const bool is_recoverable = Access::keeps_records(*service);
    const char* fault = nullptr;
    if (vote.vote == Vote::none && !vote.is_overruled && !may_defer) fault = "gave no vote";
    if (vote.vote == Vote::recoverable && !is_recoverable)
        fault = "voted recoverable but keeps no records";
    if (has_records &&
        (vote.vote == Vote::read_only || commit::strength_of(vote.vote) == Vote::volatile_state))
        fault = "wrote records but did not vote recoverable";
    // A participant with records undoes its work only in end(), so it is notified even if it votes
    // to abort. Calls may arrive while it votes, and it would be unclear which records it had
    // undone.
    vote.is_overruled |= fault != nullptr || (vote.vote == Vote::abort && is_recoverable);
    if (fault == nullptr) return {};
    return "service '" + service->name() + "' " + fault + ": transaction " + text_of(vote.tid) +
           " aborts";
}

void Participants::notify(const Actions::Notify& notification) const {
    Service* const service = find(notification.service);
    // An absent participant finds the outcome in the log when it returns.
    if (service == nullptr) return;
    try {
        Access::end(*service, notification.tid, notification.how);
    } catch (...) {
        reporter_.alarm(describe_exception(*service) + " when it was notified that transaction " +
                        text_of(notification.tid) + " is " +
                        std::string(name_of(notification.how)));
    }
}

// --- Key-value stores ---------------------------------------------------------------------------

bool Participants::ends_early(ServiceId id) const {
    return Access::store_hooks(at(id)) != nullptr;
}

bool Participants::accepts_early_end(const Tid& tid, ServiceId id) const {
    return Access::store_hooks(at(id))->accepts_early_end(tid);
}

void Participants::notify_early(const Tid& tid, ServiceId id, Lsn commit) const {
    try {
        Access::store_hooks(at(id))->end_early(tid, commit);
    } catch (...) {
        reporter_.alarm(describe_exception(at(id)) + " when it was notified that transaction " +
                        text_of(tid) + " is committed");
    }
}

void Participants::attach_stores() {
    for (Service* service : by_id_) {
        if (service == nullptr || Access::store_hooks(*service) == nullptr) continue;
        attached_stores_.push_back(service);
        Access::store_hooks(*service)->attach(&log_.pool().stream());
    }
}

void Participants::detach_stores() {
    for (const Service* store : attached_stores_) Access::store_hooks(*store)->attach(nullptr);
}

std::map<std::string, StoreCounters> Participants::store_counters() const {
    std::map<std::string, StoreCounters> counters;
    for (const Service* store : attached_stores_)
        counters[store->name()] = Access::store_hooks(*store)->counters();
    return counters;
}

// --- Checkpoints and recovery -------------------------------------------------------------------

// A full log takes only a checkpoint that frees its oldest segment. The other participants get a
// second try when that one has made room.
Result<void> Participants::checkpoint_for_space() const {
    const auto checkpoint = [](Service& service) -> Result<void> {
        try {
            const OnMemoryShortage throws(OnMemoryShortage::fail);
            return Access::checkpoint_for_space(service);
        } catch (...) {
            return fail(Errc::failed, describe_exception(service));
        }
    };
    std::vector<std::pair<Service*, Result<void>>> results;
    for (Service* service : by_id_)
        if (service != nullptr && Access::keeps_records(*service))
            results.emplace_back(service, checkpoint(*service));
    Result<void> last;
    for (auto& [service, done] : results) {
        if (!done && done.error().code == Errc::full) done = checkpoint(*service);
        if (done) continue;
        if (done.error().code != Errc::full)
            reporter_.alarm("the checkpoint of service '" + service->name() +
                            "' failed: " + done.error().message);
        last = done;
    }
    return last;
}

Result<void> Participants::recover(ServiceId id, Replaying& replaying) const {
    Service& service = at(id);
    try {
        return Access::recover(service, replaying);
    } catch (...) {
        return fail(Errc::failed,
                    describe_exception(service) + " during recovery: its records were not changed");
    }
}

}  // namespace cinnabar::node
