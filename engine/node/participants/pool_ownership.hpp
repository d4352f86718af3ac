// Tells a participant who may use its node's pool, so that its own files can be as private.
#pragma once

#include <optional>

#include "cinnabar/node.hpp"
#include "os/ownership.hpp"

namespace cinnabar::node {

// The participant is in a node. The result is empty if the pool's status cannot be read.
std::optional<os::Ownership> pool_ownership_of(const Service& service);

}  // namespace cinnabar::node
