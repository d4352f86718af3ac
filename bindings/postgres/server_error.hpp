// The errors that a server reports. Each message ends with "; a retry can help (SQLSTATE 40001)" or
// the like.
#pragma once

#include <string>
#include <string_view>

#include "cinnabar/postgres.hpp"

struct pg_result;

namespace cinnabar::postgres {

// The code is `aborted`.
Error server_error(const pg_result* result);
// The code is `unavailable`. libpq gives the SQLSTATE only within the verbose form of its message.
Error connection_error(const std::string& message, const std::string& verbose);
// Adds the cause to "current transaction is aborted", and takes the cause's advice on a retry.
Error with_cause(const Error& ignored_statement, const Error& cause);
bool is_ignored_statement(const Error& error);

// Returns the text on one line and without control characters. Messages of a server quote data.
std::string one_line(std::string_view text);

}  // namespace cinnabar::postgres
