#include "nodes/process.hpp"

#include <poll.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <cstring>

#include "nodes/nodes_bench.hpp"

namespace cinnabar::bench {

namespace {

[[noreturn]] void actor_failed(const std::string& how) {
    throw Error{Errc::failed, "a process of the benchmark " + how, {}, {}};
}

}  // namespace

ActorProcess::ActorProcess(std::vector<std::string> words, const std::string& crash_at) {
    words.insert(words.begin(), {"cinnabar", std::string(kActorVerb)});
    std::string place = "CINNABAR_CRASH_AT=" + crash_at;
    std::vector<char*> arguments, environment{place.data()};
    for (std::string& word : words) arguments.push_back(word.data());
    for (char** variable = environ; *variable != nullptr; ++variable)
        environment.push_back(*variable);
    arguments.push_back(nullptr);
    environment.push_back(nullptr);
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        actor_failed(std::string("cannot create a socket: ") + std::strerror(errno));
    posix_spawn_file_actions_t actions;
    ::posix_spawn_file_actions_init(&actions);
    for (const int standard : {0, 1})
        ::posix_spawn_file_actions_adddup2(&actions, ends[1], standard);
    const int error = ::posix_spawn(&pid_, "/proc/self/exe", &actions, nullptr, arguments.data(),
                                    environment.data());
    ::posix_spawn_file_actions_destroy(&actions);
    ::close(ends[1]);
    socket_ = ends[0];
    if (error == 0) return;
    ::close(socket_);
    actor_failed(std::string("cannot be started: ") + std::strerror(error));
}

ActorProcess::~ActorProcess() {
    kill();
    while (::waitpid(pid_, nullptr, 0) < 0 && errno == EINTR) continue;
    ::close(socket_);
}

void ActorProcess::kill(int signal) const {
    ::kill(pid_, signal);
}

// False: it has ended.
bool ActorProcess::read(char& letter) const {
    pollfd wanted{socket_, POLLIN, 0};
    if (::poll(&wanted, 1, 30'000) != 1) actor_failed("did not respond");
    return ::read(socket_, &letter, 1) == 1;
}

std::string ActorProcess::line() const {
    std::string line;
    for (char letter = 0; read(letter); line += letter)
        if (letter == '\n') return line;
    actor_failed("exited unexpectedly");
}

void ActorProcess::wait_for_death() const {
    for (char letter = 0; read(letter);) continue;
    siginfo_t end = {};
    ::waitid(P_PID, static_cast<id_t>(pid_), &end, WEXITED | WNOWAIT);
    if (end.si_code != CLD_KILLED || end.si_status != SIGKILL)
        actor_failed("exited before its injected crash");
}

}  // namespace cinnabar::bench
