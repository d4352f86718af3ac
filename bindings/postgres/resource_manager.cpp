#include "postgres/resource_manager.hpp"

#include <unistd.h>

#include <utility>

#include "postgres/statement.hpp"

namespace cinnabar::postgres {

ResourceManager::Run::Run(Node& opened, ResourceManager& manager)
    : node(opened),
      names(manager.ledger_.identity(), node.life().incarnation),
      pool(manager.options_, names, std::bind_front(&ResourceManager::connect, &manager)),
      resolver(node, names, manager.ledger_, pool, manager.reporter_) {}

ResourceManager::ResourceManager(std::string name, Options options)
    : Service(std::move(name), ServiceClass::two_phase, Keeps::records),
      options_(std::move(options)),
      process_(::getpid()),
      reporter_(Service::name()),
      ledger_([this](Bytes state, std::span<const Tid> open) { return checkpoint(state, open); },
              [this](Bytes record, uint16_t kind) { (void)append_hint(record, kind); }) {}

bool ResourceManager::is_forked() const {
    return ::getpid() != process_;
}

// --- Start and shutdown -------------------------------------------------------------------------

// An idle participant holds the log too, so it must react to the appends of others.
void ResourceManager::add_to(NodeOptions& options) {
    options.services.push_back(this);
    reporter_.use_callbacks_of(options);
    options.log.on_low_space = [this, others = options.log.on_low_space](const LowSpace& low) {
        if (may_checkpoint_) report(ledger_.checkpoint());
        if (others) others(low);
    };
}

Result<void> ResourceManager::recover(Replay& replay) {
    return ledger_.recover(replay).map_error(
        [&](Error error) { return reporter_.named(std::move(error)); });
}

// Each new session is checked, because the first commit at a new primary would hide the loss.
Result<std::unique_ptr<Session>> ResourceManager::connect(const std::string& name) {
    const Ledger::NewestCommit newest = ledger_.newest_commit();
    auto session = Session::connect(options_, name);
    if (!session || newest.xid == 0) return session;
    const bool is_same = (*session)->server() == newest.server;
    std::optional<bool> has_kept;
    if (is_same) has_kept = (*session)->has_kept(newest.xid, newest.position);
    const bool has_lost = !has_kept.value_or(true), has_all = has_kept.value_or(false);
    const bool is_reloaded = is_same ? (*session)->has_only_tables_after(newest.xid)
                                     : (*session)->is_in_cluster_of(newest.server);
    // A check that was interrupted has proved nothing, and the next session repeats it.
    if ((*session)->is_lost())
        return fail(Errc::unavailable, "the connection was lost while the server was checked");
    if ((has_all && !is_reloaded) || !ledger_.drop_newest_commit(newest)) return session;
    const std::string advice = ": compare its data with that of the other participants";
    if (has_lost)
        reporter_.alarm(
            "the server has lost committed branches, as after a restore or a failover "
            "to an asynchronous standby" +
            advice + ", and repair it by hand");
    else if (is_reloaded)
        reporter_.alarm(
            "the database or all its tables were created after the last commit, and may have "
            "been restored from an older dump" +
            advice);
    else
        reporter_.notice(
            "the server was replaced, upgraded or promoted, and cannot show that it "
            "has all committed branches; if it came from a backup or lagged" +
            advice);
    report(ledger_.checkpoint());
    return session;
}

// Returns null if the server is down, or only a standby answers. A server that has just come up or
// been promoted gets a second attempt.
Result<std::unique_ptr<Session>> ResourceManager::first_session(SessionPool& pool) const {
    auto session = pool.connect();
    for (int attempt = 1; !session && session.error().code == Errc::unavailable; ++attempt) {
        if (!Session::is_server_up(options_)) return nullptr;
        const bool may_pass =
            sqlstate_of(session.error()).empty() || can_retry_help(session.error());
        if (may_pass && Session::is_server_read_only(options_)) return nullptr;
        if (attempt == 2) return fail(Errc::permission, session.error().message);
        session = pool.connect();
    }
    return session;
}

Result<void> ResourceManager::open(Node& node) {
    if (run_)
        return fail(Errc::invalid_argument,
                    "the participant was opened before: construct a new one, and a new node");
    if (auto valid = Session::check(options_); !valid) return valid;
    ledger_.start_run(node.life().incarnation);
    // Recovery must know the identity before a server does. A full log does not stop a later run.
    if (auto written = ledger_.checkpoint();
        !written && (ledger_.is_identity_new() || written.error().code != Errc::full))
        return written;
    may_checkpoint_ = true;
    if (node.log() == nullptr)
        return fail(Errc::failed, "the participant belongs to another node than this one");

    auto run = std::make_unique<Run>(node, *this);
    auto session = first_session(run->pool);
    if (!session) return fail(session.error());
    if (auto started = run->resolver.start(std::move(*session)); !started) return started;
    {
        std::lock_guard lock(mutex_);
        run_ = std::move(run);
    }
    run_->resolver.wake_and_wait(options_.timeout);
    return {};
}

// After this checkpoint the next run has nothing to verify.
void ResourceManager::close() {
    run_->resolver.stop();
    run_->pool.close_idle();
    report(ledger_.checkpoint());
}

Result<void> ResourceManager::wait_until_settled(std::chrono::milliseconds time) {
    return run_->resolver.wait_until_settled(time);
}

// Every append to a full log reports that already, and causes another attempt.
void ResourceManager::report(const Result<void>& checkpoint) const {
    if (!checkpoint && checkpoint.error().code != Errc::full)
        reporter_.alarm("cannot write a checkpoint: " + checkpoint.error().message);
}

// --- Transactions -------------------------------------------------------------------------------

// The enlistment lasts for one statement. Between statements the node can therefore roll the
// branch back at the deadline, which ends a deadlock between servers.
Result<Rows> ResourceManager::execute(const Tid& tid, const std::string& sql,
                                      const std::vector<Value>& parameters) {
    // The server cannot tell a transaction's handlers apart, so they take turns on the database.
    // A turn lasts until its handler returns, and the lock itself is not needed.
    auto work = turns_.acquire(tid, {text_of(tid)});
    turns_.release(tid);
    if (!work) return fail(work.error());
    auto rows = check_statement(sql, parameters)
                    .and_then([&] { return find_or_begin(tid); })
                    .and_then([&](const auto& branch) {
                        auto answer = branch->execute(sql, parameters);
                        if (answer && branch->may_have_written(*answer)) work->note_write();
                        return answer;
                    });
    if (!rows && (rows.error().code != Errc::aborted || sqlstate_of(rows.error()).empty()))
        work->doom();
    return rows;
}

std::shared_ptr<Branch> ResourceManager::find(const Tid& tid) {
    std::lock_guard lock(mutex_);
    const auto found = branches_.find(tid);
    return found == branches_.end() ? nullptr : found->second;
}

// The `immediate` handler runs before any vote is requested, or at an abort even while a statement
// runs. The `delayed` one runs after every end(), and also for a branch that voted read-only.
Result<std::shared_ptr<Branch>> ResourceManager::find_or_begin(const Tid& tid) {
    std::lock_guard lock(mutex_);
    if (const auto found = branches_.find(tid); found != branches_.end()) return found->second;
    if (ledger_.is_undecided(tid))
        return fail(Errc::ended, "an earlier run has prepared the branch of " + text_of(tid));
    const Serial serial = ledger_.begin_branch();
    const std::string gid = run_->names.branch(serial.number, tid);
    const auto branch =
        std::make_shared<Branch>(Branch::Parts{ledger_, run_->pool, run_->resolver, reporter_,
                                               options_.timeout, tid.birth != run_->node.life()},
                                 serial, gid);
    auto registered =
        run_->node.on_end(tid, ServiceClass::delayed, reporter_.named("branch " + gid),
                          [this, tid, branch](Ending how) { finish(tid, *branch, how); });
    if (registered)
        registered =
            run_->node.on_end(tid, ServiceClass::immediate, reporter_.named("accepts statements"),
                              [branch](Ending how) {
                                  how == Ending::begins ? branch->send_prepare() : branch->cancel();
                              });
    if (registered) return branches_[tid] = branch;
    ledger_.end_branch(serial, false);
    return fail(registered.error());
}

// A branch is missing if it was refused, or if the program has reclaimed it.
std::optional<Vote> ResourceManager::vote(const Question& question) {
    const auto branch = find(question.tid());
    if (!branch) return ledger_.is_undecided(question.tid()) ? Vote::recoverable : Vote::abort;
    const auto vote = branch->vote(question);
    if (vote) return *vote;
    question.explain_abort(
        fail(Errc::aborted, "service '" + name() + "' votes to abort: " + vote.error().message)
            .value());
    return Vote::abort;
}

// The outcome must be in the ledger before this returns, because the next checkpoint releases the
// transaction's records.
void ResourceManager::end(const Tid& tid, Ending how) {
    const bool is_logged = ledger_.is_undecided(tid);
    ledger_.decide(tid, how == Ending::committed ? Entry::State::committed : Entry::State::aborted);
    if (const auto branch = find(tid)) return branch->send_outcome(how);
    std::lock_guard lock(mutex_);
    if (is_logged && run_) run_->resolver.wake();
}

void ResourceManager::finish(const Tid& tid, Branch& branch, Ending how) {
    branch.finish(how);
    {
        std::lock_guard lock(mutex_);
        branches_.erase(tid);
    }
    report(ledger_.checkpoint_if_due());
}

}  // namespace cinnabar::postgres
