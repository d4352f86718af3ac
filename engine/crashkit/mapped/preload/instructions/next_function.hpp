// NEXT_FUNCTION(name) is the function of the C library that this library replaces, and NEXT_VERSION
// one version of it. The lookup takes no lock after its first time, and works before any
// constructor has run.
#pragma once

#include <dlfcn.h>

#include <atomic>

#define NEXT_BY_LOOKUP(name, lookup)                              \
    ([] {                                                         \
        static std::atomic<void*> known = nullptr;                \
        if (known == nullptr) known = (lookup);                   \
        return reinterpret_cast<decltype(&::name)>(known.load()); \
    }())
#define NEXT_FUNCTION(name) NEXT_BY_LOOKUP(name, ::dlsym(RTLD_NEXT, #name))
#define NEXT_VERSION(name, version) NEXT_BY_LOOKUP(name, ::dlvsym(RTLD_NEXT, #name, version))
