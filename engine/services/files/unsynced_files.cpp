#include "services/files/unsynced_files.hpp"

#include <fcntl.h>

#include <algorithm>
#include <atomic>

#include "os/sync_owner.hpp"

namespace cinnabar::services {

namespace {

// Many processes may have only 1024 descriptors.
constexpr size_t kUnsyncedInTransactionMax = 128, kUnsyncedInProcessMax = 256;
constinit std::atomic<size_t> unsynced_in_process = 0;

}  // namespace

UnsyncedFiles::~UnsyncedFiles() {
    unsynced_in_process -= files_.size();
}

void UnsyncedFiles::add(const os::OpenFile& staging, uint64_t number,
                        std::optional<uint32_t> mode) {
    if (!files_.contains(number)) {
        files_.emplace(number, staging.open(std::to_string(number), O_RDONLY));
        ++unsynced_in_process;
    }
    if (const os::OpenFile& file = files_.at(number); mode)
        os::checked(::fchmod(file.descriptor(), *mode), "set the mode of", file.path());
    if (files_.size() >= kUnsyncedInTransactionMax || unsynced_in_process >= kUnsyncedInProcessMax)
        sync();
}

void UnsyncedFiles::keep_only(const std::vector<uint64_t>& numbers) {
    unsynced_in_process -= std::erase_if(
        files_, [&](const auto& one) { return !std::ranges::binary_search(numbers, one.first); });
}

void UnsyncedFiles::sync() {
    if (!state_) throw Error(state_.error());
    std::vector<os::OpenFile> files;
    files.reserve(files_.size());
    for (auto& [number, file] : files_) files.push_back(std::move(file));
    unsynced_in_process -= std::exchange(files_, {}).size();
    // Starting all write-backs first lets the syncs share one commit of the journal.
    for (const os::OpenFile& file : files) os::start_write_back(file.descriptor());
    state_ = caught([&] { os::sync_all(files); });
    if (!state_) throw Error(state_.error());
}

}  // namespace cinnabar::services
