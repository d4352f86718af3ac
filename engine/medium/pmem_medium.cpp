#include "medium/pmem_medium.hpp"

#include <pthread.h>
#include <sys/mman.h>

#include <cerrno>
#include <string>
#include <system_error>

#include "base/system_page.hpp"

namespace cinnabar::medium {

Result<void> PmemMedium::sync(Site, const std::byte* from, size_t length) {
    if (length == 0) return {};
    const size_t into_page = reinterpret_cast<uintptr_t>(from) % system_page_bytes();
    // msync takes a pointer to memory that it may change, and changes nothing.
    auto* const page = const_cast<std::byte*>(from - into_page);
    // A leader of a group commit that was cancelled here would leave its followers asleep for ever.
    int cancel_state = 0;
    ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
    const int number = msync(page, into_page + length, MS_SYNC) == 0 ? 0 : errno;
    ::pthread_setcancelstate(cancel_state, nullptr);
    if (number == 0) return {};
    return fail(Errc::io, "msync of " + std::to_string(length) +
                              " bytes failed: " + std::generic_category().message(number));
}

}  // namespace cinnabar::medium
