// The check of a program's statement before it is sent.
#pragma once

#include <string>
#include <vector>

#include "cinnabar/postgres.hpp"

namespace cinnabar::postgres {

// Refuses what would end the branch apart from its transaction, and what libpq would truncate. The
// first keywords decide, because the extended query protocol accepts only one statement, and a
// procedure cannot commit within a transaction block. Errors: invalid_argument.
Result<void> check_statement(const std::string& sql, const std::vector<Value>& parameters);

// Returns whether it is a query, INSERT, UPDATE, DELETE or MERGE that does not name set_config.
bool is_about_rows(std::string_view sql);

}  // namespace cinnabar::postgres
