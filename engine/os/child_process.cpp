#include "os/child_process.hpp"

#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

namespace cinnabar::os {

Result<std::unique_ptr<ChildProcess>> ChildProcess::start(Options options) {
    std::unique_ptr<ChildProcess> child(new ChildProcess);
    std::vector<char*> arguments, variables;
    for (std::string& word : options.arguments) arguments.push_back(word.data());
    for (std::string& word : options.variables) variables.push_back(word.data());
    for (char** inherited = environ; *inherited != nullptr; ++inherited)
        variables.push_back(*inherited);
    arguments.push_back(nullptr);
    variables.push_back(nullptr);
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    for (const auto& [own, in_child] : options.descriptors)
        ::posix_spawn_file_actions_adddup2(&actions, own, in_child);
    const int number = ::posix_spawn(&child->process_, options.program.c_str(), &actions, nullptr,
                                     arguments.data(), variables.data());
    ::posix_spawn_file_actions_destroy(&actions);
    if (number != 0) return failed_to("start", options.program, number);
    return child;
}

Result<std::unique_ptr<ChildProcess>> ChildProcess::fork(const std::function<void()>& body) {
    std::unique_ptr<ChildProcess> child(new ChildProcess);
    const pid_t process = ::fork();
    if (process < 0) return fail(system_error(errno, "start a process"));
    if (process == 0) {
        [&]() noexcept { body(); }();
        ::_exit(0);
    }
    child->process_ = process;
    return child;
}

ChildProcess::~ChildProcess() {
    kill();
    wait();
}

void ChildProcess::kill(int signal) const {
    if (process_ != 0) ::kill(process_, signal);
}

int ChildProcess::wait() {
    if (process_ != 0) TEMP_FAILURE_RETRY(::waitpid(process_, &status_, 0));
    process_ = 0;
    return status_;
}

}  // namespace cinnabar::os
