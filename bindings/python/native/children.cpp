// The library's threads block the program's signals, and a child process inherits that mask.
// Python's subprocess module cannot reset it, so terminate() would have no effect. An audit hook
// therefore gives such a thread the program's mask, from the start of a child to the end of the
// callback.
#include <algorithm>
#include <csignal>
#include <optional>
#include <string_view>
#include <utility>

#include "border.hpp"

namespace cinnabar::python {

namespace {

constexpr std::array<std::string_view, 5> kEventsThatStartAChild = {
    "subprocess.Popen", "os.system", "os.posix_spawn", "os.fork", "os.forkpty"};

sigset_t mask_of_program;  // Of the thread that has last opened a node. The GIL guards it.
thread_local std::optional<sigset_t> mask_of_library;

// Threads that a callback has started have it too. A program that blocks all includes SIGSEGV.
bool is_mask_of_library(const sigset_t& mask) {
    return sigismember(&mask, SIGRTMAX) == 1 && sigismember(&mask, SIGSEGV) == 0;
}

int on_audit_event(const char* event, PyObject* /*arguments*/, void* /*context*/) {
    if (std::ranges::count(kEventsThatStartAChild, event) == 0) return 0;
    sigset_t mask;
    ::pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    if (!is_mask_of_library(mask)) return 0;
    mask_of_library = mask;
    ::pthread_sigmask(SIG_SETMASK, &mask_of_program, nullptr);
    return 0;
}

}  // namespace

void note_signal_mask() {
    sigset_t mask;
    ::pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    if (is_mask_of_library(mask)) return;
    mask_of_program = mask;
    static bool has_hook = false;
    if (!std::exchange(has_hook, true) && PySys_AddAuditHook(on_audit_event, nullptr) != 0)
        throw py::error_already_set();
}

void restore_signal_mask() {
    if (const auto mask = std::exchange(mask_of_library, {}))
        ::pthread_sigmask(SIG_SETMASK, &*mask, nullptr);
}

}  // namespace cinnabar::python
