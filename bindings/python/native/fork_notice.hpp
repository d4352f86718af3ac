// The crash tester forks without the interpreter's knowledge. This makes the interpreter usable in
// the child, where it would otherwise hand the GIL to threads that do not exist.
//
// A free-threaded interpreter must also be prepared for a fork: that stops its other threads, and
// takes locks which the child releases. The tester forks from the caller's process only before its
// first callback there, so the interpreter stays prepared until that callback.
#pragma once

#include <unistd.h>

#include <optional>
#include <utility>

#include "border.hpp"
#include "signals.hpp"

namespace cinnabar::python {

class ForkNotice {
  public:
    // Returns the result of `tester`, which forks. Each of its callbacks must begin with give().
    template <class Tester>
    auto around(const Tester& tester) {
        struct Resumption {
            ForkNotice* notice;
            ~Resumption() { notice->give(); }
        };
        prepare();
        const Resumption afterwards{this};
        return tester();
    }

    // Call it with the GIL, before any other use of the interpreter. It acts once in each process.
    void give() {
        if (std::exchange(process_, ::getpid()) != ::getpid())
            resume_in_child();
        else if (prepared_)
            PyOS_AfterFork_Parent();
        if (!prepared_) return;
        prepared_.reset();
        resume_signals();
    }

  private:
    void prepare() {
#ifdef Py_GIL_DISABLED
        prepared_.emplace();
        PyOS_BeforeFork();
#endif
    }

    void resume_in_child() {
        if (!prepared_) prepare();  // The parent is a child too, and has run a callback.
#if PY_VERSION_HEX >= 0x030D0000 && !defined(Py_GIL_DISABLED)
        // Since Python 3.13 the next call releases the import lock, and aborts if it is free.
        // PyOS_BeforeFork would take it, but also runs Python code, which may give up the GIL.
        if (!import_lock_.attr("lock_held")().cast<bool>()) import_lock_.attr("acquire_lock")();
#endif
        PyOS_AfterFork_Child();
    }

    pid_t process_ = ::getpid();
    // The functions of os.register_at_fork would swallow the exception of a signal handler.
    std::optional<DeferredSignals> prepared_;
    py::module_ import_lock_ = py::module_::import("_imp");
};

}  // namespace cinnabar::python
