// Recovery of a node, in two passes over the log. The analysis pass reads the manager's records and
// returns the state that they describe. The replay pass gives each participant its own records,
// each with the outcome of its transaction. Both run before the node is in use, without its mutex.
#pragma once

#include <functional>
#include <map>
#include <span>
#include <string>
#include <unordered_map>
#include <vector>

#include "node/log/last_checkpoint.hpp"
#include "node/log/node_log.hpp"
#include "node/log/node_pool.hpp"
#include "node/operator/reporter.hpp"
#include "node/outcome_cache.hpp"
#include "node/participants/participants.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

// What the replay pass needs from the analysis pass.
struct History {
    std::unordered_map<Tid, Outcome> outcomes;  // Every outcome that is in the log.
    // The checkpoint records of each service id, from the last one that holds its state on.
    std::map<uint16_t, std::vector<Lsn>> checkpoints;
    // Both passes stop here, because another process may append to a pool that is only read.
    Lsn end = kNoLsn;
};

struct RecoveredState {
    // Holds the transactions that are in doubt or wait for acknowledgements.
    ShardedMachine machine;
    Sharded<OutcomeCache> outcomes;
    // Has an entry for each transaction of the machine, and for each WrittenOff record.
    std::unordered_map<Tid, LiveRecord> live_records = {};
    std::unordered_map<Tid, std::string> operator_reasons = {};
    std::map<Lsn, Metadata> metadata = {};
    History history = {};
};

// The analysis pass. It writes nothing. A gap in a pool that was opened as restored raises an
// alarm. Errors: corrupt; gap (in any other pool); as Reader::next.
Result<RecoveredState> recover(const NodePool& pool, const commit::Options& options,
                               Reporter& reporter);

// The replay pass. Adds the records of undecided transactions to their branches.
// Errors: corrupt; as Participants::recover and Log::release.
Result<void> replay(const History& history, const Participants& participants,
                    TransactionTable& table, NodeLog& log);

// What Replay gives to a participant, for a reader that is not the participant.
struct ReadOnlyReplay {
    const ServiceInfo& participant;
    LastCheckpoint& checkpoint;
    std::function<Result<std::optional<Written>>()> next;
};

// Both passes, for a pool from NodePool::inspect. It writes and releases nothing. `read` is called
// for each of the rows, which the caller has taken from the pool, and all end at the same LSN.
// Errors: as recover() and `read`; below_low_water (a writer has released records meanwhile, which
// may also cause any other error).
Result<void> replay_read_only(NodePool& pool, std::span<const ServiceInfo> participants,
                              const std::function<Result<void>(ReadOnlyReplay&)>& read);

// Loads the resources that earlier incarnations left behind, and reclaims those whose transactions
// have ended. Call it after replay(): a participant may still need a temporary file to finish a
// committed transaction. Errors: corrupt.
Result<void> recover_resources(Participants& participants, TransactionTable& table);

}  // namespace cinnabar::node
