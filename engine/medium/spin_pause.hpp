// The pause in the body of a spin loop.
#pragma once

namespace cinnabar::medium {

inline void spin_pause() {
#if defined(__x86_64__)
    __builtin_ia32_pause();
#else
    // Most ARM cores ignore `yield`. This barrier takes about as long as x86's pause.
    asm volatile("isb" ::: "memory");
#endif
}

}  // namespace cinnabar::medium
