// Rebuilds the index from the records of a Raft log.
#pragma once

#include "raft/index.hpp"

namespace cinnabar::raft {

// Errors: corrupt (it names a group and an index), gap, unsupported_version; below_low_water (the
// writer of a read-only log has overtaken the replay).
Result<void> replay(const Log& log, const Stream& stream, Index& index);

// Adds what cannot be read, and the remedy, to an error of a Reader if that is `corrupt` or `gap`.
tl::unexpected<Error> lost(const std::string& what, Error cause);

}  // namespace cinnabar::raft
