// NEXT_FUNCTION(name) is the function of the C library that this library replaces, and NEXT_VERSION
// one version of it. Both work before any constructor has run, and take no lock afterwards.
#pragma once

#include <dlfcn.h>

#include <algorithm>
#include <array>
#include <atomic>

namespace cinnabar::crash::preload {

template <size_t kSize>
struct SymbolName {
    // NOLINTNEXTLINE(*-avoid-c-arrays,*-explicit-*): a literal becomes a template's argument.
    constexpr SymbolName(const char (&literal)[kSize]) { std::ranges::copy(literal, text.begin()); }

    std::array<char, kSize> text = {};
};

template <SymbolName kName, SymbolName kVersion>
class NextSymbol {
  public:
    static void* address() {
        (void)&kIsLookedUpAtStart;
        if (known == nullptr) look_up();
        return known;
    }

  private:
    static bool look_up() noexcept {
        known = kVersion.text[0] == '\0'
                    ? ::dlsym(RTLD_NEXT, kName.text.data())
                    : ::dlvsym(RTLD_NEXT, kName.text.data(), kVersion.text.data());
        if (known == nullptr) ::dlerror();  // The program must not find that error.
        return true;
    }

    static inline constinit std::atomic<void*> known = nullptr;
    // A lookup takes the loader's lock. A library's constructor holds that lock, and may wait for a
    // thread that makes the first call of this function.
    static inline const bool kIsLookedUpAtStart = look_up();
};

}  // namespace cinnabar::crash::preload

#define NEXT_VERSION(name, version)      \
    reinterpret_cast<decltype(&::name)>( \
        ::cinnabar::crash::preload::NextSymbol<#name, version>::address())
#define NEXT_FUNCTION(name) NEXT_VERSION(name, "")
