// NEXT_FUNCTION(name) is the function of the C library that this library replaces. The lookup takes
// no lock after its first time, and works before any constructor has run.
#pragma once

#include <dlfcn.h>

#include <atomic>

#define NEXT_FUNCTION(name)                                       \
    ([] {                                                         \
        static std::atomic<void*> known = nullptr;                \
        if (known == nullptr) known = ::dlsym(RTLD_NEXT, #name);  \
        return reinterpret_cast<decltype(&::name)>(known.load()); \
    }())
