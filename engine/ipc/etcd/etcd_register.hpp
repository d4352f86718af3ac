// The decision register (commit/decision_register.hpp) as keys in etcd, for one node.
//
//   PREFIX/register                RegisterEntry. Every write rewrites it, so its version counts
//                                  the writes.
//   PREFIX/node/NODE               NodeEntry. Every write of that node rewrites it. Its revision is
//                                  the node's fence, and its version counts the node's writes.
//   PREFIX/commit/COORDINATOR/TID  CommitEntry. It is written only if there is no abort key.
//   PREFIX/abort/COORDINATOR/TID   Empty. It is written only if there is no commit key.
//
// Every etcd transaction requires that the register is the known one, and that it has at least as
// many writes as this node has seen. An etcd that was wiped fails the first condition, and one that
// was restored from a snapshot fails the second. A missing commit key would otherwise mean abort.
// Other nodes can raise that count again after a restore, so meet() also checks the node's own.
//
// Every operation is idempotent, so the caller repeats it after an error. One thread at a time uses
// this class. Errors: as EtcdClient::run; replaced (etcd was wiped or restored, or holds another
// register); corrupt (a key has a value that no node has written).
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <vector>

#include "commit/protocol.hpp"
#include "ipc/etcd/etcd_client.hpp"

namespace cinnabar::ipc {

class EtcdRegister {
  public:
    // What a node remembers of a register.
    struct Known {
        uint64_t id = 0;
        uint64_t writes = 0;
        uint64_t own_writes = 0;
    };
    // What a node claims when it registers.
    struct Claim {
        uint64_t pool_token = 0;
        uint32_t since = 0;  // All its incarnations from this one on have decided in the register.
        bool replaces_pool = false;  // It may take the node id over from another pool.
        // The pool is a copy, and has skipped the incarnations after the first up to the second.
        uint32_t copied_after = 0, skipped_to = 0;
    };
    struct Question {
        commit::Inquiry inquiry;
        NodeId asker;
    };
    using Answer = std::function<void(NodeId asker, const commit::Message& message)>;

    EtcdRegister(EtcdClient& client, std::string prefix, const NodeLife& self);

    // This must succeed before anything else. If `expected.id` is 0 or `accepts_other` is set, it
    // takes the register that it finds, and creates one if there is none.
    Result<void> attach(const Known& expected, bool accepts_other);
    bool is_attached() const { return !register_value_.empty(); }
    const Known& known() const { return known_; }

    // Registers this incarnation, and fences all earlier writes of the node that are still in
    // flight. Returns the node's commits that have pending acknowledgements. Call it again after
    // any error. Errors: also already_exists (another pool or process has the node id).
    Result<std::vector<commit::Decide>> meet(const Claim& claim);

    // These two remove from their lists what they have completed, also if they fail later. The
    // decisions must be for distinct transactions.

    // Aborts each transaction that has not committed. It needs no meet().
    Result<void> inquire(std::vector<Question>& questions, const Answer& answer);
    // Commits each transaction that has not aborted, and deletes the acknowledged ones. If there
    // are decisions, it leaves the deletions that would take a further request and not fill it.
    Result<void> decide(std::vector<commit::Decide>& decisions, std::vector<Tid>& acknowledged,
                        const Answer& answer);

    // Deletes the abort keys of this node's transactions that `has_ended` accepts. The caller must
    // not pass those to decide() afterwards. It only reads if there are none.
    Result<void> collect_aborts(const std::function<bool(const Tid&)>& has_ended);

  private:
    enum class Access : uint8_t { read, write };

    Result<etcd::TxnResponse> run(etcd::TxnRequest request, Access access);
    Result<etcd::TxnResponse> run_fenced(etcd::TxnRequest request);
    Result<void> verify(const etcd::TxnResponse& response);
    Result<etcd::TxnResponse> create(uint64_t cluster_id);
    Result<etcd::NodeEntry> claim_entry(const etcd::RangeResponse& found, const Claim& claim) const;
    Result<std::vector<commit::Decide>> read_commits(const etcd::RangeResponse& found) const;
    Result<void> look_up(std::span<const Question> questions, std::vector<Question>& undecided,
                         const Answer& answer);
    Result<void> abort(std::span<const Question> questions, const Answer& answer);
    tl::unexpected<Error> refuse_as_restored(const std::string& register_value);
    tl::unexpected<Error> refuse(const std::string& what);

    std::string register_key() const { return prefix_ + "register"; }
    std::string node_key(NodeId node) const { return prefix_ + "node/" + text_of(node); }
    std::string commits_of(NodeId node) const { return prefix_ + "commit/" + text_of(node) + "/"; }
    std::string aborts_of(NodeId node) const { return prefix_ + "abort/" + text_of(node) + "/"; }

    EtcdClient& client_;
    const std::string prefix_;  // It ends with a slash.
    const NodeLife self_;
    const uint64_t process_token_;
    Known known_;
    // By default etcd allows 128 operations in a transaction, and a nested one gets what is left. A
    // few are kept for the keys that every request checks. A refusal halves the number.
    size_t operations_max_ = 120;
    std::string register_value_;
    std::string node_value_;
    int64_t fence_ = 0;  // The revision at which this process last wrote the node's key.
};

}  // namespace cinnabar::ipc
