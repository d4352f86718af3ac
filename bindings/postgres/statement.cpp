#include "postgres/statement.hpp"

#include <algorithm>
#include <string_view>

namespace cinnabar::postgres {

namespace {

// Skips blanks, empty statements and comments. Block comments nest.
void skip_separators(std::string_view& sql) {
    for (int depth = 0; !sql.empty();) {
        size_t length = 1;
        if (sql.starts_with("/*") || (depth > 0 && sql.starts_with("*/"))) {
            depth += sql.front() == '/' ? 1 : -1;
            length = 2;
        } else if (depth == 0 && sql.starts_with("--")) {
            length = std::min(sql.find_first_of("\r\n"), sql.size());
        } else if (depth == 0 && sql.find_first_not_of(" \t\r\n\f\v;") == 0) {
            return;
        }
        sql.remove_prefix(length);
    }
}

// Removes the next word and returns it in upper case, whatever the locale is.
std::string take_word(std::string_view& sql) {
    skip_separators(sql);
    std::string word;
    for (; !sql.empty(); sql.remove_prefix(1)) {
        char letter = sql.front();
        if (letter >= 'a' && letter <= 'z') letter = static_cast<char>(letter - 'a' + 'A');
        if ((letter < 'A' || letter > 'Z') && (letter < '0' || letter > '9') && letter != '_')
            break;
        word += letter;
    }
    return word;
}

bool ends_transaction(const std::string& first, std::string_view rest) {
    if (first == "PREPARE") return take_word(rest) == "TRANSACTION";
    if (first != "ROLLBACK") return first == "COMMIT" || first == "END" || first == "ABORT";
    std::string next = take_word(rest);
    if (next == "WORK" || next == "TRANSACTION") next = take_word(rest);
    return next != "TO";
}

}  // namespace

bool is_about_rows(std::string_view sql) {
    if (sql.find("set_config") != std::string_view::npos) return false;
    const std::string first = take_word(sql);
    return first == "SELECT" || first == "INSERT" || first == "UPDATE" || first == "DELETE" ||
           first == "MERGE" || first == "WITH";
}

Result<void> check_statement(const std::string& sql, const std::vector<Value>& parameters) {
    constexpr size_t kParametersMax = 65'535;
    if (sql.find('\0') != std::string::npos)
        return fail(Errc::invalid_argument, "the statement contains a NUL byte");
    if (parameters.size() > kParametersMax)
        return fail(Errc::invalid_argument, "a statement can have at most 65535 parameters");
    for (size_t i = 0; i < parameters.size(); ++i)
        if (const Value& value = parameters[i]; value && value->find('\0') != std::string::npos)
            return fail(Errc::invalid_argument, "parameter $" + std::to_string(i + 1) +
                                                    " contains a NUL byte: pass binary data as "
                                                    "bytea in hex format");
    std::string_view rest = sql;
    const std::string first = take_word(rest);
    if (first == "COPY") return fail(Errc::invalid_argument, "COPY is not supported: use INSERT");
    if (first == "NOTIFY" || first == "LISTEN")
        return fail(Errc::invalid_argument,
                    first + " cannot be prepared: run it on another connection after the commit");
    if (ends_transaction(first, rest))
        return fail(Errc::invalid_argument,
                    first +
                        " would end the branch apart from its transaction: use "
                        "Transaction::commit or Transaction::abort");
    return {};
}

}  // namespace cinnabar::postgres
