#include "crashkit/command/answers/activity.hpp"

#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <vector>

namespace cinnabar::crash::command {

namespace {

bool is_descriptor_of(const std::filesystem::path& link, ino_t pipe) {
    struct stat status = {};
    return ::stat(link.c_str(), &status) == 0 && S_ISFIFO(status.st_mode) && status.st_ino == pipe;
}

bool epoll_contains(const std::filesystem::path& fdinfo, ino_t pipe) {
    std::ostringstream field;
    field << " ino:" << std::hex << pipe << ' ';
    std::ifstream entries(fdinfo);
    for (std::string line; std::getline(entries, line);)
        if (line.find(field.str()) != line.npos) return true;
    return false;
}

// The descriptors of poll and select are in the program's memory, so they may include the pipe.
bool call_waits_for(ino_t pipe, const std::filesystem::path& thread, long call,
                    uint64_t first_argument) {
    const std::string descriptor = std::to_string(first_argument);
    switch (call) {
        case SYS_read:
        case SYS_readv:
        case SYS_splice: return is_descriptor_of(thread / "fd" / descriptor, pipe);
#ifdef SYS_epoll_wait
        case SYS_epoll_wait:
#endif
#ifdef SYS_epoll_pwait2
        case SYS_epoll_pwait2:
#endif
        case SYS_epoll_pwait: return epoll_contains(thread / "fdinfo" / descriptor, pipe);
#ifdef SYS_poll
        case SYS_poll:
        case SYS_select:
#endif
        case SYS_ppoll:
        case SYS_pselect6: return true;
        default: return false;
    }
}

// One pass over the threads of a process and of its descendants.
class Look {
  public:
    Look(pid_t first, ino_t input) : input_(input) {
        for (std::vector processes{first}; !processes.empty();) {
            const std::string process = std::to_string(processes.back());
            const std::string threads = "/proc/" + process + "/task";
            processes.pop_back();
            std::error_code error;
            for (std::filesystem::directory_iterator at(threads, error), end; !error && at != end;
                 at.increment(error)) {
                most_ = std::max(most_, add_thread(at->path(), at->path().filename() == process));
                std::ifstream children(at->path() / "children");
                for (pid_t child = 0; children >> child;) processes.push_back(child);
            }
        }
    }

    Activity activity() const { return most_; }
    bool waits_for_input() const { return waits_for_input_; }
    bool has_same_switches(const Look& other) const { return switches_ == other.switches_; }

  private:
    Activity add_thread(const std::filesystem::path& thread, bool is_main_thread) {
        char state = 'Z';  // The thread may be gone.
        bool is_traced = false, is_only_thread = false;
        switches_ += thread.native();
        std::ifstream status(thread / "status");
        for (std::string line; std::getline(status, line);) {
            constexpr std::string_view kState = "State:\t";
            if (line.starts_with(kState)) state = line[kState.size()];
            if (line.starts_with("TracerPid:")) is_traced = line != "TracerPid:\t0";
            if (line == "Threads:\t1") is_only_thread = true;
            if (line.find("_ctxt_switches:") != line.npos) switches_ += line;
        }
        // A parent learns of a traced process's end only when the tracer has, and goes on then.
        // The tracer can reap the main thread only after all the others.
        const bool awaits_tracer = is_traced && (is_only_thread || !is_main_thread);
        if (state == 'Z') return awaits_tracer ? Activity::works : Activity::sleeps;
        if (state != 'S') return Activity::works;
        long call = -1;
        uint64_t first_argument = 0;
        if (!(std::ifstream(thread / "syscall") >> call >> std::hex >> first_argument))
            return Activity::sleeps;
        if (call_waits_for(input_, thread, call, first_argument)) waits_for_input_ = true;
        const bool awaits_input =
            call == SYS_read || call == SYS_readv || call == SYS_wait4 || call == SYS_waitid;
        return awaits_input ? Activity::awaits_input : Activity::sleeps;
    }

    const ino_t input_;
    Activity most_ = Activity::awaits_input;
    bool waits_for_input_ = false;
    std::string switches_;  // Each thread, with its counts of context switches.
};

}  // namespace

bool ActivityWatch::is_away_from_input() const {
    return has_waited_for_input_ && !Look(process_, input_).waits_for_input();
}

// The threads go on during a look. A shell may be seen waiting for a child, and have reaped that
// child by the time its children are listed. So a look counts only if a second one shows that no
// thread has run since.
Activity ActivityWatch::now() {
    const Look first(process_, input_);
    if (first.activity() == Activity::works || (has_waited_for_input_ && !first.waits_for_input()))
        return Activity::works;
    const Look second(process_, input_);
    if (second.activity() == Activity::works) return Activity::works;
    if (!second.has_same_switches(first)) return Activity::wakes;
    if (first.waits_for_input()) has_waited_for_input_ = true;
    return first.activity();
}

}  // namespace cinnabar::crash::command
