// Turns the upper layer of an overlay into plain files, after the command has ended.
#pragma once

#include <set>
#include <string>

#include "atomic/private_view.hpp"

namespace cinnabar::tool {

// Removes the attributes that overlayfs has added, and copies into each renamed directory the
// entries that it still had in the folder. Returns the directories that hide all of the folder's
// entries below their names. Errors are thrown.
std::set<std::string> flatten_upper_layer(const PrivateView& view);

}  // namespace cinnabar::tool
