// A process that this one has started. The destructor kills it, unless it has been waited for.
#pragma once

#include <csignal>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "os/error.hpp"

namespace cinnabar::os {

class ChildProcess {
  public:
    struct Options {
        std::filesystem::path program = "/proc/self/exe";
        std::vector<std::string> arguments;       // The first is the program's name.
        std::vector<std::string> variables = {};  // NAME=VALUE, before the inherited ones.
        std::vector<std::pair<int, int>> descriptors = {};  // Ours, and its number in the child.
    };
    static Result<std::unique_ptr<ChildProcess>> start(Options options);
    // The child exits with 0 when `body` returns, and aborts if that throws.
    static Result<std::unique_ptr<ChildProcess>> fork(const std::function<void()>& body);
    ChildProcess(const ChildProcess&) = delete;
    ChildProcess& operator=(const ChildProcess&) = delete;
    ~ChildProcess();

    void kill(int signal = SIGKILL) const;
    // Returns the status as waitpid() gives it, or -1 if the system has not kept it.
    int wait();

  private:
    ChildProcess() = default;

    pid_t process_ = 0;  // It is 0 after the wait, when the number may be another process's.
    int status_ = -1;
};

}  // namespace cinnabar::os
