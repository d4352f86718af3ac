#include "crashkit/mapped/record/process_mappings.hpp"

#include <sys/mman.h>

#include <array>
#include <cinttypes>
#include <cstdio>
#include <sstream>

#include "os/file.hpp"

namespace cinnabar::crash {

namespace {

// A file stream would call the program's malloc, which may have been interrupted. The maps of
// "self" end with the main thread.
std::string text_of_maps() {
    const os::File file = os::File::open_quietly("/proc/thread-self/maps");
    std::string text, part(16384, '\0');
    for (ssize_t length = 0; (length = ::read(file.descriptor(), part.data(), part.size())) > 0;)
        text.append(part, 0, static_cast<size_t>(length));
    return text;
}

}  // namespace

std::vector<ProcessMapping> mappings_in(uintptr_t begin, uintptr_t end) {
    std::vector<ProcessMapping> all;
    std::istringstream maps(text_of_maps());
    for (std::string line; std::getline(maps, line);) {
        ProcessMapping mapping;
        std::array<char, 32> access = {}, device = {}, inode = {};
        int path_at = 0;
        if (std::sscanf(line.c_str(), "%" SCNxPTR "-%" SCNxPTR " %7s %" SCNx64 " %31s %31s %n",
                        &mapping.begin, &mapping.end, access.data(), &mapping.offset, device.data(),
                        inode.data(), &path_at) < 6)
            continue;
        if (mapping.begin >= end) break;
        if (mapping.end <= begin) continue;
        mapping.protection = (access[0] == 'r' ? PROT_READ : 0) |
                             (access[1] == 'w' ? PROT_WRITE : 0) |
                             (access[2] == 'x' ? PROT_EXEC : 0);
        mapping.is_shared = access[3] == 's';
        mapping.device_and_inode = std::string(device.data()) + " " + inode.data();
        mapping.path = line.substr(static_cast<size_t>(path_at));
        all.push_back(std::move(mapping));
    }
    return all;
}

std::vector<ProcessMapping> shared_mappings_in(uintptr_t begin, uintptr_t end) {
    std::vector<ProcessMapping> all = mappings_in(begin, end);
    std::erase_if(all, [](const ProcessMapping& mapping) { return !mapping.is_shared; });
    return all;
}

std::optional<ProcessMapping> shared_mapping_of(const void* address) {
    const auto wanted = reinterpret_cast<uintptr_t>(address);
    const std::vector<ProcessMapping> all = shared_mappings_in(wanted, wanted + 1);
    return all.empty() ? std::nullopt : std::optional(all.front());
}

}  // namespace cinnabar::crash
