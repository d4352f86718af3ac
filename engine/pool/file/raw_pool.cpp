#include "pool/file/raw_pool.hpp"

#include "base/system_page.hpp"
#include "os/dax.hpp"
#include "pool/catalogue/find_catalogue.hpp"
#include "pool/catalogue/superblock.hpp"
#include "pool/file/blocks.hpp"
#include "pool/pmemobj/probe.hpp"

namespace cinnabar::pool {

namespace {

// Why no superblock was found. What opening the file says of it is more exact, but for the advice.
Error explain(const std::filesystem::path& path, int descriptor = -1) {
    auto probed = probe(path, descriptor);
    if (!probed && probed.error().code != Errc::corrupt && probed.error().code != Errc::truncated)
        return std::move(probed.error());
    Error error{
        Errc::corrupt,
        quoted(path) +
            " has no valid superblock, so its contents cannot be located; restore it from a backup",
        std::nullopt, std::nullopt};
    if (!probed) error.range = probed.error().range;
    return error;
}

}  // namespace

// Pages that cannot be read, or are after the end of the file, read as zeros. Returns the size of
// the former.
Result<uint64_t> RawPool::map(uint64_t present_bytes, uint64_t wanted_bytes) {
    auto mapping = os::Mapping::map(lock_->file(), os::Mapping::Access::read, wanted_bytes);
    if (!mapping) return fail(std::move(mapping.error()));
    mapping_ = std::move(*mapping);
    std::vector<Bytes> lost = os::find_unreadable(mapping_->base(), present_bytes);
    uint64_t unreadable_bytes = 0;
    // A hole on a full tmpfs cannot be mapped, but zeros are its true content.
    for (const Bytes& pages : lost)
        if (!is_hole(lock_->file().descriptor(),
                     {static_cast<uint64_t>(pages.data() - mapping_->base()), pages.size()}))
            unreadable_bytes += pages.size();
    if (const uint64_t end = whole_pages_of(present_bytes + system_page_bytes() - 1);
        end < wanted_bytes)
        lost.emplace_back(mapping_->base() + end, wanted_bytes - end);
    for (const Bytes& pages : lost)
        if (auto done = mapping_->replace_with_zeros(pages); !done) return fail(done.error());
    return unreadable_bytes;
}

Result<void> RawPool::lay_out() {
    const os::File file = lock_->file();
    const uint64_t present_bytes = file.size();
    auto unreadable_bytes = map(present_bytes, present_bytes);
    if (!unreadable_bytes) return fail(unreadable_bytes.error());
    const auto found = find_catalogue({mapping_->base(), present_bytes});
    if (!found) return fail(explain(file.path(), file.descriptor()));
    if (auto known = check_versions(found->superblock, quoted(file.path())); !known) return known;
    const uint64_t end =
        *end_of_segments(found->superblock, found->offset + sizeof(format::Catalogue));
    file_bytes_ = std::max(present_bytes, end);
    if (end > present_bytes) unreadable_bytes = map(present_bytes, end);
    if (!unreadable_bytes) return fail(unreadable_bytes.error());
    space_ = space_of(found->superblock, mapping_->base(), found->offset);
    if (found->one_copy)
        notes_.emplace_back("one of the two superblock copies is corrupt; the other one was used");
    if (*unreadable_bytes != 0)
        notes_.push_back(std::to_string(*unreadable_bytes) +
                         " bytes of the file are unreadable and were treated as zeros");
    bytes_missing_ = file_bytes_ - present_bytes;
    if (bytes_missing_ != 0)
        notes_.push_back("the file has " + std::to_string(present_bytes) +
                         " bytes, but its segments ended at " + std::to_string(end) +
                         ": the data after the end of the file is lost");
    return {};
}

Result<RawPool> RawPool::open(const std::filesystem::path& path,
                              std::chrono::milliseconds lock_timeout) {
    const auto status = os::status_of(path);
    if (!os::dax_device_of(status) &&
        (!status || !S_ISREG(status->st_mode) || status->st_size == 0))
        return fail(explain(path));
    auto lock = PoolLock::acquire(path, PoolLock::Access::read, deadline_after(lock_timeout));
    if (!lock) return fail(std::move(lock.error()));
    RawPool pool(std::move(*lock));
    return pool.lay_out().map([&] { return std::move(pool); });
}

}  // namespace cinnabar::pool
