#include "os/foreign_file.hpp"

#include <algorithm>
#include <mutex>
#include <vector>

#include "os/fork_cleanup.hpp"

namespace cinnabar::os {

namespace {

// This request also conflicts with the POSIX locks of the calling process.
bool is_locked(const File& file) {
    struct flock whole = {};
    whole.l_type = F_WRLCK;
    return ::fcntl(file.descriptor(), F_OFD_GETLK, &whole) != 0 || whole.l_type != F_UNLCK;
}

}  // namespace

Result<bool> inspect_foreign_file(const std::filesystem::path& path,
                                  const std::function<Result<bool>(const File&)>& is_own) {
    // Other threads may still hold their locks while the process exits.
    static auto& kept = *new std::vector<File>();
    static std::mutex mutex;
    const ForkBarrier barrier;
    const std::lock_guard lock(mutex);
    std::erase_if(kept, [](const File& file) { return !is_locked(file); });
    const auto status = status_of(path);
    for (const File& file : kept)
        if (is_same_file(file.status(), status)) return is_own(file);

    kept.reserve(kept.size() + 1);
    const auto file = File::open(path);
    if (!file) return fail(file.error());
    Result<bool> verdict = is_own(*file);
    if (!verdict.value_or(false) && is_locked(*file)) kept.push_back(*file);
    return verdict;
}

}  // namespace cinnabar::os
