// Durable stores to directly mapped memory, for the work on a DAX device that precedes the log's.
#pragma once

#include <span>

#include "cinnabar/types.hpp"

namespace cinnabar::medium {

// Each range is durable at return.
void persist(Bytes stored);
void copy_and_persist(std::byte* to, Bytes from);
void zero_and_persist(std::span<std::byte> range);

}  // namespace cinnabar::medium
