#include "pool/pmemobj/pool_mapping.hpp"

#include <sys/mman.h>

#include <cstring>

#include "base/system_page.hpp"
#include "pool/file/growth.hpp"
#include "pool/pmemobj/device_checks.hpp"
#include "pool/pmemobj/metadata.hpp"
#include "pool/pmemobj/setting.hpp"

namespace cinnabar::pool {

namespace {

using HeaderPage = std::array<std::byte, kDescriptorOffset>;

// It is all zeros if it cannot be read.
HeaderPage header_of(const os::File& file) {
    return file.read_value<HeaderPage>(0).value_or(HeaderPage{});
}

// Why libpmemobj refused a file that has passed the probe.
Error explain_refusal(int number, const std::string& what, const os::File& file) {
    const std::filesystem::path& path = file.path();
    const auto error = [](Errc code, std::string sentence) {
        return Error{code, std::move(sentence), std::nullopt, std::nullopt};
    };
    const std::string name = quoted(path);
    if (number == EAGAIN) return locked_error(path);
    if (number == EEXIST)
        return error(Errc::already_exists,
                     "cannot open " + name + ": this process has a copy of it open; try again");
    if (number == EBADF)
        return error(Errc::io, "cannot open " + name +
                                   ": libpmemobj cannot lock a file on NFS, and could not be given "
                                   "a copy in memory instead; mount /proc, and allow memfd_create");
    // The error number is EINVAL, as for corruption.
    if (what.find("ADR failure") != std::string::npos ||
        what.find("moved to a new location") != std::string::npos)
        return unsafe_shutdown_error(path);
    // It leaves -1 if its heap's header does not verify.
    if (number > 0 && number != EINVAL && number != ENOTSUP) {
        Error failure = os::system_error(number, "open " + name);
        if (failure.code != Errc::no_memory) failure.message += " (libpmemobj: " + what + ")";
        return failure;
    }
    if (!has_valid_checksums(file))
        return error(Errc::corrupt, name + " is corrupt in libpmemobj's metadata (" + what +
                                        "); restore it from a backup, or run cinnabar salvage");
    return error(Errc::unsupported_version,
                 "libpmemobj refuses " + name + ", although its checksums are valid (" + what +
                     "); use another build of PMDK, or copy the records with cinnabar salvage");
}

}  // namespace

bool has_memory_for_pool(uint64_t file_bytes) {
    constexpr size_t kWorkingBytes = size_t{16} << 20;
    void* const space = ::mmap(nullptr, file_bytes + kWorkingBytes, PROT_NONE,
                               MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (space == MAP_FAILED) return false;
    const bool is_granted = ::mprotect(space, kWorkingBytes, PROT_READ | PROT_WRITE) == 0;
    ::munmap(space, file_bytes + kWorkingBytes);
    return is_granted;
}

std::string abort_notice_for(const std::filesystem::path& path) {
    return "cinnabar: libpmemobj is ending the process, as it does when a write to " +
           quoted(path) +
           " fails. Acknowledged records are intact; repair the device, and open the pool again\n";
}

PoolMapping::PoolMapping(PoolLock& lock, const Probed& probed, bool read_only)
    : lock_(lock),
      bytes_(whole_pages_of(probed.is_dax_device ? lock.file().size() : probed.file_bytes)),
      catalogue_offset_(probed.catalogue_offset),
      domain_(probed.domain),
      read_only_(read_only),
      can_sync_fail_(probed.can_sync_fail),
      is_on_memory_device_(probed.domain != Domain::page || probed.lacks_dax_option),
      mapped_file_(lock.file()) {
    if (can_sync_fail_ && !lock.is_mandatory() && !probed.lacks_dax_option)
        copy_ = WorkingCopy::make(lock.file(), probed.catalogue_offset);
}

Result<std::unique_ptr<PoolMapping>> PoolMapping::open(PoolLock& lock, const Probed& probed,
                                                       const OpenOptions& options) {
    std::unique_ptr<PoolMapping> mapping(new PoolMapping(lock, probed, options.read_only));
    if (!mapping->copy_)
        if (auto done = check_lanes(lock.file(), probed.catalogue_offset); !done)
            return fail(std::move(done.error()));
    if (auto done = mapping->map_for_log(); !done) return fail(std::move(done.error()));
    // libpmemobj dies of a heap that lags, which only an open for writing has repaired.
    if (mapping->copy_ || !options.read_only || !probed.heap_lags)
        if (auto done = mapping->open_pmemobj(options); !done) return fail(std::move(done.error()));
    Result<void> done;
    if (options.read_only)
        done = mapping->map_privately();
    else if (mapping->copy_)
        done = mapping->map_shared().and_then(
            [&] { return mapping->copy_->write_open(mapping->pmemobj_); });
    if (!done) {
        mapping->abandon(false);
        return fail(std::move(done.error()));
    }
    lock.replace_in_children(mapping->base(), mapping->bytes_);
    if (!mapping->own_)
        mapping->known_.know(lock.file().path(), mapping->base(), mapping->bytes_);
    else if (mapping->pmemobj_base() != nullptr)
        mapping->cleanup_.emplace(
            [base = mapping->pmemobj_base(), bytes = mapping->pmemobj_bytes()] {
                os::revoke_mapping(base, bytes);
            });
    return mapping;
}

Result<void> PoolMapping::map_for_log() {
    if (read_only_ || !can_sync_fail_ || lock_.is_mandatory()) return {};
    const auto file = lock_.open_for_mapping();
    if (!file) return fail(file.error());
    mapped_file_ = *file;
    if (auto done = map_shared(); !done || copy_) return done;
    // A device that rejects this write would make libpmemobj abort.
    return clear_clean_mark(lock_.file());
}

Result<void> PoolMapping::map_shared() {
    if (own_) return {};
    auto mapping = os::Mapping::map(mapped_file_, access_for(domain_), bytes_);
    if (!mapping) return fail(std::move(mapping.error()));
    own_ = std::move(*mapping);
    return {};
}

Result<void> PoolMapping::open_pmemobj(const OpenOptions& options) {
    const os::File file = lock_.file();
    if (!has_memory_for_pool(pmemobj_bytes()))
        return fail(os::system_error(ENOMEM, "open " + quoted(file.path())));
    if (!copy_) lock_.hand_over_flock();
    auto opened = try_open();
    const auto is_refused = [&](Errc why) { return !opened && opened.error().code == why; };
    const auto reopen = [this] { return try_open(); };
    had_unsafe_shutdown_ = is_refused(Errc::unsafe_shutdown);
    if (read_only_ && (had_unsafe_shutdown_ || is_refused(Errc::already_exists)))
        opened = ObjectPool();
    if (!opened && had_unsafe_shutdown_ && options.accept_unsafe_shutdown)
        opened = clear_open_flag(file).and_then(reopen);
    if (is_refused(Errc::already_exists)) opened = change_pmemobj_id(file).and_then(reopen);
    if (!opened) return fail(std::move(opened.error()));
    pmemobj_ = *opened;
    if (!copy_) lock_.take_back_flock();
    return {};
}

Result<ObjectPool> PoolMapping::try_open() {
    const std::filesystem::path path = lock_.file().path();
    if (copy_)
        if (auto loaded = copy_->load(); !loaded) return fail(std::move(loaded.error()));
    const os::FileAtHand at_hand(path);
    try {
        const auto last_words = notice();
        const NoMessages quiet;
        const Setting is_private("copy_on_write.at_open", read_only_ && !copy_);
        errno = 0;
        return ObjectPool::open(copy_ ? copy_->path() : path);
    } catch (const PoolRefused& error) {
        if (copy_ || !is_about_device_checks(error) || !has_device_checks(header_of(lock_.file())))
            return fail(explain_refusal(error.number(), error.what(), lock_.file()));
    } catch (const std::bad_alloc&) {
        return fail(os::system_error(ENOMEM, "open " + quoted(path)));
    } catch (const std::exception& error) {
        return fail(Errc::io, "cannot open " + quoted(path) + ": " + error.what());
    }
    return open_without_device_checks();
}

// Where there are no files in memory, the file itself loses the features. One write of a sector
// does that, which is atomic except on persistent memory.
Result<ObjectPool> PoolMapping::open_without_device_checks() {
    const os::File file = lock_.file();
    copy_ = WorkingCopy::make(file, catalogue_offset_);
    if (copy_) {
        lock_.take_back_flock();
        return try_open();
    }
    if (is_on_memory_device_)
        return fail(Errc::unsupported_version,
                    "cannot open " + quoted(file.path()) +
                        ": this libpmemobj cannot check its device, and could not be given a copy "
                        "in memory instead; mount /proc, and allow memfd_create");
    HeaderPage header = header_of(file);
    if (!has_device_checks(header)) return os::failed_to("read", file.path(), EIO);
    if (was_left_open_elsewhere(header)) return fail(unsafe_shutdown_error(file.path()));
    if (read_only_) return ObjectPool();
    hide_device_checks(header);
    return check_tested_layout(file)
        .and_then([&] { return write_metadata(file, 0, header); })
        .and_then([this] { return try_open(); });
}

std::optional<std::string> PoolMapping::note_on_shutdowns() const {
    if (!is_on_memory_device_ || (!copy_ && tracks_shutdowns(header_of(lock_.file())))) return {};
    return "an unsafe shutdown of the device of " + quoted(mapped_file_.path()) +
           " would go unnoticed: " +
           (copy_ ? "the device has no count of them, or libpmemobj was built without ndctl"
                  : "the pool was created without that check; cinnabar copy makes one that has "
                    "it, if libpmemobj was built with ndctl");
}

// The mapping shows the catalogue as libpmemobj has rolled it back.
Result<void> PoolMapping::map_privately() {
    if (!copy_ && pmemobj_base() != nullptr) return {};
    auto mapping = os::Mapping::map(lock_.file(), os::Mapping::Access::private_copy, bytes_);
    if (!mapping) return fail(std::move(mapping.error()));
    own_ = std::move(*mapping);
    std::byte* const catalogue = own_->base() + catalogue_offset_;
    if (pmemobj_base() != nullptr &&
        os::find_unreadable(catalogue, sizeof(format::Catalogue)).empty())
        std::memcpy(catalogue, pmemobj_base() + catalogue_offset_, sizeof(format::Catalogue));
    return {};
}

std::unique_ptr<os::AbortNotice> PoolMapping::notice() const {
    if (copy_ || read_only_ || !can_sync_fail_) return nullptr;
    return std::make_unique<os::AbortNotice>(abort_notice_for(mapped_file_.path()));
}

Result<void> PoolMapping::store(uint64_t offset, Bytes value) {
    if (copy_) return write_metadata(lock_.file(), offset, value);
    const auto last_words = notice();
    pmemobj_.memcpy_persist(pmemobj_base() + offset, value.data(), value.size());
    return {};
}

Result<void> PoolMapping::change(uint64_t offset, Bytes value) {
    try {
        if (copy_) return copy_->change(pmemobj_, offset, value);
        const auto last_words = notice();
        pmemobj_.copy_atomically(pmemobj_base() + offset, value);
        return {};
    } catch (const std::exception& error) {
        return fail(Errc::io, "cannot change the tables of " + quoted(mapped_file_.path()) + ": " +
                                  error.what());
    }
}

Result<void> PoolMapping::close() {
    known_.forget();
    cleanup_.reset();
    own_.reset();
    if (pmemobj_base() == nullptr) return {};
    const os::FileAtHand at_hand(mapped_file_.path());
    const auto last_words = notice();
    pmemobj_.close();
    return copy_ && !read_only_ ? copy_->write_close() : Result<void>();
}

void PoolMapping::abandon(bool is_in_child) {
    known_.forget();
    cleanup_.reset();
    own_.reset();
    if (pmemobj_base() == nullptr) return;
    if (copy_ && !is_in_child)
        pmemobj_.close();
    else
        os::revoke_mapping(pmemobj_base(), pmemobj_bytes());
}

}  // namespace cinnabar::pool
