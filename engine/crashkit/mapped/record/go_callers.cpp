#include "crashkit/mapped/record/go_callers.hpp"

#include <dlfcn.h>
#include <sys/uio.h>
#include <unistd.h>
#include <unwind.h>

#include <cerrno>
#include <cstdint>

namespace cinnabar::crash {

bool has_go_runtime() {
    static const bool has_it = [] {
        const void* const function = ::dlsym(RTLD_DEFAULT, "_cgo_topofstack");
        ::dlerror();  // The program must not find this error.
        return function != nullptr;
    }();
    return has_it;
}

#if defined(__x86_64__)

namespace {

struct GoFrame {
    uintptr_t next = 0;
    void* return_address = nullptr;
};

uintptr_t frame_pointer_at_end_of_backtrace() {
    const auto step = [](_Unwind_Context* frame, void* found) {
        constexpr int kFramePointer = 6;
        *static_cast<uintptr_t*>(found) = _Unwind_GetGR(frame, kFramePointer);
        return _URC_NO_REASON;
    };
    uintptr_t found = 0;
    _Unwind_Backtrace(step, &found);
    return found;
}

// The kernel reads it, because the last pointer of a chain may be invalid.
bool read_frame(uintptr_t address, GoFrame& frame) {
    const iovec here{&frame, sizeof frame}, there{reinterpret_cast<void*>(address), sizeof frame};
    return ::process_vm_readv(::gettid(), &here, 1, &there, 1, 0) == sizeof frame;
}

}  // namespace

void add_go_callers(std::vector<void*>& frames, size_t frames_max) {
    if (frames.empty() || _Unwind_FindEnclosingFunction(frames.back()) != nullptr) return;
    const int error = errno;
    GoFrame frame;
    for (uintptr_t at = frame_pointer_at_end_of_backtrace();
         frames.size() < frames_max && read_frame(at, frame); at = frame.next) {
        frames.push_back(frame.return_address);
        if (frame.next <= at) break;
    }
    errno = error;  // An EFAULT would be taken for one of the program.
}

#else

void add_go_callers(std::vector<void*>& /*frames*/, size_t /*frames_max*/) {}

#endif

}  // namespace cinnabar::crash
