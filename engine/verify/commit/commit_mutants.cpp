// Where this is linked, with the protocol's sources compiled for it, the protocol goes wrong as it
// is told to: target cinnabar_commit_mutants.
#include "commit/mutant.hpp"

namespace cinnabar::commit {
Mutant switched_on = Mutant::none;
}
