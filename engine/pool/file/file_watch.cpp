#include "pool/file/file_watch.hpp"

#include <cstring>

#include "os/dax.hpp"

namespace cinnabar::pool {

namespace {

constexpr std::byte kCanaryMark{'!'};  // No pool begins with it.

// libstdc++ compares arrays of std::byte one byte at a time.
bool is_same_run(const RunIdentity& one, const RunIdentity& other) {
    return std::memcmp(one.data(), other.data(), one.size()) == 0;
}

}  // namespace

FileWatch::FileWatch(const os::File& file, uint64_t file_bytes)
    : file_(file), bytes_min_(file_bytes), bytes_max_(file_bytes), run_(run_identity_of(file)) {
    std::error_code ignored;
    absolute_path_ = std::filesystem::absolute(file.path(), ignored);
    // Where the file cannot be read, locks are mandatory, and this mapping would prolong one.
    if (!run_) return;
    canary_ = os::Mapping::map(file, os::Mapping::Access::private_copy, 1).value_or(nullptr);
    if (canary_) *canary_->base() = kCanaryMark;
}

// A DAX device has no private mappings.
Result<void> FileWatch::check_armed() const {
    if (!run_) return os::failed_to("read", file_.path(), EIO);
    if (canary_ || os::dax_device_of(file_.status())) return {};
    return os::failed_to("map", file_.path(), ENOMEM);
}

Result<void> FileWatch::check_content() const {
    // A growth may end during this call, or be taken back and tried again with a smaller size.
    const uint64_t bytes_min = bytes_min_, earlier_bytes_max = bytes_max_;
    const auto status = os::status_without_times(file_);
    if (!status) return os::failed_to("examine", file_.path());
    // Programs such as cp cannot write to a DAX device.
    if (!S_ISREG(status->st_mode)) return {};
    const auto bytes = static_cast<uint64_t>(status->st_size);
    const auto run = run_identity_of(file_);
    // The canary is read last: after the end of the file, that would raise SIGBUS.
    const bool is_intact =
        bytes >= bytes_min && (bytes <= earlier_bytes_max || bytes <= bytes_max_) &&
        (!run || !run_ || is_same_run(*run, *run_)) &&
        (!canary_ || *static_cast<volatile std::byte*>(canary_->base()) == kCanaryMark);
    if (is_intact) return run_ && !run ? os::failed_to("read", file_.path(), EIO) : Result<void>();
    return fail(Errc::replaced,
                quoted(file_.path()) +
                    " was overwritten or resized while it was open, so acknowledged records may be "
                    "lost; close it, and run cinnabar check");
}

Result<void> FileWatch::check_path() const {
    const auto opened = file_.status();
    const auto named = os::status_of(absolute_path_);
    if (opened && named && !os::is_same_file(named, opened))
        return fail(
            Errc::replaced,
            quoted(file_.path()) +
                " was replaced while it was open, and the new file lacks "
                "what was written since; " +
                (opened->st_nlink > 0 ? "the records are in the old file, under its other name"
                                      : "close a pool before restoring it"));
    if (opened && !named && opened->st_nlink == 0)
        return fail(Errc::replaced, quoted(file_.path()) +
                                        " was removed while it was open, so its records are lost "
                                        "when it is closed; restore it from a backup");
    return {};
}

}  // namespace cinnabar::pool
