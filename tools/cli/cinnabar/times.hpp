// Times and durations as people and `date` write them.
#pragma once

#include <CLI/CLI.hpp>
#include <chrono>
#include <optional>
#include <string>

#include "cinnabar/backup.hpp"

namespace cinnabar::tool {

// Takes what `date` prints in English, also with -Is, -Ins, -R and --rfc-3339, and @SECONDS. A time
// without a zone is local. A zone's abbreviation must be UTC, GMT, or that of the local zone at
// that time. Errors: invalid_argument (it is no time, or may mean more than one).
Result<PointTime> parse_time(const std::string& text);

// A whole number and a unit, as in "7d" or "90 minutes". Errors: invalid_argument.
Result<std::chrono::milliseconds> parse_duration(const std::string& text);

// "6 minutes", in the largest unit up to days that is exact.
std::string duration_text(std::chrono::milliseconds length);

// "3 hours ago".
std::string age_text(PointTime time);

// An option whose value `parse` reads.
template <class Value>
CLI::Option* add_parsed_option(CLI::App& app, const std::string& name, std::optional<Value>& value,
                               Result<Value> (*parse)(const std::string&),
                               const std::string& help) {
    const auto take = [name, &value, parse](const std::string& text) {
        const Result<Value> parsed = parse(text);
        if (!parsed) throw CLI::ValidationError(name, parsed.error().message);
        value = *parsed;
    };
    return app.add_option_function<std::string>(name, take, help);
}

}  // namespace cinnabar::tool
