#include "nodes/process.hpp"

#include <poll.h>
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
    int ends[2];
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        actor_failed(std::string("cannot create a socket: ") + std::strerror(errno));
    socket_ = os::Descriptor(ends[0]);
    const os::Descriptor of_child(ends[1]);
    auto child = os::ChildProcess::start({.arguments = std::move(words),
                                          .variables = {"CINNABAR_CRASH_AT=" + crash_at},
                                          .descriptors = {{ends[1], 0}, {ends[1], 1}}});
    if (!child) actor_failed("failed: " + child.error().message);
    child_ = std::move(*child);
}

// False: it has ended.
bool ActorProcess::read(char& letter) const {
    pollfd wanted{socket_.get(), POLLIN, 0};
    if (::poll(&wanted, 1, 30'000) != 1) actor_failed("did not respond");
    return ::read(socket_.get(), &letter, 1) == 1;
}

std::string ActorProcess::line() const {
    std::string line;
    for (char letter = 0; read(letter); line += letter)
        if (letter == '\n') return line;
    actor_failed("exited unexpectedly");
}

void ActorProcess::wait_for_death() const {
    for (char letter = 0; read(letter);) continue;
    if (const int status = child_->wait(); !WIFSIGNALED(status) || WTERMSIG(status) != SIGKILL)
        actor_failed("exited before its injected crash");
}

}  // namespace cinnabar::bench
