// Reads the memory, the mappings and the descriptors of a traced thread. It may die at any moment,
// and the results are then empty.
#pragma once

#include <sys/socket.h>
#include <sys/stat.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "os/file.hpp"

namespace cinnabar::crash {

// A part of a file that a thread has mapped.
struct MappedRange {
    std::string path;
    bool is_shared = false;
    bool is_writable = false;
    bool is_executable = false;
    dev_t device = 0;
    ino_t inode = 0;
    uint64_t offset = 0;
    uint64_t length = 0;
    uint64_t address = 0;
    std::string link;  // in /proc, with the permissions of the descriptor that was mapped
};
std::vector<MappedRange> mapped_ranges(pid_t thread, uint64_t address = 0,
                                       uint64_t length = INT64_MAX);

// Whether the thread's page table has the page at this offset of the mapped file.
bool has_page(pid_t thread, const MappedRange& range, uint64_t offset);

struct Ancestry {
    pid_t process = 0;
    pid_t parent = 0;
};
Ancestry ancestry_of(pid_t thread);

constexpr uint64_t bit_of_signal(int signal) {
    return uint64_t{1} << (signal - 1);
}

struct SignalState {
    pid_t process = 0;
    int threads = 0;          // Of its process.
    bool is_running = false;  // It may also be waiting for a processor.
    uint64_t pending_for_process = 0;
    uint64_t blocked = 0;
    uint64_t handled = 0;
    uint64_t ignored = 0;  // By the program's choice, or by default.
};
SignalState signal_state_of(pid_t thread);
std::vector<pid_t> other_threads_of(pid_t thread);
// The number of the system call in which the thread sleeps or has stopped.
std::optional<uint64_t> call_in_progress(pid_t thread);

struct OpenDescriptor {
    int number = -1;
    struct stat status = {};
    bool only_reads_pipe = false;
};
std::vector<OpenDescriptor> descriptors_of(pid_t thread);
// It shares the description of the process's descriptor. It is invalid before Linux 5.6.
os::Descriptor copy_of(pid_t process, int descriptor);

// The port, or the last name of a Unix socket's path. It is the same for both ends.
std::string socket_name(const sockaddr_storage& address);

bool read_memory(pid_t thread, uint64_t address, void* to, size_t length);
std::string process_path(pid_t thread);
std::string descriptor_path(pid_t thread, int descriptor);
std::optional<std::string> link_target(const std::string& path);

}  // namespace cinnabar::crash
