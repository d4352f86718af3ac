// Python runs a signal handler between any two instructions of its main thread. An exception from
// it would leave a commit half applied, and within a callback it could not use the node. So while
// such code runs, each handler is replaced by a proxy that only notes the signal, and the real
// handlers run afterwards. Blocking the signals would not do, because the kernel would deliver them
// to another thread.
//
// Every function needs the GIL, and does nothing outside the main thread.
#pragma once

#include <cstdint>
#include <functional>

namespace cinnabar::python {

// Replacing and restoring a handler takes as long as a read. So a read leaves the proxies in place,
// where they forward signals at once, and the end of its transaction removes them.
enum class Proxies : uint8_t { removed, kept };

// Signals are deferred from the construction until the first resume_signals() outside all such
// objects. So one call into the library replaces the handlers once, for all its callbacks.
//
// The constructor runs the handlers that are due. A call that may wait before its first callback
// therefore has an object of its own.
class DeferredSignals {
  public:
    explicit DeferredSignals(Proxies afterwards = Proxies::removed);
    DeferredSignals(const DeferredSignals&) = delete;
    ~DeferredSignals();
};

void resume_signals() noexcept;
// Returns the result of `call`, a call of the library. Ctrl-C ends its wait for a lock or log
// space. The handler then runs outside the library, and if it raises nothing, the call is repeated.
int32_t interruptibly(const std::function<int32_t()>& call);
// Makes the next resume_signals() remove the proxies that were kept.
void stop_keeping_proxies() noexcept;

}  // namespace cinnabar::python
