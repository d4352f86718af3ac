// The file of `cinnabar serve`, TOML. engine/doc/OPERATING.md has its keys.
#pragma once

#include <chrono>
#include <string>

#include "cinnabar/grpc.hpp"

namespace cinnabar::tool {

struct ServeConfig {
    std::string pool;
    std::string listen;
    std::string metrics;  // empty: none
    std::chrono::seconds drain{0};
    NodeOptions node;
    GrpcOptions calls;
};

// Files are found from the folder of this one. Errors: not_found; invalid_argument, with the line.
Result<ServeConfig> read_config(const std::string& path);

}  // namespace cinnabar::tool
