#include "leftover_processes.hpp"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <thread>

#include "interruption.hpp"
#include "services/folder.hpp"

namespace cinnabar::tool {

namespace {

// Reaps the children that have ended, and returns the names of the others.
std::map<pid_t, std::string> running_children() {
    pid_t ended = 0;
    while ((ended = ::waitpid(-1, nullptr, WNOHANG)) > 0) continue;
    std::map<pid_t, std::string> children;
    if (ended < 0) return children;
    for (const auto& entry : std::filesystem::directory_iterator("/proc")) {
        std::ostringstream text;
        text << std::ifstream(entry.path() / "stat").rdbuf();
        const std::string line = text.str();  // It begins with "PID (NAME) STATE PARENT".
        const size_t begin = line.find('(') + 1, end = line.rfind(')');
        if (end != std::string::npos && end + 4 < line.size() &&
            std::atoi(&line[end + 4]) == ::getpid())
            children[std::atoi(line.c_str())] = line.substr(begin, end - begin);
    }
    return children;
}

}  // namespace

LeftoverProcesses::LeftoverProcesses() : earlier_(running_children()) {
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

void LeftoverProcesses::wait() const {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
    while (!Interruption::has_come()) {
        std::string names;
        for (const auto& [pid, name] : running_children())
            if (!earlier_.contains(pid))
                names += " " + std::to_string(pid) + " " + services::in_quotes(name);
        if (names.empty()) return;
        if (std::chrono::steady_clock::now() > deadline)
            services::throw_error(Errc::aborted,
                                  "the command has left processes running, whose changes would be "
                                  "lost:" +
                                      names +
                                      "; nothing was committed: make it wait for "
                                      "them, or start them outside cinnabar atomic");
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
}

}  // namespace cinnabar::tool
