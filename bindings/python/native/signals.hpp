// Python runs a signal handler between any two instructions of its main thread. An exception from
// it would leave a commit half applied. So while such code runs, each handler is replaced by one
// that only notes the signal, and the real handlers run afterwards. Blocking the signals would not
// do, because the kernel would deliver them to another thread.
//
// Every function needs the GIL, and does nothing outside the main thread.
#pragma once

namespace cinnabar::python {

// Signals are deferred from the construction until the first resume_signals() outside all such
// objects. So one call into the library replaces the handlers once, for all its callbacks.
class DeferredSignals {
  public:
    DeferredSignals();
    DeferredSignals(const DeferredSignals&) = delete;
    ~DeferredSignals();
};

void resume_signals() noexcept;

}  // namespace cinnabar::python
