#include "postgres/branch.hpp"

#include <cstdlib>
#include <utility>

namespace cinnabar::postgres {

namespace {

// The second field shows, at the cost of a stat call, whether there may be foreign tables.
constexpr const char* kProbe =
    "SELECT pg_catalog.pg_current_xact_id_if_assigned(),"
    " pg_catalog.pg_relation_size('pg_catalog.pg_foreign_table')";
// A write to a foreign table assigns no transaction id, but holds a lock. This assigns one, so the
// branch goes on to PREPARE TRANSACTION, which the foreign-data wrapper can refuse.
constexpr const char* kForeignProbe =
    "SELECT CASE WHEN EXISTS (SELECT FROM pg_catalog.pg_locks"
    " JOIN pg_catalog.pg_foreign_table ON ftrelid = relation"
    " WHERE pid = pg_catalog.pg_backend_pid() AND mode NOT IN ('AccessShareLock', 'RowShareLock'))"
    " THEN pg_catalog.pg_current_xact_id() END";

bool reports_changed_rows(const Rows& rows) {
    const std::string& tag = rows.command;
    return rows.count > 0 && (tag.starts_with("INSERT") || tag.starts_with("UPDATE") ||
                              tag.starts_with("DELETE") || tag.starts_with("MERGE"));
}

// These change no data. They also take no snapshot, which a probe after them would.
bool is_setting_or_lock(const Rows& rows) {
    const std::string& tag = rows.command;
    return tag == "SET" || tag == "RESET" || tag == "SHOW" || tag == "LOCK TABLE";
}

// A violated constraint, a serialization failure and an earlier error are the program's business.
bool is_ordinary_refusal(const Error& error) {
    const std::string_view sqlstate = sqlstate_of(error);
    return sqlstate.starts_with("23") || sqlstate.starts_with("40") || is_ignored_statement(error);
}

}  // namespace

// The backend of a lost session may hold locks or wait for some, until the resolver terminates it.
Result<Rows> Branch::receive(const std::atomic<bool>* cancelled) {
    auto rows = session_->receive(cancelled);
    if (session_->is_lost()) {
        parts_.pool.discard(std::move(session_));
        parts_.resolver.wake();
    }
    if (rows) return rows;
    if (failure_ && is_ignored_statement(rows.error()))
        return fail(with_cause(rows.error(), *failure_));
    failure_ = rows.error();
    return rows;
}

Result<Rows> Branch::execute(const std::string& sql, const std::vector<Value>& parameters) {
    std::lock_guard lock(mutex_);
    if (is_cancelled_ || stage_ == Stage::failed)
        return fail(Errc::ended, "the transaction can only abort, and accepts no statement");
    if (stage_ != Stage::active)
        return fail(Errc::ended, "the commit has begun, so the branch accepts no statement");
    const bool is_first = !session_;
    if (is_first) {
        auto borrowed = parts_.pool.borrow(is_cancelled_);
        if (!borrowed) {
            stage_ = Stage::failed;
            return fail(borrowed.error());
        }
        if (parts_.ledger.has_branch_outside((*borrowed)->server())) {
            stage_ = Stage::failed;
            parts_.pool.give_back(std::move(*borrowed));
            return fail(Errc::invalid_argument,
                        "the connection string leads to another database than the one with "
                        "unfinished branches: connect to that one first");
        }
        session_ = std::move(*borrowed);
        entry_.server = session_->server();
    }
    session_->send(sql, parameters, is_first);
    auto rows = receive(&is_cancelled_);
    if (!session_) stage_ = Stage::failed;
    has_written_ |= rows && reports_changed_rows(*rows);
    return rows;
}

// A SELECT can write through a function. Only the server knows that, and only for a whole branch.
// Handlers are rare at the owner's node, so the probe is saved there.
bool Branch::may_have_written(const Rows& rows) {
    if (is_setting_or_lock(rows)) return false;
    std::lock_guard lock(mutex_);
    if (has_written_ || !parts_.is_owner_remote || stage_ != Stage::active || !session_)
        return true;
    session_->send(kProbe);
    const auto answer = receive(&is_cancelled_);
    if (!session_) stage_ = Stage::failed;
    if (!answer) return true;
    has_written_ = answer->values.at(0).at(0).has_value();
    const bool has_foreign_tables = answer->values[0].at(1) != "0";
    return has_written_ || has_foreign_tables;
}

// --- The first phase ----------------------------------------------------------------------------

void Branch::send_prepare() {
    std::lock_guard lock(mutex_);
    start_prepare();
}

void Branch::start_prepare() {
    if (stage_ != Stage::active) return;
    if (!session_) {
        stage_ = Stage::read_only;
    } else if (has_written_) {
        session_->send_prepare(entry_.gid);
        stage_ = Stage::preparing;
    } else {
        session_->send(kProbe);
        stage_ = Stage::probing;
    }
}

void Branch::await_prepare() {
    if (stage_ != Stage::probing && stage_ != Stage::preparing) return;
    auto answer = receive();
    if (answer && !answer->values.at(0).at(0) && answer->values[0].at(1) != "0") {
        session_->send(kForeignProbe);
        answer = receive();
    }
    if (!answer) return fail_prepare(answer.error());
    const Value& xid = answer->values.at(0).at(0);
    if (!xid) {
        stage_ = Stage::read_only;
    } else if (stage_ == Stage::preparing) {
        entry_.xid = std::strtoull(xid->c_str(), nullptr, 10);
        entry_.position = session_->accept_prepared(*answer);
        stage_ = Stage::prepared;
    } else {
        has_written_ = true;
        stage_ = Stage::active;
    }
}

// An error does not prove that nothing was prepared: a cancellation can arrive just afterwards.
void Branch::fail_prepare(const Error& error) {
    const std::string text = "branch " + entry_.gid + " votes to abort: " + error.message;
    if (is_ordinary_refusal(error)) {
        stage_ = Stage::failed;
        const bool needs_attention =
            parts_.is_owner_remote && !is_ignored_statement(error) && !can_retry_help(error);
        return needs_attention ? parts_.reporter.alarm(text) : parts_.reporter.notice(text);
    }
    stage_ = stage_ == Stage::preparing ? Stage::unknown : Stage::failed;
    if (session_) parts_.pool.discard(std::move(session_));
    parts_.reporter.alarm(text);
}

// A prepared branch accepts no statement, so it does not vote while further calls are expected.
Result<Vote> Branch::vote(const Question& question) {
    std::lock_guard lock(mutex_);
    if (question.is_early() && stage_ == Stage::active) return Vote::none;
    do {
        start_prepare();
        await_prepare();
    } while (stage_ == Stage::active);

    if (stage_ == Stage::read_only) return Vote::read_only;
    if (stage_ == Stage::prepared) {
        if (auto added = parts_.ledger.add(question, entry_); !added) {
            parts_.reporter.alarm("branch " + entry_.gid +
                                  " votes to abort: " + added.error().message);
            return fail(std::move(added.error()));
        }
        stage_ = Stage::logged;
    }
    if (stage_ == Stage::logged) return Vote::recoverable;
    if (failure_) return fail(*failure_);
    return Vote::abort;
}

// --- The second phase ---------------------------------------------------------------------------

void Branch::send_outcome(Ending how) {
    std::lock_guard lock(mutex_);
    start_outcome(how);
}

void Branch::start_outcome(Ending how) {
    await_prepare();  // The transaction may have aborted before this branch was asked to vote.
    const bool commits = how == Ending::committed;
    entry_.state = commits ? Entry::State::committed : Entry::State::aborted;
    if (!session_ || stage_ == Stage::ending || stage_ == Stage::resolving) return;
    if (stage_ == Stage::prepared || stage_ == Stage::logged) {
        session_->send(
            session_->command(commits ? "COMMIT PREPARED" : "ROLLBACK PREPARED", entry_.gid));
        stage_ = Stage::resolving;
    } else {
        session_->send_end(commits);
        stage_ = Stage::ending;
    }
}

void Branch::finish(Ending how) {
    std::lock_guard lock(mutex_);
    start_outcome(how);
    const Result<Rows> answer = session_ ? receive() : fail(Errc::unavailable, {});
    const bool has_answered = session_ != nullptr;
    if (!answer && stage_ == Stage::ending) {
        if (session_) parts_.pool.discard(std::move(session_));  // Its state was not reset.
        if (how == Ending::committed)
            parts_.reporter.alarm(
                "COMMIT of the read-only branch " + entry_.gid +
                " failed, so its notifications may be lost: " + answer.error().message);
    }
    if (session_) parts_.pool.give_back(std::move(session_));
    const bool may_have_prepared = stage_ == Stage::resolving || stage_ == Stage::unknown;
    if (may_have_prepared)
        answer ? parts_.ledger.forget(entry_.gid) : parts_.ledger.hand_over(entry_);
    parts_.ledger.end_branch(serial_, may_have_prepared);
    if (!may_have_prepared || answer) return;
    // While the server answers, the owner should see its commit when Transaction::commit returns.
    if (has_answered)
        parts_.resolver.wake_and_wait(parts_.timeout);
    else
        parts_.resolver.wake();
}

}  // namespace cinnabar::postgres
