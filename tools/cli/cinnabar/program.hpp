// The `cinnabar` program. Verbs are in files of their own; this one finds which was meant.
#pragma once

namespace cinnabar::tool {

// Returns the program's exit code.
int run_program(int argc, char** argv);

}  // namespace cinnabar::tool
