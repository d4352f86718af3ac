// Runs a function in a child process, and reports the file calls of that process and of all its
// threads and descendants.
#pragma once

#include <sys/stat.h>

#include <chrono>
#include <csignal>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "crashkit/trace/deaths.hpp"
#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash {

// What the tracer does to a call.
enum class Fault : uint8_t {
    none,
    io,
    no_space,
    unsupported,
    short_write,  // A write that cannot be made shorter fails with ENOSPC.
    // These two execute a write. The observer gets its result, and the thread gets the error.
    late_io,
    late_no_space,
    kill,  // All processes are killed before the call.
};
int error_of(Fault fault);

// If one of its functions throws, all traced processes are killed, and a call that is about to
// begin is not executed.
class Observer {
  public:
    enum class Next : uint8_t {
        ignore,
        follow,        // end() is called when the call returns.
        follow_alone,  // Likewise, and no other traced call begins until then.
        postpone,      // Its thread waits for up to two seconds, and begin() is then called again.
    };

    virtual ~Observer() = default;
    virtual Next begin(const FileCall& call) = 0;
    // Asked after begin(), of a call that is followed.
    virtual Fault fault_for(const FileCall&) { return Fault::none; }
    // The result is a negative error number on failure, and nothing if the thread died in the call.
    virtual void end(const FileCall& call, std::optional<int64_t> result) = 0;
    // Output is delivered before any call that its writer makes later.
    virtual void output(std::string_view bytes) = 0;
    // If it returns true, the call runs alone, and all its output precedes after_output().
    virtual bool before_output(const FileCall&) { return false; }
    virtual void after_output() {}
    // While it returns true, before_any_call() precedes each system call of that thread, also those
    // that the filter lets pass.
    virtual bool watches_all_calls(pid_t) const { return false; }
    virtual void before_any_call(pid_t, uint64_t) {}
    virtual void before_signal(int) {}
    // A signal may have reached another thread, or ended another wait, than without a tracer.
    virtual void note_stray_signal() {}
    virtual void process_started(pid_t) {}
    virtual void thread_ended(pid_t) {}
};

// For the output of a job. It gives up if the descriptor fails.
void write_all(int descriptor, std::string_view bytes);

struct Job {
    // Runs in the child, with the descriptor for its output, and returns the exit code.
    std::function<int(int output)> body;
    std::string watched;  // the directory
    const Filter& filter;
    std::chrono::milliseconds time_max{0};
    // Otherwise the descendants are killed when the first process ends.
    bool waits_for_descendants = false;
    // Polled several times a second. If it returns false, all processes are killed.
    std::function<bool()> goes_on;
    bool follows_power_failure = false;  // Its processes then find a new boot id.
};

struct Ending {
    enum class Kind : uint8_t { exited, signalled, timed_out, stopped, killed };

    Kind kind = Kind::exited;
    int number = 0;  // the exit code or the signal of the first process
    // The names of the programs that a job which waits for its descendants has timed out on.
    std::string running = {};
    std::vector<Death> deaths = {};  // of any of its processes

    // Whether the first process has died so, or is a shell that passes such a death on.
    bool shows(const Death& death) const {
        return (kind == Kind::signalled && number == death.signal) ||
               (kind == Kind::exited && number == 128 + death.signal);
    }

    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 takes the implicit 0 for a pointer.
    friend auto operator<=>(const Ending&, const Ending&) = default;
};

// The process that owns it must have one thread and no other children. It blocks SIGCHLD and the
// usual signals that end a process, in that process for good, and restores the mask in each child.
class Tracer {
  public:
    Tracer();

    // No process of the job is left when it returns or throws. Throws Error.
    Ending run(const Job& job, Observer& observer) const;
    // Waits until all descendants of this process have ended. They have been killed.
    static void reap_descendants();

  private:
    sigset_t mask_ = {};
};

}  // namespace cinnabar::crash
