#include "pool/pmemobj/loaded_library.hpp"

#include <dlfcn.h>

namespace cinnabar::pool {

namespace {

// It leaves no error for the program's next dlerror.
void* look_up_symbol(const char* name) noexcept {
    void* const found = ::dlsym(RTLD_DEFAULT, name);
    if (found == nullptr) ::dlerror();
    return found;
}

}  // namespace

const LoadedLibrary kLoadedLibrary = {
    reinterpret_cast<int (*)(int, int*)>(look_up_symbol("pmemobj_log_get_threshold")),
    reinterpret_cast<int (*)(int, int)>(look_up_symbol("pmemobj_log_set_threshold")),
    look_up_symbol("ndctl_new") != nullptr};

}  // namespace cinnabar::pool
