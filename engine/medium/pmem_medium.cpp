#include "medium/pmem_medium.hpp"

#include <sys/mman.h>

#include <cerrno>
#include <string>
#include <system_error>

#include "base/system_page.hpp"
#include "medium/file_writes.hpp"
#include "os/error.hpp"
#include "os/thread.hpp"

namespace cinnabar::medium {

bool PmemMedium::can_store(const void* to, size_t length) {
    return files_->make_writable(static_cast<const std::byte*>(to), length);
}

bool PmemMedium::write_to_file(std::byte* to, Bytes from) {
    return files_->copy(to, from);
}

void PmemMedium::store_in_pages(std::byte* to, const FrameWords& header,
                                std::span<const Bytes> parts, uint32_t seed, StoreKind kind) {
    if (files_ == nullptr || !files_->store_frame(to, header, parts, seed, kind))
        medium::store_frame(to, header, parts, seed, StoreKind::cached);
}

Result<void> PmemMedium::sync(Site, const std::byte* from, size_t length) {
    if (files_ != nullptr)
        if (auto written = files_->status(); !written) return written;
    if (length == 0) return {};
    const size_t into_page = reinterpret_cast<uintptr_t>(from) % system_page_bytes();
    // msync takes a pointer to memory that it may change, and changes nothing.
    auto* const page = const_cast<std::byte*>(from - into_page);
    // A leader of a group commit that was cancelled here would leave its followers asleep for ever.
    const os::NoCancellation while_syncing;
    const int number = msync(page, into_page + length, MS_SYNC) == 0 ? 0 : errno;
    if (files_ != nullptr) files_->note_sync();
    if (number == 0) return {};
    return fail(Errc::io,
                os::system_error(number, "msync " + std::to_string(length) + " bytes").message);
}

}  // namespace cinnabar::medium
