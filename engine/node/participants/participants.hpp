// The participants of a node, and all calls into their code.
//
// Owns the table of services by id, and the registry of resources that are held for transactions
// (Trail), which takes part in transactions through three built-in services.
//
// The table does not change after register_all(), so it needs no lock. The registry has a mutex of
// its own. Call ask(), notify() and recover() without the node's mutex: a participant may block,
// and may call the node.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/node.hpp"
#include "commit/machine.hpp"
#include "node/actions.hpp"
#include "node/log/node_log.hpp"
#include "node/operator/reporter.hpp"
#include "node/participants/trail.hpp"
#include "node/remote/admission.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

class Participants {
  public:
    Participants(const NodeOptions& options, NodeMutex& mutex, const Executor& executor,
                 Reporter& reporter, const TransactionTable& table, NodeLog& log,
                 Admission& admission)
        : options_(options),
          reporter_(reporter),
          log_(log),
          resources_(options, mutex, executor, table, log, admission) {}

    // Assigns an id to each service of the options and of the registry. A service that keeps
    // records gets the id of its row in the pool. Errors: invalid_argument; as Log::add_service.
    Result<void> register_all();

    // Returns null if the node runs without this participant. The log may still name it.
    Service* find(ServiceId id) const {
        return id.value < by_id_.size() ? by_id_[id.value] : nullptr;
    }
    std::vector<ServiceId> ids() const;
    // The participant must be registered.
    bool keeps_records(ServiceId id) const;
    // As Service::has_lock_free_readers. It is false for a participant that is not registered.
    bool has_lock_free_readers(ServiceId id) const;
    size_t record_keepers() const { return record_keepers_; }
    // True if Service::may_block_event_loop is for one of the program's services.
    bool may_block_event_loop() const;
    // True if the pool has records of a participant that the node runs without.
    bool is_any_absent() const;
    // Names those that hold the log from below this LSN, and the remedy. It is empty without any.
    std::string describe_absent(Lsn below = Lsn{UINT64_MAX}) const;

    Trail& resources() { return resources_; }
    // The notification that reclaims the resources which earlier incarnations held for `tid`.
    Actions::Notify reclaim_inherited(const Tid& tid);

    // Delivers a prepare request. Returns nothing if the participant answers later, through
    // `gate`. An exception raises an alarm and aborts the transaction.
    std::optional<commit::VoteGiven> ask(const Actions::Prepare& prepare,
                                         const std::shared_ptr<Gate>& gate) const;
    // Overrules a vote that contradicts what the participant has done, and then returns the text
    // of an alarm. `may_defer` says whether Vote::none is a valid answer.
    std::optional<std::string> check_vote(commit::VoteGiven& vote, bool has_records,
                                          bool may_defer) const;
    // Delivers an outcome. An exception raises an alarm.
    void notify(const Actions::Notify& notification) const;
    // The same before the commit record is durable, for a participant that ends early.
    bool ends_early(ServiceId id) const;
    bool accepts_early_end(const Tid& tid, ServiceId id) const;
    void notify_early(const Tid& tid, ServiceId id, Lsn commit) const;
    // These call the StoreHooks of every KeyValueStore. The first follows recovery.
    void attach_stores();
    void detach_stores();
    std::map<std::string, StoreCounters> store_counters() const;
    // Calls Service::checkpoint_for_space of every participant, and returns the last error.
    Result<void> checkpoint_for_space() const;
    // Calls Service::recover. Errors: what it returns; failed (it threw).
    Result<void> recover(ServiceId id, Replaying& replaying) const;

  private:
    Result<void> validate(Service& service) const;
    Result<void> add(Service& service);
    Service& at(ServiceId id) const;

    const NodeOptions& options_;
    Reporter& reporter_;
    NodeLog& log_;

    std::vector<Service*> by_id_;
    std::vector<Service*> attached_stores_;
    size_t record_keepers_ = 0;
    Trail resources_;
};

}  // namespace cinnabar::node
