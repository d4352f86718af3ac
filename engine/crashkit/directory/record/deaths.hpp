// Finds out which processes of a job have died of a signal of their own making.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <vector>

namespace cinnabar::crash::directory {

struct Death {
    int signal = 0;
    std::string program = {};

    // Unlike an abort or a trap, a fault such as SIGSEGV is never a way to stop on purpose.
    bool is_fault() const;
    std::string text() const;  // "Segmentation fault in server"

    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the implicit 0 for a pointer.
    friend auto operator<=>(const Death&, const Death&) = default;
};

// The name of the thread's executable. It is empty once the thread has died.
std::string program_of(pid_t thread);

class Deaths {
  public:
    // In both cases the thread is stopped.
    void before_signal(pid_t thread, int signal);
    void before_exit(pid_t thread);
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

    std::map<pid_t, Signalled> signalled_;
    std::vector<Death> received_;
    Death other_;  // It is of a thread that was not seen to receive its signal.
};

}  // namespace cinnabar::crash::directory
