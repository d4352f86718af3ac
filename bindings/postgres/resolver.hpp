// Reconciles the server with the ledger, in a thread and on a connection of its own. It runs at the
// start and after a failure, and repeats its pass until nothing is left. A pass has three steps:
//
// 1. It terminates the backends of earlier incarnations and of lost connections. Such a backend may
//    still be running PREPARE TRANSACTION, so an empty list of branches is final only without them.
// 2. It commits or rolls back the branches in pg_prepared_xacts that have an outcome in the ledger
//    or in its history. No abort is presumed for the time before the pool was restored.
// 3. It asks pg_xact_status about decided branches that are no longer prepared. That distinguishes
//    a lost answer from a branch that was resolved by hand. They stay in the ledger until the
//    synchronous standbys have that state too.
//
// Between passes, the thread closes expired sessions and watches for a restart or a failover.
// Any thread may call it.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "postgres/ledger.hpp"
#include "postgres/names.hpp"
#include "postgres/reporter.hpp"
#include "postgres/session_pool.hpp"

namespace cinnabar::postgres {

class Resolver {
  public:
    Resolver(Node& node, const Names& names, Ledger& ledger, SessionPool& pool,
             const Reporter& reporter);
    ~Resolver() { stop(); }

    // Starts the thread with this session, which may be null. Errors: no_resource.
    Result<void> start(std::unique_ptr<Session> session);
    // The resolver does not use the node after this call.
    void stop();

    // Requests a pass.
    void wake();
    // Requests a pass, and waits until one has done all that it can do for now.
    void wake_and_wait(std::chrono::milliseconds time);
    // Waits until a pass leaves nothing to do. Errors: timed_out.
    Result<void> wait_until_settled(std::chrono::milliseconds time);

  private:
    struct Pass {
        bool must_repeat = false;  // The server is still finishing something, so no alarm is due.
        bool is_harmless = false;  // The server is down, but no branch is known to wait for it.
        std::set<std::string> obstacles;  // Each raises an alarm when it first appears.
        std::set<std::string> unknown;    // Prepared branches that need an operator.
    };
    using Prepared = std::map<std::string, Value>;  // The owner of each gid.

    void run();
    bool has_current_session() const;
    Result<void> renew_session();
    Result<void> reconcile(Pass& pass);
    Result<bool> terminate_stale_backends(Pass& pass);
    Result<Prepared> list_prepared();
    Result<void> resolve_unlogged(const std::string& gid, const Value& owner,
                                  const History& history, Pass& pass);
    Result<void> resolve(const std::string& gid, const Value& owner, Entry::State state,
                         Pass& pass);
    bool has_ended_in_this_cluster(const Entry& entry);
    Result<void> verify(const std::vector<Entry>& absent);
    void report(const Pass& pass);
    void show(const Pass& pass);

    Node& node_;
    const Names& names_;
    Ledger& ledger_;
    SessionPool& pool_;
    const Reporter& reporter_;
    const uint32_t restored_;  // The pool may lack outcomes of incarnations up to this one.

    // The thread owns these.
    std::unique_ptr<Session> session_;
    std::optional<Transaction> showcase_;
    std::set<std::string> shown_, alarmed_;

    std::mutex mutex_;
    std::condition_variable changed_;
    bool is_stopping_ = false;
    // Requests are numbered. A pass serves all that were made before it began.
    uint64_t requested_ = 1, attempted_ = 0, settled_ = 0;
    std::set<std::string> obstacles_;
    std::thread thread_;
};

}  // namespace cinnabar::postgres
