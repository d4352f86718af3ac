// libpmemobj's checksum, which is Fletcher-64 over 32-bit words, in the last word of a block.
#pragma once

#include <span>

#include "cinnabar/types.hpp"

namespace cinnabar::pool {

// The bytes from `summed_bytes` on count as zeros, as does the checksum itself.
void put_checksum(std::span<std::byte> block, uint64_t summed_bytes);
bool has_valid_checksum(Bytes block, uint64_t summed_bytes);

// Adds to the word at an offset, and changes the two words at `spare`, which is after it, so that
// the checksum stays the same. libpmemobj therefore still finds the corruption of the original.
void add_under_checksum(std::span<std::byte> bytes, uint64_t word, uint32_t amount, uint64_t spare);

}  // namespace cinnabar::pool
