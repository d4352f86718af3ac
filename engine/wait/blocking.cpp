#include "wait/blocking.hpp"

namespace cinnabar {

// It is not inline, because the Python module and its plug-in must share it.
constinit thread_local BlockingHook before_blocking = nullptr;

}  // namespace cinnabar
