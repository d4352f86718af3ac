// Where the completions of a LoggedState and of a KeyValueStore run.
#pragma once

namespace cinnabar::c {

// A C program may hold a mutex around those calls, so they run in a thread of the node. A binding
// that has its own copy of this layer, and takes no such mutex, sets this when it is loaded.
inline bool completes_within_call = false;

}  // namespace cinnabar::c
