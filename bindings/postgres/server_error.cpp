#include "postgres/server_error.hpp"

#include <libpq-fe.h>

#include <algorithm>
#include <array>

#include "base/escape.hpp"

namespace cinnabar::postgres {

namespace {

constexpr std::string_view kSqlstateLabel = " (SQLSTATE ";
constexpr size_t kSqlstateBytes = 5;

bool is_transient(std::string_view sqlstate) {
    constexpr std::array kPrefixes = {
        "080",                               // A connection failed.
        "25P03", "25P04", "57014", "57P05",  // A timeout expired.
        "40000", "40001", "40P01", "72000",  // The transaction lost a conflict.
        "53000", "53100", "53200", "53300",  // A resource is exhausted.
        "55006", "55P03",                    // An object is in use or locked.
        "57P01", "57P02", "57P03"};          // The server stops or starts.
    return std::ranges::any_of(kPrefixes, [&](auto start) { return sqlstate.starts_with(start); });
}

Error labelled(Errc code, std::string_view text, std::string_view sqlstate, bool can_retry) {
    std::string message = one_line(text);
    message.append(can_retry ? kRetryCanHelp : kRetryCannotHelp).append(kSqlstateLabel);
    return fail(code, message + one_line(sqlstate) + ")").value();
}

std::string without_advice(const Error& error) {
    const auto advice = can_retry_help(error) ? kRetryCanHelp : kRetryCannotHelp;
    return error.message.substr(0, error.message.rfind(advice));
}

}  // namespace

Error server_error(const PGresult* result) {
    const char* const message = PQresultErrorField(result, PG_DIAG_MESSAGE_PRIMARY);
    const char* const sqlstate = PQresultErrorField(result, PG_DIAG_SQLSTATE);
    if (message == nullptr || sqlstate == nullptr)
        return fail(Errc::aborted, one_line(PQresultErrorMessage(result))).value();
    std::string text = message;
    for (const char field : {PG_DIAG_MESSAGE_DETAIL, PG_DIAG_MESSAGE_HINT})
        if (const char* const more = PQresultErrorField(result, field))
            text.append("; ").append(more);
    return labelled(Errc::aborted, text, sqlstate, is_transient(sqlstate));
}

// The verbose form has "FATAL:  53300: " for each host that answered.
Error connection_error(const std::string& message, const std::string& verbose) {
    std::string sqlstate;
    for (size_t at = 0; (at = verbose.find(":  ", at)) != std::string::npos;) {
        at += 3;
        if (verbose.find_first_of(": ", at) == at + kSqlstateBytes &&
            verbose[at + kSqlstateBytes] == ':')
            sqlstate = verbose.substr(at, kSqlstateBytes);
    }
    if (sqlstate.empty()) return fail(Errc::unavailable, one_line(message)).value();
    return labelled(Errc::unavailable, message, sqlstate, is_transient(sqlstate));
}

bool is_ignored_statement(const Error& error) {
    return sqlstate_of(error) == "25P02";
}

Error with_cause(const Error& ignored_statement, const Error& cause) {
    return labelled(Errc::aborted,
                    without_advice(ignored_statement) + ", after: " + without_advice(cause),
                    sqlstate_of(ignored_statement), can_retry_help(cause));
}

std::string one_line(std::string_view text) {
    std::string line;
    for (const char letter : text) {
        if (std::string_view(" \t\r\n").find(letter) == std::string_view::npos)
            line += letter;
        else if (!line.ends_with(' '))
            line += ' ';
    }
    if (line.ends_with(' ')) line.pop_back();
    return inert(line);
}

std::string_view sqlstate_of(const Error& error) {
    const std::string_view message = error.message;
    const size_t length = kSqlstateLabel.size() + kSqlstateBytes + 1;
    if (message.size() < length) return {};
    const std::string_view suffix = message.substr(message.size() - length);
    if (!suffix.starts_with(kSqlstateLabel)) return {};
    return suffix.substr(kSqlstateLabel.size(), kSqlstateBytes);
}

}  // namespace cinnabar::postgres
