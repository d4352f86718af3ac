#include "process.hpp"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <fstream>
#include <sstream>
#include <thread>

#include "disk.hpp"
#include "workload.hpp"

namespace cinnabar::faults {

void* map_shared(size_t bytes) {
    void* const memory =
        ::mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    checked(memory == MAP_FAILED ? -1 : 0, "mmap");
    return memory;
}

void Process::Report::doing(const std::string& what) {
    std::snprintf(doing_, sizeof doing_, "%s", what.c_str());
}

void Process::Report::set_end(Ended how, const std::string& why) {
    if (ended_ != Ended::well) return;
    std::snprintf(why_, sizeof why_, "in %s: %s", doing_, why.c_str());
    ended_ = how;
}

Process::Process(const std::function<void(Report&)>& body)
    : report_(new (map_shared(sizeof(Report))) Report), id_(checked(::fork(), "fork")) {
    if (id_ != 0) return;
    try {
        std::filesystem::current_path(Disk::kFolder);
        body(*report_);
    } catch (const Wrong& wrong) {
        report_->set_end(Ended::wrong, wrong.what());
    } catch (const std::exception& error) {
        report_->set_end(Ended::refused, error.what());
    }
    std::_Exit(0);
}

Process::~Process() {
    kill();
    ::munmap(report_, sizeof(Report));
}

void Process::kill() const {
    if (!status_) ::kill(id_, SIGKILL);
}

// It tells a wait in the kernel from a loop of the library's.
static std::string state_of(pid_t process) {
    std::ostringstream text;
    for (const char* name : {"stat", "syscall", "stack"})
        text << "; " << std::ifstream("/proc/" + std::to_string(process) + "/" + name).rdbuf();
    std::string line = text.str();
    std::ranges::replace(line, '\n', ' ');
    return line;
}

void Process::wait_until(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    while (!status_ && !condition()) {
        if (std::chrono::steady_clock::now() > deadline)
            throw std::runtime_error(std::string("a process hangs in ") + report_->doing_ +
                                     state_of(id_));
        std::this_thread::sleep_for(std::chrono::milliseconds(2));
        int status = 0;
        if (checked(::waitpid(id_, &status, WNOHANG), "waitpid") != 0) status_ = status;
    }
}

Ended Process::wait() {
    wait_until([] { return false; });
    if (*status_ == 0) return report_->ended_;
    if (!WIFSIGNALED(*status_) || WTERMSIG(*status_) != SIGKILL) return Ended::signal;
    return report_->ended_ == Ended::well ? Ended::killed : report_->ended_;
}

std::string Process::last_words() const {
    if (*status_ == 0) return report_->why_;
    const std::string cause = WIFSIGNALED(*status_) ? ::strsignal(WTERMSIG(*status_)) : "An exit";
    return cause + " in " + report_->doing_ + "; " + report_->why_;
}

}  // namespace cinnabar::faults
