// The system calls that change files: the seccomp filter that stops a thread at them, and their
// arguments in one form.
#pragma once

#include <linux/filter.h>
#include <sys/stat.h>
#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

namespace cinnabar::crash::directory {

struct FileCall {
    enum class Verb : uint8_t {
        write,
        truncate,
        allocate,
        clone,
        map,
        sync_file,
        sync_data,
        sync_mapping,
        sync_system,
        sync_all,
        open,
        create,
        link,
        rename,
        remove,
        chmod,
        unmodelled,  // It can change files in a way that the tracer does not see.
    };

    Verb verb = Verb::unmodelled;
    const char* function = "";
    pid_t thread = 0;
    // Absolute and without links. For a link or rename it is the new name, and `source` the old.
    std::string path;
    std::string source;
    // It reaches the file even if that has no name.
    std::string handle;
    // Of the file before the call, if it existed.
    std::optional<struct stat> status;
    // A link inside the watched directory leads to a path outside it.
    std::optional<std::string> escapes_to;
    // The range of the file, or of the address space for sync_mapping. The length of a write is its
    // result, and that of a truncation is the new size.
    uint64_t offset = 0;
    uint64_t length = 0;
    // The flags of open, also for a write or a mapping; or those of renameat2 or fallocate.
    uint64_t flags = 0;
};
using Verb = FileCall::Verb;

// A recovery also stops when it opens a file to read it, and its syncs succeed without effect.
enum class Traced : uint8_t { workload, recovery };

// A compiled seccomp filter.
class Filter {
  public:
    explicit Filter(Traced traced);  // Throws Failed.

    // Installs it in the calling process. Returns 0 or an error number.
    int install() const;

  private:
    std::vector<sock_filter> program_;
};

// `tag` is the filter's data for the call at which the thread has stopped. Returns nothing if the
// call concerns no file, or is going to fail.
std::optional<FileCall> decode(pid_t thread, uint32_t tag, std::span<const uint64_t, 6> arguments,
                               const std::string& watched);

// A part of a file that a thread has mapped shared.
struct MappedRange {
    std::string path;
    dev_t device = 0;
    ino_t inode = 0;
    uint64_t offset = 0;
    uint64_t length = 0;
};
std::vector<MappedRange> mapped_ranges(pid_t thread, uint64_t address, uint64_t length);

std::string descriptor_path(pid_t thread, int descriptor);
std::optional<std::string> link_target(const std::string& path);

}  // namespace cinnabar::crash::directory
