// The transactions in progress at a node.
//
// Owns the protocol's state machine and the branches. Between steps, every transaction of the
// machine has a branch. A branch outlives its transaction while an owner refers to it. The caller
// of a method that names a transaction holds that shard's mutex. The others, except options(), need
// the whole mutex.
#pragma once

#include <functional>
#include <unordered_map>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "node/branch.hpp"
#include "node/sharded_machine.hpp"

namespace cinnabar::node {

class TransactionTable {
  public:
    explicit TransactionTable(const commit::Options& options)
        : options_(options), machine_(options) {}

    const commit::Options& options() const { return options_; }
    ShardedMachine& machine() { return machine_; }
    const ShardedMachine& machine() const { return machine_; }
    // Installs the machine that recovery has built. The caller opens its branches.
    void restore(ShardedMachine machine) {
        for (const Shard& shard : shards_.all()) CNB_CHECK(shard.branches.empty());
        machine_ = std::move(machine);
    }

    // Returns null if the protocol does not know the transaction, or has forgotten it.
    const commit::Transaction* find(const Tid& tid) const { return machine_.find(tid); }
    bool is_undecided(const Tid& tid) const {
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr && transaction->outcome() == Outcome::undecided;
    }
    // True if the protocol still waits for the answer to this prepare request.
    bool awaits_vote(const Tid& tid, ServiceId service, uint32_t request) const {
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr && transaction->is_asked(service, request);
    }

    std::vector<std::reference_wrapper<Branch>> branches() {
        std::vector<std::reference_wrapper<Branch>> all;
        for (Shard& shard : shards_.all())
            for (auto& [tid, branch] : shard.branches) all.emplace_back(branch);
        return all;
    }
    bool has_branch(const Tid& tid) const { return shards_.of(tid).branches.contains(tid); }
    Branch* find_branch(const Tid& tid) { return shards_.of(tid).find(tid); }
    // The branch must exist.
    const Branch& branch(const Tid& tid) const {
        const Branch* const found = shards_.of(tid).find(tid);
        CNB_CHECK(found != nullptr, {"transaction", tid.sequence});
        return *found;
    }
    Branch& branch(const Tid& tid) { return const_cast<Branch&>(std::as_const(*this).branch(tid)); }

    // Creates the branch. If a forgotten transaction returns while its owner still refers to the
    // old branch, that branch is used again.
    Branch& open_branch(const Tid& tid) {
        Shard& shard = shards_.of(tid);
        Branch& branch = shard.branches.try_emplace(tid, tid).first->second;
        shard.newest = &branch;
        branch.is_forgotten = false;
        return branch;
    }
    // The protocol and the owner each give up the branch. The second of these calls erases it.
    void close_branch(Branch& branch) {
        branch.is_forgotten = true;
        erase_if_unused(branch);
    }
    void release_owner(Branch& branch) {
        branch.has_owner = false;
        branch.on_end = {};
        branch.abort_reason = nullptr;
        erase_if_unused(branch);
    }

  private:
    struct Shard {
        std::unordered_map<Tid, Branch> branches;
        // The branch that was opened last, if it still exists. A thread has a shard to itself and
        // usually one transaction at a time, so most lookups are for this one.
        Branch* newest = nullptr;

        Branch* find(const Tid& tid) const {
            if (newest != nullptr && newest->tid == tid) return newest;
            const auto found = branches.find(tid);
            return found == branches.end() ? nullptr : const_cast<Branch*>(&found->second);
        }
    };

    void erase_if_unused(const Branch& branch) {
        if (!branch.is_forgotten || branch.has_owner) return;
        const Tid tid = branch.tid;  // The key must not refer into the erased element.
        Shard& shard = shards_.of(tid);
        if (shard.newest == &branch) shard.newest = nullptr;
        shard.branches.erase(tid);
    }

    const commit::Options options_;
    ShardedMachine machine_;
    Sharded<Shard> shards_;
};

}  // namespace cinnabar::node
