// The commands of a test with --operations, which needs no checker.
#pragma once

#include "crashkit/command/commands.hpp"

namespace cinnabar::crash::command {

// As for commands_of().
Result<std::unique_ptr<Commands>> answer_commands_of(const RunRequest& request);

}  // namespace cinnabar::crash::command
