#include "base/interruption.hpp"

namespace cinnabar {

// As an inline variable, it would exist once in each shared library that hides its symbols.
constinit thread_local InterruptionHook is_interrupted = nullptr;

}  // namespace cinnabar
