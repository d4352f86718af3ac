// The crash tester forks without the interpreter's knowledge. This makes the interpreter usable in
// the child, where it would otherwise hand the GIL to threads that do not exist.
#pragma once

#include <unistd.h>

#include <utility>

#include "border.hpp"

namespace cinnabar::python {

class ForkNotice {
  public:
    // Call it with the GIL, before any other use of the interpreter. It acts once in each child.
    void give() {
        if (std::exchange(process_, ::getpid()) == ::getpid()) return;
#if PY_VERSION_HEX >= 0x030D0000
        // Since Python 3.13 the next call releases the import lock, and aborts if it is free.
        // PyOS_BeforeFork would take it, but also runs Python code, which may give up the GIL.
        if (!import_lock_.attr("lock_held")().cast<bool>()) import_lock_.attr("acquire_lock")();
#endif
        PyOS_AfterFork_Child();
    }

  private:
    pid_t process_ = ::getpid();
    py::module_ import_lock_ = py::module_::import("_imp");
};

}  // namespace cinnabar::python
