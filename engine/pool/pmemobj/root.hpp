// What libpmemobj knows of a pool: its layout name and its root object. The root keeps the
// allocations reachable; the positions that count stand in the superblock.
#pragma once

#include <libpmemobj/base.h>

#include "format/layout.hpp"

namespace cinnabar::pool {

inline constexpr char kLayoutName[] = "cinnabar-1";

struct Root {
    PMEMoid catalogue;  // the catalogue starts at the next whole page
    PMEMoid extents[format::kExtentsMax];
};
static_assert(sizeof(Root) == 16 * (1 + format::kExtentsMax));

}  // namespace cinnabar::pool
