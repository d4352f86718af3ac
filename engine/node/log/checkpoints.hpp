// The participants' checkpoints. COMMIT.md describes their records.
//
// A checkpoint fixes its point under the whole mutex, and may write its state later. A state that
// fits into a frame is part of the checkpoint record. A larger one goes to the participant's
// StateStream, and the checkpoint takes effect when that record is finished.
//
// Owns the set of participants whose checkpoint is in progress, under the whole mutex. The caller
// must not hold any part of it.
#pragma once

#include <memory>
#include <optional>
#include <set>
#include <span>
#include <vector>

#include "base/fork_guard.hpp"
#include "cinnabar/node.hpp"
#include "node/log/node_log.hpp"
#include "node/log/state_stream.hpp"
#include "node/participants/participants.hpp"
#include "node/transaction_table.hpp"

namespace cinnabar::node {

struct CheckpointPlan {
    Checkpoint header;
    Lsn needed_from;  // The participant needs no record below this LSN.
};

class Checkpoints {
  public:
    Checkpoints(NodeMutex& mutex, TransactionTable& table, NodeLog& log,
                const Participants& participants)
        : mutex_(mutex), table_(table), log_(log), participants_(participants) {}

    // These implement Service::checkpoint and Service::begin_checkpoint.
    Result<void> write(ServiceId service, Bytes state, std::span<const Tid> open);
    Result<std::unique_ptr<OpenCheckpoint>> begin(ServiceId service, std::span<const Tid> open);
    // Fails with `pinned` if a transaction keeps checkpoints from freeing a pool that is half full
    // and cannot grow. Writers must then pause, or a large checkpoint may never fit again.
    Result<void> check_unpinned();

  private:
    friend class OpenCheckpoint;

    Result<void> try_write(ServiceId service, Bytes state, std::span<const Tid> open);
    Result<CheckpointPlan> plan(ServiceId service, std::span<const Tid> open);
    std::unique_ptr<OpenCheckpoint> fix_point(ServiceId service, CheckpointPlan plan);
    Result<Lsn> append(ServiceId service, const CheckpointPlan& plan, uint16_t kind, Bytes state);
    Result<void> release(ServiceId service, Lsn to, std::optional<Lsn> large_state);

    NodeMutex& mutex_;
    TransactionTable& table_;
    NodeLog& log_;
    const Participants& participants_;
    std::set<uint16_t> in_progress_;
};

// A checkpoint whose point is fixed. The destructor abandons it, unless it is finished.
class OpenCheckpoint {
  public:
    OpenCheckpoint(Checkpoints& checkpoints, ServiceId service, CheckpointPlan plan, StateId id);
    OpenCheckpoint(const OpenCheckpoint&) = delete;
    OpenCheckpoint& operator=(const OpenCheckpoint&) = delete;
    ~OpenCheckpoint();

    // After an error, or after finish(), only the destructor may be called.
    Result<void> write(Bytes bytes);
    Result<void> finish();

  private:
    bool is_forked() const { return alive_word().load(std::memory_order_relaxed) != process_; }

    Checkpoints& checkpoints_;
    const ServiceId service_;
    const CheckpointPlan plan_;
    const StateId id_;
    const uint32_t process_ = begin_life();
    std::vector<std::byte> small_;  // The state, as long as it fits into the checkpoint record.
    uint64_t small_bytes_max_ = 0;
    std::optional<RecordWriter> large_;
};

}  // namespace cinnabar::node
