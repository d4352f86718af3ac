// Finds out whether some process of a job has died of a signal of its own making.
#pragma once

#include <sys/types.h>

#include <map>
#include <string>

namespace cinnabar::crash::directory {

struct Death {
    int signal = 0;  // It is 0 if no process has died so.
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

    // The first fault, or else the first abort.
    const Death& worst() const { return worst_; }

  private:
    struct Signalled {
        std::string program;
        int fault = 0;  // the last one that it has received
        bool ends_in_handler = false;
    };

    std::map<pid_t, Signalled> signalled_;
    Death worst_;
};

}  // namespace cinnabar::crash::directory
