#include "crashkit/command/answers/activity.hpp"

#include <sys/syscall.h>

#include <algorithm>
#include <array>
#include <filesystem>
#include <fstream>
#include <string>
#include <vector>

#include "crashkit/trace/tracee.hpp"

namespace cinnabar::crash::command {

namespace {

// Input wakes no thread that sleeps in one of these.
constexpr std::array<uint64_t, 5> kCallsWithoutInput{SYS_wait4, SYS_waitid, SYS_futex,
                                                     SYS_nanosleep, SYS_clock_nanosleep};

// One pass over the threads of a process and of its descendants.
class Look {
  public:
    explicit Look(pid_t first) {
        for (std::vector processes{first}; !processes.empty() && most_ != Activity::works;) {
            const std::string threads = "/proc/" + std::to_string(processes.back()) + "/task";
            processes.pop_back();
            std::error_code error;
            for (std::filesystem::directory_iterator at(threads, error), end; !error && at != end;
                 at.increment(error)) {
                most_ = std::max(most_, add_thread(at->path()));
                std::ifstream children(at->path() / "children");
                for (pid_t child = 0; children >> child;) processes.push_back(child);
            }
        }
    }

    Activity activity() const { return may_await_input_ ? most_ : Activity::works; }
    bool has_same_switches(const Look& other) const { return switches_ == other.switches_; }

  private:
    Activity add_thread(const std::filesystem::path& thread) {
        char state = 'Z';  // The thread may be gone.
        switches_ += thread.native();
        std::ifstream status(thread / "status");
        for (std::string line; std::getline(status, line);) {
            constexpr std::string_view kState = "State:\t";
            if (line.starts_with(kState)) state = line[kState.size()];
            if (line.find("_ctxt_switches:") != line.npos) switches_ += line;
        }
        if (state == 'Z') return Activity::sleeps;
        if (state != 'S') return Activity::works;
        const std::optional<uint64_t> call = call_in_progress(std::stoi(thread.filename()));
        if (!call || std::ranges::count(kCallsWithoutInput, *call) == 0) may_await_input_ = true;
        const bool awaits_input =
            call == SYS_read || call == SYS_readv || call == SYS_wait4 || call == SYS_waitid;
        return awaits_input ? Activity::awaits_input : Activity::sleeps;
    }

    Activity most_ = Activity::awaits_input;
    bool may_await_input_ = false;
    std::string switches_;  // Each thread, with its counts of context switches.
};

}  // namespace

// The threads go on during a look. A shell may be seen waiting for a child, and have reaped that
// child by the time its children are listed. So a look counts only if a second one shows that no
// thread has run since.
Activity activity_of(pid_t process) {
    const Look first(process);
    if (first.activity() == Activity::works) return Activity::works;
    const Look second(process);
    return std::max(second.activity(),
                    second.has_same_switches(first) ? first.activity() : Activity::wakes);
}

}  // namespace cinnabar::crash::command
