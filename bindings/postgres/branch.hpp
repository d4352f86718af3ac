// One transaction's work in the database, from its first statement to the end of its session.
//
// Each phase has a call that sends and a call that waits. The node makes the first call at every
// database before it makes the second at any, so the servers work at the same time without another
// thread. A waiting call sends first if that has not happened. Any thread may call a branch.
#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

#include "postgres/ledger.hpp"
#include "postgres/reporter.hpp"
#include "postgres/resolver.hpp"
#include "postgres/session_pool.hpp"

namespace cinnabar::postgres {

class Branch {
  public:
    struct Parts {
        Ledger& ledger;
        SessionPool& pool;
        Resolver& resolver;
        const Reporter& reporter;
        std::chrono::milliseconds timeout;
        bool is_owner_remote;  // The owner of the transaction cannot be given a cause.
    };

    Branch(const Parts& parts, const Serial& serial, std::string gid)
        : parts_(parts), serial_(serial) {
        entry_.gid = std::move(gid);
    }

    // Errors: as Database::execute.
    Result<Rows> execute(const std::string& sql, const std::vector<Value>& parameters);
    // Call it after a statement has returned these rows. It may ask the server.
    bool may_have_written(const Rows& rows);
    // Makes a running statement return, and refuses further ones. It does not wait.
    void cancel() { is_cancelled_ = true; }

    void send_prepare();
    // An error is the cause of a vote to abort.
    Result<Vote> vote(const Question& question);

    void send_outcome(Ending how);
    // Returns the session. If the server does not confirm the outcome, the resolver takes over.
    void finish(Ending how);

  private:
    enum class Stage : uint8_t {
        active,     // The branch accepts statements.
        probing,    // The server was asked whether the branch has written.
        preparing,  // PREPARE TRANSACTION was sent.
        read_only,
        prepared,
        logged,     // The branch is prepared and in the ledger.
        failed,     // The branch is not prepared, and can only abort.
        unknown,    // PREPARE TRANSACTION may have succeeded, and the session is closed.
        ending,     // COMMIT or ROLLBACK was sent.
        resolving,  // COMMIT PREPARED or ROLLBACK PREPARED was sent.
    };

    // The caller holds the mutex.
    void start_prepare();
    void await_prepare();
    void fail_prepare(const Error& error);
    void start_outcome(Ending how);
    Result<Rows> receive(const std::atomic<bool>* cancelled = nullptr);

    const Parts parts_;
    const Serial serial_;
    std::atomic<bool> is_cancelled_ = false;
    std::mutex mutex_;  // It is held while the branch waits for the server.
    Stage stage_ = Stage::active;
    bool has_written_ = false;      // If this is false, only the server knows.
    std::optional<Error> failure_;  // The last error that did not merely follow from another.
    Entry entry_;
    std::unique_ptr<Session> session_;
};

}  // namespace cinnabar::postgres
