#include "os/leftover_processes.hpp"

#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <sstream>
#include <thread>

#include "os/folder.hpp"

namespace cinnabar::os {

namespace {

bool may_have_children() {
    siginfo_t any = {};
    return ::waitid(P_ALL, 0, &any, WEXITED | WNOHANG | WNOWAIT | __WALL) == 0 || errno != ECHILD;
}

// Reaps the children that have ended, and returns the names of the others.
std::map<pid_t, std::string> running_children() {
    while (::waitpid(-1, nullptr, WNOHANG) > 0) continue;
    std::map<pid_t, std::string> children;
    if (!may_have_children()) return children;
    // This list also has the children that hidepid conceals, but some kernels lack it.
    std::ifstream list("/proc/thread-self/children");
    for (pid_t child = 0; list >> child;)
        std::getline(std::ifstream("/proc/" + std::to_string(child) + "/comm"), children[child]);
    if (!children.empty()) return children;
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
    if (::prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) subreaper_errno_ = errno;
}

std::map<pid_t, std::string> LeftoverProcesses::running() const {
    auto children = running_children();
    for (const auto& [pid, name] : earlier_) children.erase(pid);
    return children;
}

std::string LeftoverProcesses::kill() const {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
    for (;; std::this_thread::sleep_for(std::chrono::milliseconds(1))) {
        std::string numbers;
        for (const auto& [pid, name] : running()) {
            ::kill(pid, SIGKILL);
            numbers += " " + std::to_string(pid);
        }
        if (numbers.empty() || std::chrono::steady_clock::now() > deadline)
            return numbers.empty() ? "" : "; these of its processes cannot be killed:" + numbers;
    }
}

bool LeftoverProcesses::has_hidden() {
    return running_children().empty() && may_have_children();
}

}  // namespace cinnabar::os
