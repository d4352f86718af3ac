#include "crashkit/trace/tracee.hpp"

#include <dirent.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cinttypes>
#include <climits>
#include <csignal>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>

#include "crashkit/trace/paths.hpp"

namespace cinnabar::crash {

std::vector<MappedRange> mapped_ranges(pid_t thread, uint64_t address, uint64_t length) {
    const auto page = static_cast<uint64_t>(::getpagesize());
    const uint64_t last = (address + length + page - 1) / page * page;
    std::vector<MappedRange> ranges;
    std::ifstream maps(process_path(thread) + "/maps");
    for (std::string line; std::getline(maps, line);) {
        uint64_t begin = 0, end = 0, offset = 0, inode = 0;
        unsigned high = 0, low = 0;
        std::array<char, 5> access = {};
        int path_at = 0;
        if (std::sscanf(line.c_str(),
                        "%" SCNx64 "-%" SCNx64 " %4s %" SCNx64 " %x:%x %" SCNu64 " %n", &begin,
                        &end, access.data(), &offset, &high, &low, &inode, &path_at) < 7 ||
            (inode == 0 && access[3] != 's') || end <= address || begin >= last)
            continue;
        const uint64_t from = std::max(begin, address);
        ranges.push_back({line.substr(static_cast<size_t>(path_at)), access[3] == 's',
                          access[1] == 'w', access[2] == 'x', makedev(high, low), inode,
                          offset + from - begin, std::min(end, last) - from, from,
                          process_path(thread) + "/map_files/" + line.substr(0, line.find(' '))});
    }
    return ranges;
}

bool has_page(pid_t thread, const MappedRange& range, uint64_t offset) {
    constexpr int kPresentBit = 63;
    if (offset < range.offset || offset - range.offset >= range.length) return false;
    const uint64_t page =
        (range.address + offset - range.offset) / static_cast<uint64_t>(::getpagesize());
    const os::File table = os::File::open_quietly(process_path(thread) + "/pagemap");
    return table.read_value<uint64_t>(page * sizeof(uint64_t)).value_or(0) >> kPresentBit != 0;
}

Ancestry ancestry_of(pid_t thread) {
    Ancestry found{thread, 0};
    std::ifstream status(process_path(thread) + "/status");
    for (std::string line; found.parent == 0 && std::getline(status, line);) {
        if (line.starts_with("Tgid:")) found.process = std::stoi(line.substr(5));
        if (line.starts_with("PPid:")) found.parent = std::stoi(line.substr(5));
    }
    return found;
}

SignalState signal_state_of(pid_t thread) {
    constexpr uint64_t kIgnoredByDefault = bit_of_signal(SIGCHLD) | bit_of_signal(SIGCONT) |
                                           bit_of_signal(SIGURG) | bit_of_signal(SIGWINCH);
    SignalState state;
    std::ifstream status(process_path(thread) + "/status");
    for (std::string line; std::getline(status, line);) {
        const auto mask = [&] { return std::stoull(line.substr(line.find(':') + 1), nullptr, 16); };
        if (line.starts_with("State:\tR")) state.is_running = true;
        if (line.starts_with("Tgid:")) state.process = std::stoi(line.substr(5));
        if (line.starts_with("Threads:")) state.threads = std::stoi(line.substr(8));
        if (line.starts_with("ShdPnd:")) state.pending_for_process = mask();
        if (line.starts_with("SigBlk:")) state.blocked = mask();
        if (line.starts_with("SigIgn:")) state.ignored = mask() | kIgnoredByDefault;
        if (line.starts_with("SigCgt:")) {
            state.handled = mask();
            break;  // The other fields precede it.
        }
    }
    state.ignored &= ~state.handled;
    return state;
}

std::vector<pid_t> other_threads_of(pid_t thread) {
    std::vector<pid_t> others;
    std::error_code error;
    for (std::filesystem::directory_iterator at(process_path(thread) + "/task", error), end;
         !error && at != end; at.increment(error))
        others.push_back(std::stoi(at->path().filename()));
    std::erase(others, thread);
    return others;
}

std::optional<uint64_t> call_in_progress(pid_t thread) {
    std::ifstream state(process_path(thread) + "/syscall");
    int64_t number = -1;
    return state >> number && number >= 0 ? std::optional<uint64_t>(number) : std::nullopt;
}

// This runs at each exit and exec, and each component of a path in /proc is slow to look up.
std::vector<OpenDescriptor> descriptors_of(pid_t thread) {
    const std::unique_ptr<DIR, int (*)(DIR*)> table(
        ::opendir((process_path(thread) + "/fd").c_str()), ::closedir);
    const int directory = table ? ::dirfd(table.get()) : -1;
    if (directory < 0) return {};
    std::vector<OpenDescriptor> found;
    while (const dirent* const entry = ::readdir(table.get())) {
        const char* const name = entry->d_name;
        struct stat link = {}, status = {};
        if (name[0] == '.' || ::fstatat(directory, name, &status, 0) != 0) continue;
        const bool is_pipe = S_ISFIFO(status.st_mode);
        if (is_pipe && ::fstatat(directory, name, &link, AT_SYMLINK_NOFOLLOW) != 0) continue;
        found.push_back({std::stoi(name), status, is_pipe && (link.st_mode & S_IWUSR) == 0});
    }
    return found;
}

os::Descriptor copy_of(pid_t process, int descriptor) {
    const os::Descriptor owner(static_cast<int>(::syscall(SYS_pidfd_open, process, 0)));
    return os::Descriptor(static_cast<int>(::syscall(SYS_pidfd_getfd, owner.get(), descriptor, 0)));
}

// The port of IPv4 and IPv6, and the path of a Unix socket, follow the family.
std::string socket_name(const sockaddr_storage& address) {
    const std::string rest(reinterpret_cast<const char*>(&address) + sizeof address.ss_family,
                           sizeof(sockaddr_un::sun_path));
    if (address.ss_family != AF_UNIX) return "/" + rest.substr(0, sizeof(uint16_t));
    return last_name_of(rest.substr(0, rest.find('\0', 1)));
}

bool read_memory(pid_t thread, uint64_t address, void* to, size_t length) {
    const iovec here{to, length}, there{reinterpret_cast<void*>(address), length};
    return ::process_vm_readv(thread, &here, 1, &there, 1, 0) >= 0;
}

std::string process_path(pid_t thread) {
    return "/proc/" + std::to_string(thread);
}

std::string descriptor_path(pid_t thread, int descriptor) {
    return process_path(thread) + "/fd/" + std::to_string(descriptor);
}

std::optional<std::string> link_target(const std::string& path) {
    std::array<char, PATH_MAX> target = {};
    const ssize_t length = ::readlink(path.c_str(), target.data(), target.size());
    if (length < 0) return std::nullopt;
    return std::string(target.data(), static_cast<size_t>(length));
}

}  // namespace cinnabar::crash
