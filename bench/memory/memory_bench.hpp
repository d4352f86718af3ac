// `cinnabar bench memory`: recoverable memory and transactional files, beside what people use
// today.
#pragma once

#include "harness/run.hpp"

namespace cinnabar::bench {

// It must be called before the process has used libpmem or started a thread. One row runs this
// program as `cinnabar atomic`. Without a disk, the rows for one are left out.
Report measure_memory(Run& run, const Options& options);

}  // namespace cinnabar::bench
