// The system calls that change files, and those by which processes communicate: the seccomp filter
// that stops a thread at them, and their arguments in one form.
#pragma once

#include <linux/filter.h>
#include <sys/stat.h>
#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash {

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
        attributes,  // permissions, owner, times or extended attributes
        submit,      // Linux AIO
        bind,        // to an address that is not a file
        set_up_ring,
        unmodelled,  // It can change files in a way that the tracer does not see.
        sleep,       // A wait with a timeout, which a signal would end (interrupted_waits.hpp).
        // The rest changes no file, and is traced only in a workload.
        send,
        receive,
        shut_down,
        release,      // It closes a descriptor.
        release_all,  // It may close any descriptor.
        exit,
        evict,  // It drops a range of a file from the page cache.
        lock,   // It takes, tests or releases a lock on a file.
        listen,
        connect,
        accept,
        share,   // It maps shared memory that is no file.
        look,    // at a file's status, or at the names in a directory
        wait,    // for another process, by a means that is not followed further
        reap,    // It waits for a child.
        signal,  // The offset is the process, if it is known, and the flags are the signal.
    };

    Verb verb = Verb::unmodelled;
    const char* function = "";
    pid_t thread = 0;
    // Absolute and without links. For a link or rename it is the new name, and `source` the old.
    std::string path;
    std::string source;
    std::string address;  // of a connect, as socket_name() gives it
    // It reaches the file even if that has no name.
    std::string handle;
    // Of the file before the call, if it existed.
    std::optional<struct stat> status;
    std::optional<struct stat> input;  // Of the descriptor from which the call forwards data.
    // A link inside the watched directory leads to a path outside it.
    std::optional<std::string> escapes_to;
    // The range of the file, or of the address space for sync_mapping. The length of a write is its
    // result, and that of a truncation is the new size.
    uint64_t offset = 0;
    uint64_t length = 0;
    // The flags of open, also for a write or a mapping; or those of renameat2 or fallocate.
    uint64_t flags = 0;
    bool maps_writable = false;
    int descriptor = -1;  // of a call that has no path
    // The writes and syncs of a submission. The address of its control block identifies each.
    std::vector<FileCall> parts;
    uint64_t control_block = 0;
    bool has_eventfd = false;
    uint32_t completion = 0;  // the place of its event in the context's ring

    bool is(std::string_view name) const { return name == function; }
    bool is_sync() const { return verb >= Verb::sync_file && verb <= Verb::sync_all; }
    // It changes no file, but may carry a reply.
    bool is_communication() const {
        return verb >= Verb::send || (verb == Verb::write && status &&
                                      (S_ISSOCK(status->st_mode) || S_ISFIFO(status->st_mode)));
    }
    // It receives from a pipe or a socket and sends in one, so it may wait for its input.
    bool forwards() const { return input && !S_ISREG(input->st_mode); }
    bool is_on_regular_file() const { return status && S_ISREG(status->st_mode); }
};
using Verb = FileCall::Verb;

// The syncs of a recovery succeed without effect.
enum class Traced : uint8_t { workload, recovery };

// A compiled seccomp filter.
class Filter {
  public:
    explicit Filter(Traced traced);  // Throws Error.

    // Installs it in the calling process. Returns 0 or an error number.
    int install() const;

  private:
    std::vector<sock_filter> program_;
};

// `tag` is the filter's data for the call at which the thread has stopped. Returns nothing if the
// call concerns no file, or is going to fail.
std::optional<FileCall> decode(pid_t thread, uint32_t tag, std::span<const uint64_t, 6> arguments,
                               const std::string& watched);

}  // namespace cinnabar::crash
