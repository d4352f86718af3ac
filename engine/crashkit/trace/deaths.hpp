// Finds out which processes of a job have died of a signal of their own making.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "crashkit/trace/fault_messages.hpp"
#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

struct Death {
    int signal = 0;
    std::string program = {};
    bool has_corrupt_memory = false;  // The C library has found that, and has aborted.

    // Unlike the program's own abort or trap, a fault is never a way to stop on purpose.
    bool is_fault() const;
    std::string text() const;  // "Segmentation fault in server"

    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the implicit 0 for a pointer.
    friend auto operator<=>(const Death&, const Death&) = default;
};

void each_field(Death& value, auto& each) {
    each(value.signal, value.program, value.has_corrupt_memory);
}

// The name of the thread's executable. It is empty once the thread has died.
std::string program_of(pid_t thread);

class Deaths {
  public:
    // In both cases the thread is stopped.
    void before_signal(pid_t thread, int signal);
    void before_call(const FileCall& call, std::span<const uint64_t, 6> arguments);
    // `status` is that of waitpid.
    void thread_ended(pid_t thread, int status);

    // They are in the order of time, without repetitions.
    std::vector<Death> all() const;

  private:
    struct Signalled {
        std::string program;
        int signal = 0;                      // the last one that it has received
        int fault = 0;                       // the same among the faults
        std::set<uint64_t> fault_addresses;  // A handler may recover from faults of its own.
        bool ends_in_handler = false;
    };

    void before_exit(pid_t thread);
    void add(const Death& death);

    std::map<pid_t, Signalled> signalled_;
    FaultMessages messages_;
    std::map<pid_t, Death> announced_;  // The thread has printed such a message.
    std::vector<Death> received_;
    Death other_;  // It is of a thread that was not seen to receive its signal.
};

}  // namespace cinnabar::crash
