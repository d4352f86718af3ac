#include "postgres/session.hpp"

#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <utility>

#include "postgres/statement.hpp"

namespace cinnabar::postgres {

namespace {

// pg_xact_status and xid8 exist from this version on.
constexpr int kServerVersionMin = 130'000;
// A wait notices its cancellation and its deadline within this time.
constexpr int kPollMilliseconds = 20;
// A new connection costs less than a longer wait for an old one.
constexpr std::chrono::milliseconds kPingTimeout{1000};

Error error_with(Errc code, std::string message) {
    return fail(code, std::move(message)).value();
}

// Calls libpq with the connection parameters. Later ones take precedence, so the connection string
// may override the timeouts but not the name. TCP gives up on a silent host after 20 seconds.
template <class Call>
auto with_parameters(const Options& options, const std::string& name, const char* target,
                     Call call) {
    const std::string seconds =
        std::to_string(std::chrono::ceil<std::chrono::seconds>(options.timeout).count());
    const std::array<const char*, 8> keys = {
        "connect_timeout", "keepalives_idle",  "keepalives_interval", "tcp_user_timeout",
        "dbname",          "application_name", "target_session_attrs"};
    const std::array<const char*, 8> values = {
        seconds.c_str(), "10", "2", "20000", options.connection.c_str(), name.c_str(), target};
    return call(keys.data(), values.data(), 1);
}

// Such a message has the form "FATAL:  text" in every language.
bool has_server_message(const PGconn* connection) {
    return std::string_view(PQerrorMessage(connection)).find(":  ") != std::string_view::npos;
}

// A standby is left for a primary among the other hosts of the connection string. A refused login
// is repeated once, because libpq cannot be made verbose before a blocking connect.
Result<PGconn*> log_in(const Options& options, const std::string& name) {
    std::unique_ptr<PGconn, void (*)(PGconn*)> connection(
        with_parameters(options, name, nullptr, PQconnectdbParams), PQfinish);
    const char* const is_standby = PQparameterStatus(connection.get(), "in_hot_standby");
    if (is_standby != nullptr && is_standby == std::string_view("on")) {
        decltype(connection) primary(with_parameters(options, name, "primary", PQconnectdbParams),
                                     PQfinish);
        if (PQstatus(primary.get()) == CONNECTION_OK || has_server_message(primary.get()))
            connection = std::move(primary);
    }
    const std::string message = PQerrorMessage(connection.get());
    if (PQstatus(connection.get()) != CONNECTION_OK && has_server_message(connection.get())) {
        PQsetErrorVerbosity(connection.get(), PQERRORS_VERBOSE);
        PQreset(connection.get());
    }
    if (PQstatus(connection.get()) == CONNECTION_OK && PQsetnonblocking(connection.get(), 1) == 0)
        return connection.release();
    return fail(connection_error(message, PQerrorMessage(connection.get())));
}

// An LSN is written as two hexadecimal halves, such as 16/B374D848.
uint64_t lsn_of(const Value& text) {
    if (!text) return 0;
    char* rest = nullptr;
    const uint64_t high = std::strtoull(text->c_str(), &rest, 16);
    return *rest == '/' ? high << 32 | std::strtoull(rest + 1, nullptr, 16) : 0;
}

uint32_t number_of(const Value& text, int base) {
    return static_cast<uint32_t>(std::strtoul(text.value_or("0").c_str(), nullptr, base));
}

void read_result(PGresult* result, Rows& rows) {
    rows.command = PQcmdStatus(result);
    rows.count = std::strtoull(PQcmdTuples(result), nullptr, 10);
    if (PQresultStatus(result) != PGRES_TUPLES_OK || !rows.values.empty()) return;
    rows.values.assign(static_cast<size_t>(PQntuples(result)), {});
    for (int row = 0; row < PQntuples(result); ++row)
        for (int column = 0; column < PQnfields(result); ++column)
            rows.values[static_cast<size_t>(row)].push_back(
                PQgetisnull(result, row, column) ? Value()
                                                 : Value(PQgetvalue(result, row, column)));
}

}  // namespace

// libpq's explanation is left out, because it quotes the string, which may hold a password.
Result<void> Session::check(const Options& options) {
    if (options.timeout <= std::chrono::milliseconds(0) || options.timeout > std::chrono::hours(24))
        return fail(Errc::invalid_argument, "the timeout must be from 1 ms to 24 hours");
    if (options.idle_time < std::chrono::milliseconds(0))
        return fail(Errc::invalid_argument, "idle_time must not be negative");
    PQconninfoOption* const parsed = PQconninfoParse(options.connection.c_str(), nullptr);
    const bool is_valid = parsed != nullptr && options.connection.find('\0') == std::string::npos;
    PQconninfoFree(parsed);
    if (is_valid) return {};
    return fail(Errc::invalid_argument,
                "the connection string is not valid: write 'host=HOST dbname=NAME' or "
                "'postgresql://HOST/NAME'");
}

bool Session::is_server_up(const Options& options) {
    return with_parameters(options, "", nullptr, PQpingParams) == PQPING_OK;
}

bool Session::is_server_read_only(const Options& options) {
    Session probe(with_parameters(options, "cinnabar", "any", PQconnectdbParams), "cinnabar",
                  options.timeout);
    if (PQstatus(probe.connection_.get()) != CONNECTION_OK) return false;
    const auto answer = probe.query("SHOW transaction_read_only");
    return answer && answer->values.at(0).at(0) == "on";
}

Session::Session(pg_conn* connection, std::string name, std::chrono::milliseconds timeout)
    : connection_(connection, PQfinish), name_(std::move(name)), timeout_(timeout) {}

Result<std::unique_ptr<Session>> Session::connect(const Options& options, std::string name) {
    const auto connection = log_in(options, name);
    if (!connection) return fail(connection.error());
    std::unique_ptr<Session> session(new Session(*connection, std::move(name), options.timeout));
    PQsetNoticeReceiver(*connection, on_notice, session.get());
    if (auto suitable = session->check_server(); !suitable) return fail(suitable.error());
    session->read_wal_position();
    if (auto read = session->read_settings(); !read)
        return fail(Errc::unavailable, read.error().message);
    return session;
}

// A command whose wait for a synchronous standby is cancelled succeeds, with only this warning. It
// has no SQLSTATE of its own, and its text is translated.
void Session::on_notice(void* session, const PGresult* notice) {
    const char* const function = PQresultErrorField(notice, PG_DIAG_SOURCE_FUNCTION);
    if (function != nullptr && function == std::string_view("SyncRepWaitForLSN"))
        static_cast<Session*>(session)->loss_ = error_with(
            Errc::timed_out, "the server has stopped waiting for its synchronous standby");
}

Result<void> Session::check_server() {
    if (PQserverVersion(connection_.get()) < kServerVersionMin)
        return fail(Errc::invalid_argument, "the server must be PostgreSQL 13 or later");
    const auto facts = query(
        "SELECT pg_catalog.current_setting('max_prepared_transactions'),"
        " pg_catalog.pg_is_in_recovery(),"
        " pg_catalog.concat(system_identifier, '/', oid),"
        " LEAST(pg_catalog.current_setting('max_connections')::int -"
        " pg_catalog.current_setting('superuser_reserved_connections')::int,"
        " NULLIF(datconnlimit, -1), (SELECT NULLIF(rolconnlimit, -1) FROM pg_catalog.pg_roles"
        " WHERE rolname = SESSION_USER)), CURRENT_USER,"
        " pg_catalog.has_function_privilege('pg_catalog.pg_advisory_unlock_all()', 'EXECUTE')"
        " FROM pg_catalog.pg_control_system(), pg_catalog.pg_database"
        " WHERE datname = pg_catalog.current_database()");
    if (!facts) return fail(Errc::unavailable, facts.error().message);
    if (facts->values.empty()) return fail(Errc::unavailable, "the database has been dropped");
    const std::vector<Value>& row = facts->values[0];
    if (row[0] == "0")
        return fail(Errc::invalid_argument,
                    "max_prepared_transactions is 0, which disables two-phase commit: run ALTER "
                    "SYSTEM SET max_prepared_transactions = 100 (as many as max_connections) and "
                    "restart the server");
    if (row[1] == "t")
        return fail(
            Errc::unavailable,
            "the server is a standby: promote it, or add the primary to the connection string");
    server_ = row[2].value_or("");
    role_ = row[4];
    if (row[5] == "t") unlock_ = "pg_catalog.pg_advisory_unlock_all()";
    connection_limit_ = number_of(row[3], 10);
    return {};
}

// The timeline stays 0 where these functions are not available.
void Session::read_wal_position() {
    const auto facts = query(
        "SELECT pg_catalog.left(pg_catalog.pg_walfile_name(lsn), 8), lsn,"
        " pg_catalog.pg_last_wal_replay_lsn(), pg_catalog.pg_last_wal_receive_lsn(),"
        " (EXTRACT(epoch FROM pg_catalog.pg_postmaster_start_time()) * 1000000)::bigint"
        " FROM pg_catalog.pg_current_wal_insert_lsn() AS lsn");
    if (!facts) return;
    const std::vector<Value>& row = facts->values.at(0);
    connected_at_ = {number_of(row[0], 16), lsn_of(row[1]),
                     std::strtoull(row[4].value_or("0").c_str(), nullptr, 10)};
    replayed_to_ = lsn_of(row[2]);
    was_standby_ = row[3].has_value();
}

// Unless it is promoted, a server accepts connections only after a checkpoint at the end of its
// WAL. The next checkpoint erases that evidence, but the end of a recovery is known until a
// restart.
bool Session::has_started_before(uint64_t lsn) {
    if (replayed_to_ != 0) return replayed_to_ <= lsn;
    const auto checkpoint = query("SELECT redo_lsn FROM pg_catalog.pg_control_checkpoint()");
    return checkpoint && lsn_of(checkpoint->values.at(0).at(0)) <= lsn;
}

// The server refuses an id that it has not assigned. Others may have reused the id since, which the
// position shows: a later run of the server must have started after it. A start after it proves
// nothing on a new timeline, unless that start is the only promotion since.
std::optional<bool> Session::has_kept(uint64_t xid, const WalPosition& position) {
    const auto status = query("SELECT pg_catalog.pg_xact_status($1)", {std::to_string(xid)});
    if (status ? status->values.at(0).at(0) == "aborted" : sqlstate_of(status.error()) == "22023")
        return false;
    if (connected_at_.timeline == 0 || position.timeline == 0) return true;
    if (connected_at_.timeline < position.timeline || connected_at_.lsn <= position.lsn)
        return false;
    const bool is_promoted = connected_at_.timeline > position.timeline;
    const bool has_restarted =
        position.server_start != 0 && position.server_start != connected_at_.server_start;
    if ((is_promoted || has_restarted) && has_started_before(position.lsn)) return false;
    if (!is_promoted || (was_standby_ && connected_at_.timeline == position.timeline + 1))
        return true;
    return std::nullopt;
}

// No command rewrites the catalogue's row for a table's column ctid. A table that was created while
// the transaction ran, perhaps by a subtransaction of it, starts with a relfrozenxid that is no
// later.
bool Session::has_only_tables_after(uint64_t xid) {
    const auto answer = query(
        "WITH tables AS NOT MATERIALIZED (SELECT pg_catalog.age(a.xmin) >= 0 AND"
        " GREATEST(pg_catalog.age(a.xmin), pg_catalog.age(relfrozenxid)) <"
        " pg_catalog.age($1::pg_catalog.xid8::pg_catalog.xid) AS is_later"
        " FROM pg_catalog.pg_class c JOIN pg_catalog.pg_attribute a ON attrelid = c.oid"
        " WHERE c.oid >= 16384 AND relkind = 'r' AND relpersistence = 'p' AND attname = 'ctid')"
        " SELECT NOT EXISTS (SELECT FROM tables WHERE NOT is_later) AND EXISTS (TABLE tables)",
        {std::to_string(xid)});
    return answer && answer->values.at(0).at(0) == "t";
}

// RESET ALL would also undo what a pooler has set for this session, and the level that on_notice()
// needs. DISCARD ALL is not used, because it drops the plans of functions and foreign keys.
Result<void> Session::read_settings() {
    (void)query(
        "SELECT pg_catalog.set_config('client_min_messages', 'warning', false)"
        " WHERE pg_catalog.current_setting('client_min_messages') = 'error'");
    const auto kept = query(
        "SELECT pg_catalog.format('; SELECT pg_catalog.set_config(%L, %L, false)', name, setting)"
        " FROM pg_catalog.pg_settings WHERE source = 'session' AND name NOT LIKE 'transaction%'");
    if (!kept) return fail(kept.error());
    reset_ = "; RESET ALL; DISCARD SEQUENCES";
    for (const std::vector<Value>& row : kept->values) reset_ += row[0].value_or("");
    user_ = reported("session_authorization");
    return {};
}

std::string_view Session::reported(const char* setting) const {
    const char* const value = PQparameterStatus(connection_.get(), setting);
    return value == nullptr ? "" : value;
}

// After a failed statement, PREPARE TRANSACTION alone would roll back without an error. The SELECT
// before it fails instead. A transaction that leaves cursors, LISTEN or temporary tables cannot be
// prepared, so these need no reset.
//
// Parsing the SELECT and resetting everything would slow a small transaction by a tenth. After
// queries and changes of rows alone, a prepared SELECT is used, which also shows a change of role.
void Session::send_prepare(const std::string& gid) {
    std::string select =
        std::string("SELECT pg_catalog.pg_current_xact_id(), ") +
        (connected_at_.timeline == 0 ? "NULL" : "pg_catalog.pg_current_wal_insert_lsn()") +
        ", CURRENT_USER, " + unlock_ + "; ";
    if (!has_run_other_commands_)
        select = (has_prepared_select_ ? "" : "PREPARE cinnabar_vote AS " + select) +
                 "EXECUTE cinnabar_vote; ";
    has_prepared_select_ = !has_run_other_commands_;
    send(select + command("PREPARE TRANSACTION", gid) + reset_ +
         (has_run_other_commands_ ? "; RESET ROLE; DEALLOCATE ALL" : ""));
}

WalPosition Session::accept_prepared(const Rows& answer) {
    has_other_role_ = answer.values.at(0).at(2) != role_;
    return {connected_at_.timeline, lsn_of(answer.values[0][1]), connected_at_.server_start};
}

void Session::reset_role() {
    if (std::exchange(has_other_role_, false) && !query("RESET ROLE")) lose();
}

// After a failure it is not known whether the SELECT was prepared.
void Session::send_end(bool commits) {
    has_prepared_select_ &= commits && !has_run_other_commands_;
    send((commits ? "COMMIT" : "ROLLBACK") + reset_ +
         (has_prepared_select_ ? "" : "; DEALLOCATE ALL") +
         "; RESET ROLE; CLOSE ALL; UNLISTEN *; SELECT " + unlock_);
}

bool Session::ping() {
    send("");
    return receive(std::min(timeout_, kPingTimeout), nullptr).has_value();
}

// A server writes to an idle session when it closes it. Anything else is rare enough to reconnect.
bool Session::is_reusable() const {
    pollfd socket = {PQsocket(connection_.get()), POLLIN, 0};
    return !is_lost() && PQtransactionStatus(connection_.get()) == PQTRANS_IDLE &&
           reported("session_authorization") == user_ && ::poll(&socket, 1, 0) == 0;
}

void Session::lose() {
    if (loss_) return;
    loss_ = error_with(Errc::unavailable,
                       "the connection was lost: " + one_line(PQerrorMessage(connection_.get())));
}

void Session::send(const std::string& commands) {
    if (!is_lost() && PQsendQuery(connection_.get(), commands.c_str()) == 0) lose();
}

void Session::send(const std::string& sql, const std::vector<Value>& parameters, bool begins) {
    if (is_lost()) return;
    has_run_other_commands_ = (has_run_other_commands_ && !begins) || !is_about_rows(sql);
    PGconn* const connection = connection_.get();
    std::vector<const char*> texts;
    texts.reserve(parameters.size());
    for (const Value& value : parameters) texts.push_back(value ? value->c_str() : nullptr);
    const auto submit = [&](const char* statement, size_t count) {
        return PQsendQueryParams(connection, statement, static_cast<int>(count), nullptr,
                                 texts.data(), nullptr, nullptr, 0) == 1;
    };
    const bool is_sent = begins ? PQenterPipelineMode(connection) == 1 && submit("BEGIN", 0) &&
                                      submit(sql.c_str(), texts.size()) &&
                                      PQpipelineSync(connection) == 1
                                : submit(sql.c_str(), texts.size());
    if (!is_sent) lose();
}

void Session::wait_for_result(Clock::time_point deadline, const std::atomic<bool>* cancelled) {
    PGconn* const connection = connection_.get();
    while (!is_lost() && PQisBusy(connection) == 1) {
        const int unsent = PQflush(connection);
        if (unsent < 0) return lose();
        pollfd socket = {PQsocket(connection), POLLIN, 0};
        if (unsent == 1) socket.events |= POLLOUT;
        ::poll(&socket, 1, kPollMilliseconds);
        if (PQconsumeInput(connection) == 0) return lose();
        if (PQisBusy(connection) == 0) return;
        if (cancelled != nullptr && *cancelled)
            loss_ = error_with(Errc::ended, "the transaction aborted during the statement");
        if (cancelled == nullptr && Clock::now() >= deadline)
            loss_ = error_with(Errc::timed_out, "the server did not answer within " +
                                                    std::to_string(timeout_.count()) + " ms");
    }
}

Result<Rows> Session::receive(std::chrono::milliseconds timeout,
                              const std::atomic<bool>* cancelled) {
    PGconn* const connection = connection_.get();
    const Clock::time_point deadline = Clock::now() + timeout;
    Rows rows;
    std::optional<Error> rejection;
    for (;;) {
        wait_for_result(deadline, cancelled);
        if (PQstatus(connection) != CONNECTION_OK) lose();
        if (loss_) break;
        const std::unique_ptr<PGresult, void (*)(PGresult*)> result(PQgetResult(connection),
                                                                    PQclear);
        // In a pipeline, a null result only separates the statements.
        if (!result && PQpipelineStatus(connection) == PQ_PIPELINE_OFF) break;
        if (!result) continue;
        const ExecStatusType status = PQresultStatus(result.get());
        if (status == PGRES_PIPELINE_SYNC) {
            if (PQexitPipelineMode(connection) == 0) lose();
            break;
        }
        if (status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK || status == PGRES_EMPTY_QUERY)
            read_result(result.get(), rows);
        else if (!rejection)
            rejection = server_error(result.get());
    }
    if (!loss_ && reported("application_name") != name_)
        loss_ = error_with(Errc::invalid_argument,
                           "application_name was changed, but recovery depends on it: leave it");
    // A server that closes a connection sends its reason first.
    if (loss_ && loss_->code == Errc::unavailable && rejection)
        loss_->message = "the connection was lost: " + rejection->message;
    if (loss_) return fail(*loss_);
    if (rejection) return fail(std::move(*rejection));
    return rows;
}

Result<Rows> Session::query(const std::string& sql, const std::vector<Value>& parameters) {
    send(sql, parameters, false);
    return receive();
}

std::string Session::command(const char* verb, const std::string& gid) {
    const std::unique_ptr<char, void (*)(void*)> literal(
        PQescapeLiteral(connection_.get(), gid.data(), gid.size()), PQfreemem);
    if (literal) return std::string(verb) + " " + literal.get();
    lose();
    return {};
}

}  // namespace cinnabar::postgres
