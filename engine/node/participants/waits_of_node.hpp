// Gives the node's waits to code that has no enlistment, such as the retries of a transaction.
#pragma once

#include "cinnabar/node.hpp"

namespace cinnabar::node {

// The result is not null, and lives as long as the node. Errors: forked.
Result<detail::Waits*> waits_of(Node& node);

}  // namespace cinnabar::node
