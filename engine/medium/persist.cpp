#include "medium/persist.hpp"

#include <libpmem.h>

namespace cinnabar::medium {

void persist(Bytes stored) {
    pmem_persist(stored.data(), stored.size());
}

void copy_and_persist(std::byte* to, Bytes from) {
    pmem_memcpy_persist(to, from.data(), from.size());
}

void zero_and_persist(std::span<std::byte> range) {
    pmem_memset_persist(range.data(), 0, range.size());
}

}  // namespace cinnabar::medium
