// What the verbs do about a backup that lacks data which participants keep outside of the pool.
#pragma once

#include <string>
#include <vector>

#include "exit_code.hpp"
#include "option_checks.hpp"
#include "output.hpp"

namespace cinnabar::tool {

inline CLI::Option* add_allow_partial_option(CLI::App& app, bool& allow_partial) {
    return app.add_flag("--allow-partial", allow_partial,
                        "Exit with 0, and not with 4, if participants keep data outside of the "
                        "backup, such as a PostgreSQL database");
}

// The caller has printed the sentences of `left_out`. This adds the verdict if it is a failure.
inline ExitCode judge_left_out(const std::vector<std::string>& left_out, bool allow_partial) {
    if (left_out.empty() || allow_partial) return ExitCode::ok;
    say("the backup cannot restore all data; if the rest has another backup, use --allow-partial");
    return ExitCode::salvaged_with_gaps;
}

}  // namespace cinnabar::tool
