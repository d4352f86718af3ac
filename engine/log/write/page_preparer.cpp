#include "log/write/page_preparer.hpp"

#include <span>
#include <string>

#include "base/system_page.hpp"
#include "os/file_system.hpp"
#include "pool/mirror/mirror.hpp"

namespace cinnabar::log {

PagePreparer::PagePreparer(const pool::Pool& pool)
    : space_(std::shared_ptr<void>(), &pool.space()) {
    const auto is_disk = [&](const std::string& file_system) {
        return pool.medium().domain == Domain::page && !os::FileSystem{file_system}.is_in_memory();
    };
    const size_t bytes = whole_pages_of(pool.file_bytes());
    if (is_disk(pool.medium().file_system))
        writes_.add(cache_.emplace(pool.file_for_io(), std::span(space_->base, bytes),
                                   space_->segment_bytes));
    if (const pool::Mirror* mirror = pool.mirror();
        mirror != nullptr && is_disk(mirror->probed().file_system))
        writes_.add(mirror_cache_.emplace(mirror->file(), std::span(space_->mirror, bytes),
                                          space_->segment_bytes));
}

void PagePreparer::prepare(const std::byte* from, size_t length, medium::Writes writes) {
    if (writes == medium::Writes::partial_pages && writes_.has_one_frame_per_sync())
        writes = medium::Writes::partial_pages_by_calls;
    if (cache_) cache_->prepare(from, length, writes);
    if (mirror_cache_) mirror_cache_->prepare(in_mirror(from), length, writes);
}

Result<void> PagePreparer::prepare_catalogue(Bytes catalogue) {
    auto done = cache_ ? cache_->prepare_catalogue(catalogue) : Result<void>();
    if (!done || !mirror_cache_) return done;
    return mirror_cache_->prepare_catalogue({in_mirror(catalogue.data()), catalogue.size()});
}

void PagePreparer::release_catalogue() {
    if (cache_) cache_->release_catalogue();
    if (mirror_cache_) mirror_cache_->release_catalogue();
}

Result<void> PagePreparer::prepare_headers(const std::byte* segment) const {
    auto done = cache_ ? cache_->prepare_headers(segment) : Result<void>();
    return done && mirror_cache_ ? mirror_cache_->prepare_headers(in_mirror(segment)) : done;
}

void PagePreparer::write_back(const std::byte* from, size_t length) const {
    if (cache_) cache_->write_back(from, length);
    if (mirror_cache_) mirror_cache_->write_back(in_mirror(from), length);
}

void PagePreparer::prefault(std::byte* from, size_t length) const {
    os::prefault(from, length);
    if (std::byte* const other = in_mirror(from)) os::prefault(other, length);
}

void PagePreparer::populate(const std::byte* from, size_t length) const {
    os::make_writable(from, length);
    if (const std::byte* const other = in_mirror(from)) os::make_writable(other, length);
}

void PagePreparer::grow(const pool::Grown& grown) {
    if (cache_) cache_->grow({grown.space->base, grown.file_bytes});
    if (mirror_cache_) mirror_cache_->grow({grown.space->mirror, grown.file_bytes});
    const std::lock_guard lock(mutex_);
    space_ = grown.space;
}

std::byte* PagePreparer::in_mirror(const std::byte* from) const {
    const std::lock_guard lock(mutex_);
    return space_->mirror == nullptr ? nullptr : space_->mirror + space_->offset_of(from);
}

}  // namespace cinnabar::log
