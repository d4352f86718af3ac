// The hook build links no code that uses files or libpmemobj. These definitions replace what the
// engine calls of that code. A simulated pool has no disk, archive or Grower, so only
// Archive::of_pool is ever reached.
#include <cstdlib>

#include "log/backup/archive.hpp"
#include "log/read/page_probe.hpp"
#include "log/space/grower.hpp"
#include "medium/file_writes.hpp"
#include "medium/store_frame.hpp"

std::atomic<cinnabar::medium::StoreFrame> cinnabar::medium::store_frame_here = nullptr;

std::span<std::byte> cinnabar::medium::staging_of_this_thread() {
    std::abort();
}

void cinnabar::os::unmap_pages(const std::byte* /*begin*/, uint64_t /*length*/) {
    std::abort();
}

void cinnabar::os::read_ahead(const std::byte* /*from*/, uint64_t /*length*/) {
    std::abort();
}

std::vector<cinnabar::Bytes> cinnabar::os::find_unreadable(const std::byte* /*begin*/,
                                                           uint64_t /*length*/) {
    std::abort();
}

void cinnabar::medium::FileWrites::store_word(uint64_t& /*word*/, uint64_t /*value*/,
                                              std::chrono::microseconds /*proof_lasts*/) {
    std::abort();
}

void cinnabar::medium::FileWrites::raise_word(uint64_t& /*word*/, uint64_t /*value*/) {
    std::abort();
}

namespace cinnabar::log {

void PageProbe::probe_frame(format::SegmentLife& /*life*/, uint64_t /*lsn*/) {
    std::abort();
}

Result<std::optional<Archive>> Archive::of_pool(const pool::Space&) {
    return std::optional<Archive>();
}

Result<void> Archive::check_owner() const {
    std::abort();
}

Result<Archive::Listing> Archive::list() const {
    std::abort();
}

Result<std::shared_ptr<const ArchivedSegment>> Archive::open(uint32_t, uint64_t) const {
    std::abort();
}

Error Archive::missing(const std::string&, uint32_t, uint64_t) const {
    std::abort();
}

bool Grower::make_room(uint32_t, uint64_t) {
    std::abort();
}

void Grower::look_ahead() {
    std::abort();
}

}  // namespace cinnabar::log
