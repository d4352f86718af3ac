#include "postgres/session.hpp"

#include <libpq-fe.h>
#include <poll.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <utility>

namespace cinnabar::postgres {

namespace {

constexpr std::string_view kSqlstateLabel = " (SQLSTATE ";
constexpr size_t kSqlstateBytes = 5;
// pg_xact_status and xid8 exist from this version on.
constexpr int kServerVersionMin = 130'000;
// A wait notices its cancellation and its deadline within this time.
constexpr int kPollMilliseconds = 20;

Error error_with(Errc code, std::string message) {
    return fail(code, std::move(message)).value();
}

// Calls libpq with the connection parameters. Later ones take precedence, so the connection string
// may override the timeout but not the name.
template <class Call>
auto with_parameters(const Options& options, const std::string& name, Call call) {
    const std::string seconds =
        std::to_string(std::chrono::ceil<std::chrono::seconds>(options.timeout).count());
    const std::array<const char*, 4> keys = {"connect_timeout", "dbname", "application_name"};
    const std::array<const char*, 4> values = {seconds.c_str(), options.connection.c_str(),
                                               name.c_str()};
    return call(keys.data(), values.data(), 1);
}

Error server_error(const PGresult* result) {
    const char* const message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
    const char* const sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
    if (message == nullptr || sqlstate == nullptr)
        return error_with(Errc::aborted, printable(PQresultErrorMessage(result)));
    std::string text = message;
    for (const char field : {PG_DIAG_MESSAGE_DETAIL, PG_DIAG_MESSAGE_HINT})
        if (const char* const more = PQresultErrorField(result, field))
            text.append("; ").append(more);
    return error_with(Errc::aborted, printable(text.append(kSqlstateLabel) + sqlstate + ")"));
}

void read_result(PGresult* result, Rows& rows) {
    rows.command = PQcmdStatus(result);
    rows.count = std::strtoull(PQcmdTuples(result), nullptr, 10);
    if (PQresultStatus(result) != PGRES_TUPLES_OK) return;
    rows.values.assign(static_cast<size_t>(PQntuples(result)), {});
    for (int row = 0; row < PQntuples(result); ++row)
        for (int column = 0; column < PQnfields(result); ++column)
            rows.values[static_cast<size_t>(row)].push_back(
                PQgetisnull(result, row, column) ? Value()
                                                 : Value(PQgetvalue(result, row, column)));
}

}  // namespace

std::string printable(std::string_view text) {
    std::string line;
    for (size_t i = 0; i < text.size(); ++i) {
        const auto byte = static_cast<unsigned char>(text[i]);
        const bool is_c1_control =
            byte == 0xC2 && i + 1 < text.size() && (text[i + 1] & 0xE0) == 0x80;
        if (is_c1_control) ++i;
        if (byte > ' ' && byte != 0x7F && !is_c1_control)
            line += text[i];
        else if (!line.ends_with(' '))
            line += ' ';
    }
    if (line.ends_with(' ')) line.pop_back();
    return line;
}

std::string_view sqlstate_of(const Error& error) {
    const std::string_view message = error.message;
    const size_t length = kSqlstateLabel.size() + kSqlstateBytes + 1;
    if (error.code != Errc::aborted || message.size() < length) return {};
    const std::string_view suffix = message.substr(message.size() - length);
    if (!suffix.starts_with(kSqlstateLabel)) return {};
    return suffix.substr(kSqlstateLabel.size(), kSqlstateBytes);
}

// libpq's explanation is left out, because it quotes the string, which may hold a password.
Result<void> Session::check(const Options& options) {
    if (options.timeout <= std::chrono::milliseconds(0) || options.timeout > std::chrono::hours(24))
        return fail(Errc::invalid_argument, "the timeout must be from 1 ms to 24 hours");
    PQconninfoOption* const parsed = PQconninfoParse(options.connection.c_str(), nullptr);
    const bool is_valid = parsed != nullptr && options.connection.find('\0') == std::string::npos;
    PQconninfoFree(parsed);
    if (is_valid) return {};
    return fail(Errc::invalid_argument,
                "the connection string is not valid: write 'host=HOST dbname=NAME' or "
                "'postgresql://HOST/NAME'");
}

bool Session::is_server_up(const Options& options) {
    return with_parameters(options, "", PQpingParams) == PQPING_OK;
}

Session::Session(pg_conn* connection, std::string name, std::chrono::milliseconds timeout)
    : connection_(connection, PQfinish), name_(std::move(name)), timeout_(timeout) {}

Result<std::unique_ptr<Session>> Session::connect(const Options& options, std::string name) {
    PGconn* const connection = with_parameters(options, name, PQconnectdbParams);
    std::unique_ptr<Session> session(new Session(connection, std::move(name), options.timeout));
    if (PQstatus(connection) != CONNECTION_OK || PQsetnonblocking(connection, 1) != 0)
        return fail(Errc::unavailable, printable(PQerrorMessage(connection)));
    // By default libpq prints the server's notices to stderr.
    PQsetNoticeProcessor(
        connection, [](void*, const char*) {}, nullptr);
    if (auto suitable = session->check_server(); !suitable) return fail(suitable.error());
    return session;
}

Result<void> Session::check_server() {
    if (PQserverVersion(connection_.get()) < kServerVersionMin)
        return fail(Errc::invalid_argument, "the server must be PostgreSQL 13 or later");
    const auto facts = query(
        "SELECT pg_catalog.current_setting('max_prepared_transactions'),"
        " pg_catalog.pg_is_in_recovery(),"
        " pg_catalog.concat(system_identifier, '/', oid)"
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
        return fail(Errc::invalid_argument, "the server is a standby: connect to the primary");
    server_ = row[2].value_or("");
    return {};
}

// A server writes to an idle session when it closes it. Anything else is rare enough to reconnect.
bool Session::is_reusable() const {
    pollfd socket = {PQsocket(connection_.get()), POLLIN, 0};
    return !is_lost() && PQtransactionStatus(connection_.get()) == PQTRANS_IDLE &&
           ::poll(&socket, 1, 0) == 0;
}

void Session::lose() {
    if (loss_) return;
    loss_ = error_with(Errc::unavailable,
                       "the connection was lost: " + printable(PQerrorMessage(connection_.get())));
}

void Session::send(const std::string& commands) {
    if (!is_lost() && PQsendQuery(connection_.get(), commands.c_str()) == 0) lose();
}

void Session::send(const std::string& sql, const std::vector<Value>& parameters, bool begins) {
    if (is_lost()) return;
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

Result<Rows> Session::receive(const std::atomic<bool>* cancelled) {
    PGconn* const connection = connection_.get();
    const Clock::time_point deadline = Clock::now() + timeout_;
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
    const char* const name = PQparameterStatus(connection, "application_name");
    if (!loss_ && (name == nullptr || name != name_))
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
