// Lets libpmemobj lay out a pool without streams. All of its heap is allocated at once.
#pragma once

#include "pool/catalogue/find_catalogue.hpp"
#include "pool/pool.hpp"

namespace cinnabar::pool {

// `file` has the size of the pool and holds zeros. libpmemobj opens it by its path, and allocates
// no blocks for it. The result is durable at return. `shown` is the name for errors. Errors:
// invalid_argument (too few segments fit), io, no_memory, no_resource.
Result<FoundCatalogue> lay_out_empty_pool(const os::File& file, const CreateOptions& options,
                                          const std::filesystem::path& shown);

}  // namespace cinnabar::pool
