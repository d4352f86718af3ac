// The verbs of `cinnabar simulate`.
#pragma once

#include "verbs.hpp"

namespace cinnabar::tool {

void add_simulate_commit(CLI::App& program, Chosen& chosen);
void add_simulate_scale(CLI::App& program, Chosen& chosen);

}  // namespace cinnabar::tool
