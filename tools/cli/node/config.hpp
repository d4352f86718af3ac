// The file of `cinnabar serve`, TOML. reference/OPERATING_RULES.md has its keys.
#pragma once

#include <spdlog/common.h>

#include <chrono>
#include <string>

#include "cinnabar/rpc_options.hpp"

namespace cinnabar::tool {

struct ServeConfig {
    std::string pool;
    std::string listen;
    std::string metrics;  // empty: none
    std::string health;   // empty: none
    std::chrono::seconds drain{0};
    spdlog::level::level_enum log_level = spdlog::level::info;
    NodeOptions node;
    RpcOptions calls;
    std::string fixed_keys;  // All keys that a reload cannot change, as normalised text.
};

// Files are found from the folder of this one. Errors: not_found; invalid_argument, with the line.
Result<ServeConfig> read_config(const std::string& path);

}  // namespace cinnabar::tool
