#include "postgres/resolver.hpp"

#include <algorithm>
#include <system_error>
#include <utility>

#include "os/thread.hpp"

namespace cinnabar::postgres {

namespace {

using State = Entry::State;

constexpr std::chrono::milliseconds kRetryDelayMin{2};
constexpr std::chrono::milliseconds kRetryDelayMax{1000};
// Longer waits are cut to this, so that adding one to the clock cannot overflow.
constexpr std::chrono::milliseconds kWaitMax = std::chrono::hours(24 * 365);

uint32_t restored_incarnation(const Node& node) {
    uint32_t restored = 0;
    for (const ServiceInfo& row : node.log()->services())
        restored = std::max(restored, row.restored);
    return restored;
}

const char* verb_for(State state) {
    return state == State::committed ? "COMMIT PREPARED" : "ROLLBACK PREPARED";
}

// Another backend is finishing the branch, or has just done so.
bool is_race(const Error& error) {
    return sqlstate_of(error) == "55000" || sqlstate_of(error) == "42704";
}

}  // namespace

Resolver::Resolver(Node& node, const Names& names, Ledger& ledger, SessionPool& pool,
                   const Reporter& reporter)
    : node_(node),
      names_(names),
      ledger_(ledger),
      pool_(pool),
      reporter_(reporter),
      restored_(restored_incarnation(node)) {}

// --- The thread ---------------------------------------------------------------------------------

Result<void> Resolver::start(std::unique_ptr<Session> session) {
    session_ = std::move(session);
    return os::start_thread([this] { run(); }).map([this](std::thread started) {
        thread_ = std::move(started);
    });
}

void Resolver::stop() {
    {
        std::lock_guard lock(mutex_);
        is_stopping_ = true;
    }
    changed_.notify_all();
    if (thread_.joinable()) thread_.join();
    showcase_.reset();
    if (session_) pool_.close(std::move(session_));
}

void Resolver::wake() {
    std::lock_guard lock(mutex_);
    ++requested_;
    changed_.notify_all();
}

void Resolver::wake_and_wait(std::chrono::milliseconds time) {
    std::unique_lock lock(mutex_);
    const uint64_t request = ++requested_;
    changed_.notify_all();
    changed_.wait_for(lock, time, [&] { return attempted_ >= request || is_stopping_; });
}

Result<void> Resolver::wait_until_settled(std::chrono::milliseconds time) {
    std::unique_lock lock(mutex_);
    const uint64_t request = requested_;
    if (changed_.wait_for(lock, std::min(time, kWaitMax), [&] { return settled_ >= request; }))
        return {};
    return fail(Errc::timed_out, obstacles_.empty()
                                     ? "the server is still finishing earlier work: wait longer"
                                     : *obstacles_.begin());
}

void Resolver::run() {
    std::chrono::milliseconds delay = kRetryDelayMin;
    std::unique_lock lock(mutex_);
    while (!is_stopping_) {
        const uint64_t request = requested_;
        const bool has_ever_settled = settled_ != 0;
        lock.unlock();

        pool_.close_expired();
        Pass pass;
        const auto done = renew_session().and_then([&] { return reconcile(pass); });
        if (!done) {
            pass.is_harmless =
                has_ever_settled && pass.obstacles.empty() && done.error().code != Errc::aborted &&
                (sqlstate_of(done.error()).empty() || can_retry_help(done.error())) &&
                ledger_.snapshot().detached.empty();
            pass.obstacles.insert("cannot finish prepared branches, and keeps trying: " +
                                  done.error().message);
        }
        const bool is_settled = pass.obstacles.empty() && !pass.must_repeat;
        report(pass);
        show(pass);

        lock.lock();
        obstacles_ = std::move(pass.obstacles);
        if (!pass.must_repeat || !done) attempted_ = request;
        if (is_settled) settled_ = request;
        changed_.notify_all();
        const auto is_woken = [&] { return is_stopping_ || requested_ != request; };
        while (!changed_.wait_for(lock, is_settled ? kRetryDelayMax : delay, is_woken) &&
               is_settled && has_current_session())
            pool_.close_expired();
        delay = is_settled ? kRetryDelayMin : std::min(2 * delay, kRetryDelayMax);
    }
}

void Resolver::report(const Pass& pass) {
    if (pass.is_harmless || (pass.obstacles.empty() && pass.must_repeat)) return;
    for (const std::string& obstacle : pass.obstacles)
        if (!alarmed_.contains(obstacle)) reporter_.alarm(obstacle);
    if (pass.obstacles.empty() && !alarmed_.empty()) reporter_.notice("all branches are finished");
    alarmed_ = pass.obstacles;
}

// --- One pass -----------------------------------------------------------------------------------

bool Resolver::has_current_session() const {
    return session_ && session_->is_reusable() && pool_.is_current(*session_);
}

// The login may have a default role, which has no right to terminate the login's backends.
Result<void> Resolver::renew_session() {
    if (!has_current_session() || !session_->ping()) {
        if (session_) pool_.close(std::move(session_));
        auto connected = pool_.connect();
        if (!connected) return fail(connected.error());
        session_ = std::move(*connected);
    }
    return session_->query("SET ROLE NONE").map([](const Rows&) {});
}

// The order of the three lists matters. The session of each detached entry was closed before the
// backends are listed, and a backend that is gone by then cannot add to the prepared branches.
Result<void> Resolver::reconcile(Pass& pass) {
    const auto [entries, history] = ledger_.snapshot();
    const auto has_stale_backends = terminate_stale_backends(pass);
    if (!has_stale_backends) return fail(has_stale_backends.error());
    auto prepared = list_prepared();
    if (!prepared) return fail(prepared.error());

    std::vector<Entry> absent;
    for (const Entry& entry : entries) {
        const auto listed = prepared->extract(entry.gid);
        if (entry.state == State::undecided) continue;
        if (listed) {
            if (auto done = resolve(entry.gid, listed.mapped(), entry.state, pass); !done)
                return done;
        } else if (entry.server != session_->server() && !has_ended_in_this_cluster(entry)) {
            pass.obstacles.insert(
                "the connection string leads to another database than the one with unfinished "
                "branches (system identifier/OID " +
                session_->server() + " instead of " + entry.server +
                "): connect to that one, or remove the service if it is gone for good");
        } else if (entry.xid != 0) {
            absent.push_back(entry);
        } else if (!*has_stale_backends) {
            ledger_.forget(entry.gid);
        }
    }
    for (const auto& [gid, owner] : *prepared)
        if (auto done = resolve_unlogged(gid, owner, history, pass); !done) return done;
    if (pass.obstacles.empty() && !pass.must_repeat) ledger_.set_reconciled();
    return verify(absent);
}

// The history is from before the branches were listed. An unknown outcome is stored, because a
// later incarnation could not recognise it as such.
Result<void> Resolver::resolve_unlogged(const std::string& gid, const Value& owner,
                                        const History& history, Pass& pass) {
    const auto serial = names_.serial_of(gid);
    if (!serial || ledger_.has_begun_in_this_run(*serial) != history.has_begun_in_this_run(*serial))
        return {};
    switch (history.verdict_on(*serial)) {
        case History::Verdict::in_progress: return {};
        case History::Verdict::presumed_aborted:
            return resolve(gid, owner, State::presumed_aborted, pass);
        case History::Verdict::committed:
            reporter_.notice("the committed branch " + one_line(gid) +
                             " has reappeared at the server, and is committed again");
            ledger_.hand_over({gid, 0, session_->server(), State::committed});
            return resolve(gid, owner, State::committed, pass);
        case History::Verdict::unknown: break;
    }
    ledger_.hand_over({gid, 0, session_->server(), State::unknown});
    if (auto written = ledger_.checkpoint(); !written)
        pass.obstacles.insert("cannot write a checkpoint: " + written.error().message);
    return resolve(gid, owner, State::unknown, pass);
}

// Returns whether there were any. The backends of a later incarnation are left alone.
Result<bool> Resolver::terminate_stale_backends(Pass& pass) {
    const auto backends = session_->query(
        "SELECT application_name FROM pg_catalog.pg_stat_activity"
        " WHERE application_name LIKE 'cinnabar:%'");
    if (!backends) return fail(backends.error());
    bool has_any = false;
    for (const std::vector<Value>& row : backends->values) {
        const std::string name = row[0].value_or("");
        const auto made = names_.serial_of(name);
        if (!made || made->incarnation > names_.incarnation() || pool_.is_open(name)) continue;
        has_any = true;
        const auto done = session_->query(
            "SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity"
            " WHERE application_name = $1",
            {name});
        if (session_->is_lost()) return fail(done.error());
        if (done)
            pass.must_repeat = true;
        else
            pass.obstacles.insert("cannot terminate the abandoned connection " + one_line(name) +
                                  ": " + done.error().message);
    }
    return has_any;
}

Result<Resolver::Prepared> Resolver::list_prepared() {
    const auto rows = session_->query(
        "SELECT gid, owner FROM pg_catalog.pg_prepared_xacts"
        " WHERE database = pg_catalog.current_database() AND gid LIKE 'cinnabar:%'");
    if (!rows) return fail(rows.error());
    Prepared prepared;
    for (const std::vector<Value>& row : rows->values) prepared[row[0].value_or("")] = row[1];
    return prepared;
}

// Returns an error only if the session is lost. One branch does not hold up the others.
Result<void> Resolver::resolve(const std::string& gid, const Value& owner, State state,
                               Pass& pass) {
    const uint32_t made = names_.serial_of(gid).value_or(Serial()).incarnation;
    if (state == State::unknown || (state == State::presumed_aborted && made <= restored_)) {
        pass.unknown.insert(gid);
        pass.obstacles.insert(
            "the outcome of branch " + one_line(gid) +
            " is unknown, because the pool or a server is a copy: find it at the other "
            "participants, and run COMMIT PREPARED or ROLLBACK PREPARED");
        return {};
    }
    // Only its owner may finish a branch, and a transaction may have run SET LOCAL ROLE.
    (void)session_->query("SELECT pg_catalog.set_config('role', $1, false)", {owner});
    const auto done = session_->query(session_->command(verb_for(state), gid));
    if (done)
        ledger_.forget(gid);
    else if (is_race(done.error()))
        pass.must_repeat = true;
    else if (!session_->is_lost())
        pass.obstacles.insert(std::string(verb_for(state)) + " of branch " + one_line(gid) +
                              " failed, and will be repeated: " + done.error().message);
    return session_->query("SET ROLE NONE").map([](const Rows&) {});
}

// pg_upgrade gives a cluster a new system identifier. It refuses prepared transactions, and keeps
// the outcomes of all others. Its mark is that every table was created after the branch, although
// some table has a relfrozenxid from before it.
bool Resolver::has_ended_in_this_cluster(const Entry& entry) {
    const bool is_same_cluster = session_->is_in_cluster_of(entry.server);
    const auto proof = session_->query(
        "SELECT pg_catalog.pg_xact_status($1::pg_catalog.xid8) <> 'in progress' AND ($2 OR"
        " pg_catalog.age($1::pg_catalog.xid8::pg_catalog.xid) BETWEEN"
        " pg_catalog.max(pg_catalog.age(a.xmin)) + 1 AND"
        " pg_catalog.max(pg_catalog.age(relfrozenxid)))"
        " FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON attrelid = c.oid"
        " WHERE c.oid >= 16384 AND relkind = 'r' AND attname = 'ctid'",
        {std::to_string(entry.xid), is_same_cluster ? "true" : "false"});
    return proof && proof->values.at(0).at(0) == "t";
}

// pg_xact_status fails for an id that the server has not assigned yet, so these are left out.
Result<void> Resolver::verify(const std::vector<Entry>& absent) {
    if (absent.empty()) return {};
    std::string xids;
    for (const Entry& entry : absent) xids += (xids.empty() ? "" : ",") + std::to_string(entry.xid);
    const auto statuses = session_->query(
        "SELECT CASE WHEN id < pg_catalog.pg_snapshot_xmax(pg_catalog.pg_current_snapshot())"
        " THEN COALESCE(pg_catalog.pg_xact_status(id), 'vacuumed') END"
        " FROM pg_catalog.unnest($1::pg_catalog.xid8[]) WITH ORDINALITY AS ids(id, place)"
        " ORDER BY place",
        {"{" + xids + "}"});
    if (!statuses) return fail(statuses.error());
    // The statuses are the primary's alone. A commit waits for the synchronous standbys to have all
    // WAL before it, but only if its transaction has written WAL itself.
    const auto replicated = session_->query(
        "SELECT pg_catalog.pg_logical_emit_message(true, 'cinnabar', '')"
        " WHERE pg_catalog.current_setting('synchronous_standby_names') <> ''");
    if (!replicated)
        return fail(replicated.error().code, "no synchronous standby has confirmed their end: " +
                                                 replicated.error().message);
    for (size_t i = 0; i < absent.size(); ++i) {
        const Value& actual = statuses->values.at(i).at(0);
        const std::string decided = absent[i].state == State::committed ? "committed" : "aborted";
        if (actual == "vacuumed")
            reporter_.notice("branch " + absent[i].gid +
                             " has ended, and VACUUM has since removed the record of its outcome");
        else if (actual != decided)
            reporter_.alarm("the log says that branch " + absent[i].gid + " has " + decided +
                            ", but " +
                            (actual == "committed" ? "it was committed at the server"
                             : actual == "aborted" ? "it was rolled back at the server"
                                                   : "the server has no record of its outcome") +
                            ": check the data and repair it by hand");
        ledger_.forget(absent[i].gid);
    }
    return {};
}

// A node lists resources only for transactions in progress, and enlisting in one that is in doubt
// would void its vote. So an empty local transaction holds a breadcrumb for each detached branch.
void Resolver::show(const Pass& pass) {
    std::set<std::string> texts;
    for (const std::string& gid : pass.unknown)
        texts.insert("branch " + one_line(gid) + " needs an operator");
    for (const Entry& entry : ledger_.snapshot().detached)
        if (!pass.unknown.contains(entry.gid) && entry.state != State::unknown)
            texts.insert("branch " + entry.gid + " awaits " +
                         (entry.state == State::undecided ? "its outcome" : verb_for(entry.state)));
    if (texts == shown_) return;
    std::optional<Transaction> next;
    if (!texts.empty()) {
        Breadcrumbs held(node_, next.emplace(node_.begin(kWaitMax)).tid());
        for (const std::string& text : texts) (void)held.user(reporter_.named(text), [] {});
    }
    showcase_ = std::move(next);
    shown_ = std::move(texts);
}

}  // namespace cinnabar::postgres
