// The transactions in progress at a node.
//
// Owns the protocol's state machine and the branches. Between steps, every transaction of the
// machine has a branch. A branch outlives its transaction while an owner refers to it. The node's
// mutex protects all of it, and the caller of every method but options() holds it.
#pragma once

#include <utility>

#include "base/check.hpp"
#include "commit/machine.hpp"
#include "node/branch.hpp"

namespace cinnabar::node {

class TransactionTable {
  public:
    explicit TransactionTable(const commit::Options& options)
        : options_(options), machine_(options) {}

    const commit::Options& options() const { return options_; }
    const commit::Machine& machine() const { return machine_; }
    void step(const commit::Event& event, commit::Effects& effects) {
        machine_.step(event, effects);
    }
    // Installs the machine that recovery has built. The caller opens its branches.
    void restore(commit::Machine machine) {
        CNB_CHECK(branches_.empty());
        machine_ = std::move(machine);
    }

    // Returns null if the protocol does not know the transaction, or has forgotten it.
    const commit::Transaction* find(const Tid& tid) const {
        const auto found = machine_.transactions().find(tid);
        return found == machine_.transactions().end() ? nullptr : &found->second;
    }
    bool is_undecided(const Tid& tid) const {
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr && transaction->outcome() == Outcome::undecided;
    }
    // True if the protocol still waits for the answer to this prepare request.
    bool awaits_vote(const Tid& tid, ServiceId service, uint32_t request) const {
        const commit::Transaction* transaction = find(tid);
        return transaction != nullptr && transaction->is_asked(service, request);
    }

    Branches& branches() { return branches_; }
    bool has_branch(const Tid& tid) const { return branches_.contains(tid); }
    Branch* find_branch(const Tid& tid) {
        const auto found = branches_.find(tid);
        return found == branches_.end() ? nullptr : &found->second;
    }
    // The branch must exist.
    const Branch& branch(const Tid& tid) const {
        const auto found = branches_.find(tid);
        CNB_CHECK(found != branches_.end(), {"transaction", tid.sequence});
        return found->second;
    }
    Branch& branch(const Tid& tid) { return const_cast<Branch&>(std::as_const(*this).branch(tid)); }

    // Creates the branch. If a forgotten transaction returns while its owner still refers to the
    // old branch, that branch is used again.
    Branch& open_branch(const Tid& tid) {
        Branch& branch = branches_[tid];
        branch.tid = tid;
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
        erase_if_unused(branch);
    }

  private:
    void erase_if_unused(const Branch& branch) {
        if (!branch.is_forgotten || branch.has_owner) return;
        const Tid tid = branch.tid;  // The key must not refer into the erased element.
        branches_.erase(tid);
    }

    const commit::Options options_;
    commit::Machine machine_;
    Branches branches_;
};

}  // namespace cinnabar::node
