#include "postgres/client.hpp"

#include <libpq-fe.h>

#include "harness/errors.hpp"

namespace cinnabar::bench {

namespace {

using PostgresResult = std::unique_ptr<PGresult, void (*)(PGresult*)>;

PostgresResult owned(PGresult* result) {
    return {result, PQclear};
}

bool is_ok(const PostgresResult& result) {
    const ExecStatusType status = PQresultStatus(result.get());
    return status == PGRES_COMMAND_OK || status == PGRES_TUPLES_OK;
}

}  // namespace

PostgresClient::PostgresClient(const std::string& connection)
    : connection_(PQconnectdb(connection.c_str()), PQfinish) {
    expect(PQstatus(connection_.get()) == CONNECTION_OK);
    PQsetNoticeProcessor(
        connection_.get(), [](void*, const char*) {}, nullptr);
}

void PostgresClient::expect(bool is_done) const {
    if (is_done) return;
    const std::string message = PQerrorMessage(connection_.get());
    throw_error(PQstatus(connection_.get()) == CONNECTION_OK ? Errc::failed : Errc::unavailable,
                "PostgreSQL: " + message.substr(0, message.find('\n')));
}

std::vector<std::string> PostgresClient::run(const std::string& sql) {
    const PostgresResult result = owned(PQexec(connection_.get(), sql.c_str()));
    const char* const field = PQresultErrorField(result.get(), PG_DIAG_SQLSTATE);
    const std::string_view state = field != nullptr ? field : "";
    has_timed_out_ = state == "55P03" || state == "57014";  // It may look like a cancellation.
    expect(is_ok(result));
    std::vector<std::string> column(static_cast<size_t>(PQntuples(result.get())));
    for (int row = 0; std::string & value : column) value = PQgetvalue(result.get(), row++, 0);
    return column;
}

void PostgresClient::run(const std::string& sql, const std::string& parameter) {
    const char* const value = parameter.c_str();
    expect(is_ok(owned(
        PQexecParams(connection_.get(), sql.c_str(), 1, nullptr, &value, nullptr, nullptr, 0))));
}

void PostgresClient::begin_with(const std::string& sql, const std::string& parameter) {
    PGconn* const connection = connection_.get();
    const char* const value = parameter.c_str();
    const auto submit = [&](const char* statement, int count) {
        return PQsendQueryParams(connection, statement, count, nullptr, &value, nullptr, nullptr,
                                 0) == 1;
    };
    expect(PQenterPipelineMode(connection) == 1 && submit("BEGIN", 0) && submit(sql.c_str(), 1) &&
           PQpipelineSync(connection) == 1);
    receive();
    receive();
    expect(PQresultStatus(owned(PQgetResult(connection)).get()) == PGRES_PIPELINE_SYNC &&
           PQexitPipelineMode(connection) == 1);
}

void PostgresClient::send(const std::string& sql) {
    expect(PQsendQuery(connection_.get(), sql.c_str()) == 1);
}

void PostgresClient::receive() {
    while (const PostgresResult result = owned(PQgetResult(connection_.get())))
        expect(is_ok(result));
}

std::string PostgresClient::literal(const std::string& text) {
    const std::unique_ptr<char, void (*)(void*)> escaped(
        PQescapeLiteral(connection_.get(), text.data(), text.size()), PQfreemem);
    expect(escaped != nullptr);
    return escaped.get();
}

}  // namespace cinnabar::bench
