// The transactions in progress at a node.
//
// Owns the protocol's state machine and the branches. Between steps, every transaction of the
// machine has a branch. One on the short path (promotion.hpp) has only that. A branch outlives
// its transaction while an owner refers to it. The caller of a method that names a transaction
// holds that shard's mutex. The others, except options(), need the whole mutex.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "base/check.hpp"
#include "base/tid_map.hpp"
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
        for (const Shard& shard : shards_.all()) CNB_CHECK(shard.empty());
        machine_ = std::move(machine);
    }

    // Returns null if the protocol does not know the transaction, or has forgotten it.
    const commit::Transaction* find(const Tid& tid) const { return machine_.find(tid); }
    // False if only an owner still refers to the branch.
    bool is_open(const Branch& branch) const {
        return branch.is_short() ? !branch.is_forgotten : find(branch.tid) != nullptr;
    }
    bool is_undecided(const Tid& tid) const {
        if (const Branch* branch = find_short(tid))
            return branch->path.stage == ShortState::Stage::working ||
                   branch->path.stage == ShortState::Stage::voting ||
                   branch->path.stage == ShortState::Stage::replied ||
                   branch->path.stage == ShortState::Stage::awaits_votes;
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr && transaction->outcome() == Outcome::undecided;
    }
    // True if the owner must not learn of the commit yet (commit/pending_applies.hpp).
    bool awaits_applies(const Branch& branch) const {
        if (branch.is_short()) return branch.is_root() && !branch.root().pending_applies.empty();
        const commit::Transaction* transaction = find(branch.tid);
        return transaction != nullptr && transaction->awaits_applies();
    }
    // True if the transaction still waits for the answer to this prepare request.
    bool awaits_vote(const Tid& tid, ServiceId service, uint32_t request) {
        Branch* const branch = find_branch(tid);
        if (branch == nullptr) return false;
        const Participation& part = branch->participation_of(service);
        if (branch->is_short())
            return part.path.is_asked && !part.path.has_answered && request == part.path.asked_as;
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr &&
               transaction->parts().services.is_asked(service, part.request_in_machine(request));
    }

    std::vector<std::reference_wrapper<Branch>> branches() {
        std::vector<std::reference_wrapper<Branch>> all;
        for (Shard& shard : shards_.all())
            shard.for_each([&](const Tid&, Branch& branch) { all.emplace_back(branch); });
        return all;
    }
    bool has_branch(const Tid& tid) const { return shards_.of(tid).find(tid) != nullptr; }
    Branch* find_branch(const Tid& tid) { return shards_.of(tid).find(tid); }
    Branch* find_short(const Tid& tid) const {
        Branch* const branch = shards_.of(tid).find(tid);
        return branch != nullptr && branch->is_short() ? branch : nullptr;
    }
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
        Branch& branch = shards_.of(tid)[tid];
        if (branch.tid != tid) branch.tid = tid;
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
        branch.handle = nullptr;
        branch.on_end = {};
        branch.abort_reason = nullptr;
        erase_if_unused(branch);
    }

  private:
    using Shard = TidMap<Branch>;

    void erase_if_unused(const Branch& branch) {
        if (branch.is_forgotten && !branch.has_owner) shards_.of(branch.tid).erase(branch.tid);
    }

    const commit::Options options_;
    ShardedMachine machine_;
    Sharded<Shard> shards_;
};

}  // namespace cinnabar::node
