#include "pool/pmemobj/pool_mapping.hpp"

#include <libpmemobj/ctl.h>
#include <sys/mman.h>

#include <mutex>

#include "base/system_page.hpp"
#include "os/fork_cleanup.hpp"
#include "pool/file/pool_lock.hpp"
#include "pool/pmemobj/metadata.hpp"

namespace cinnabar::pool {

namespace {

constexpr char kCopyOnWrite[] = "copy_on_write.at_open";

// Opens of this process, one at a time: what decides between sharing and copying is a switch of
// the whole process, set for the length of the call and put back.
ObjectPool open_pmemobj(const std::filesystem::path& path, bool read_only) {
    static std::mutex switch_mutex;
    const std::lock_guard lock(switch_mutex);
    int before = 0;
    int wanted = read_only ? 1 : 0;
    const bool known = pmemobj_ctl_get(nullptr, kCopyOnWrite, &before) == 0;
    if (!known || (wanted != before && pmemobj_ctl_set(nullptr, kCopyOnWrite, &wanted) != 0))
        throw PoolRefused(errno, pmemobj_errormsg());
    struct PutBack {
        int value;
        ~PutBack() { pmemobj_ctl_set(nullptr, kCopyOnWrite, &value); }
    } put_back{before};
    errno = 0;
    return ObjectPool::open(path);
}

// Why libpmemobj refused a file that has passed the probe.
Error explain_refusal(int number, const std::string& what, const std::filesystem::path& path) {
    const auto error = [](Errc code, std::string sentence) {
        return Error{code, std::move(sentence), std::nullopt, std::nullopt};
    };
    const std::string name = quoted(path);
    if (number == EAGAIN) return locked_error(path);
    if (number == EEXIST)
        return error(Errc::already_exists,
                     "cannot open " + name + ": this process has a copy of it open; try again");
    // The error number is EINVAL, as for corruption.
    if (what.find("ADR failure") != std::string::npos)
        return error(Errc::unsafe_shutdown,
                     name + " " + kUnsafeShutdown +
                         "; inspect it with cinnabar check, and then restore it from a backup or "
                         "accept the risk with cinnabar accept-shutdown");
    if (number == EINVAL || number <= 0)  // It leaves -1 if its heap's header does not verify.
        return error(Errc::corrupt, name + " is corrupt in libpmemobj's metadata (" + what +
                                        "); restore it from a backup, or run cinnabar salvage");
    return os::system_error(number, "open " + name);
}

Result<ObjectPool> try_open(const std::filesystem::path& path, bool read_only) {
    const os::FileAtHand at_hand(path);
    try {
        return open_pmemobj(path, read_only);
    } catch (const PoolRefused& error) {
        return fail(explain_refusal(error.number(), error.what(), path));
    } catch (const std::bad_alloc&) {
        return fail(os::system_error(ENOMEM, "open " + quoted(path)));
    } catch (const std::exception& error) {
        return fail(Errc::io, "cannot open " + quoted(path) + ": " + error.what());
    }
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

Result<PoolMapping> PoolMapping::open(const os::File& file, uint64_t file_bytes,
                                      const OpenOptions& options) {
    const std::filesystem::path& path = file.path();
    if (!has_memory_for_pool(file_bytes))
        return fail(os::system_error(ENOMEM, "open " + quoted(path)));
    PoolMapping mapping;
    mapping.bytes_ = whole_pages_of(file_bytes);
    auto opened = try_open(path, options.read_only);
    const auto is_refused = [&](Errc why) { return !opened && opened.error().code == why; };
    const auto reopen = [&] { return try_open(path, false); };
    mapping.had_unsafe_shutdown_ = is_refused(Errc::unsafe_shutdown);

    if (options.read_only && (mapping.had_unsafe_shutdown_ || is_refused(Errc::already_exists))) {
        auto own = os::Mapping::map(file, os::Mapping::Access::private_copy, mapping.bytes_);
        if (!own) return fail(std::move(own.error()));
        mapping.own_ = std::move(*own);
        mapping.base_ = mapping.own_->base();
        return mapping;
    }
    if (mapping.had_unsafe_shutdown_ && options.accept_unsafe_shutdown)
        opened = clear_open_flag(file).and_then(reopen);
    if (is_refused(Errc::already_exists)) opened = change_pmemobj_id(file).and_then(reopen);
    if (!opened) return fail(std::move(opened.error()));
    mapping.pmemobj_ = *opened;
    mapping.base_ = reinterpret_cast<std::byte*>(opened->handle());
    return mapping;
}

void PoolMapping::close(const std::filesystem::path& path) {
    base_ = nullptr;
    if (own_) return own_.reset();
    const os::FileAtHand at_hand(path);
    pmemobj_.close();
}

void PoolMapping::abandon() {
    if (!own_) os::revoke_mapping(base_, bytes_);
    base_ = nullptr;
    own_.reset();
}

}  // namespace cinnabar::pool
