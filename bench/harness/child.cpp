#include "harness/child.hpp"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include <cstdio>
#include <cstring>

#include "harness/errors.hpp"
#include "harness/stop.hpp"

namespace cinnabar::bench {

void Channel::send_text(const std::string& text) const {
    send(text.size());
    write(std::as_bytes(std::span(text)));
}

std::string Channel::receive_text(std::chrono::seconds patience) const {
    std::string text(receive<size_t>(patience), '\0');
    read(std::as_writable_bytes(std::span(text)), patience);
    return text;
}

void Channel::write(Bytes bytes) const {
    while (!bytes.empty()) {
        const ssize_t sent =
            TEMP_FAILURE_RETRY(::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL));
        if (sent <= 0) throw_error(Errc::io, how_it_ended());
        bytes = bytes.subspan(static_cast<size_t>(sent));
    }
}

void Channel::read(std::span<std::byte> to, std::chrono::seconds patience) const {
    constexpr int kMillisecondsBetweenChecks = 200;
    const auto deadline = std::chrono::steady_clock::now() + patience;
    while (!to.empty()) {
        pollfd readable{socket_.get(), POLLIN, 0};
        while (::poll(&readable, 1, kMillisecondsBetweenChecks) != 1) {
            throw_if_stopped();
            if (std::chrono::steady_clock::now() > deadline)
                throw_error(Errc::timed_out, "a process of the benchmark has not answered for " +
                                                 std::to_string(patience.count()) + " s");
        }
        const ssize_t received = TEMP_FAILURE_RETRY(::read(socket_.get(), to.data(), to.size()));
        if (received <= 0) throw_error(Errc::io, how_it_ended());
        to = to.subspan(static_cast<size_t>(received));
    }
}

Child::Child(const std::function<void(const Channel&)>& body) : Channel(-1) {
    const os::Descriptor of_child = connect();
    process_ = value_of(os::ChildProcess::fork([&, parent = ::getpid()] {
        socket_ = os::Descriptor(-1);
        ::_exit(run_as_child([&] {
            if (::getppid() == parent) body(Channel(of_child.get()));
        }));
    }));
}

Child::Child(std::vector<std::string> words, std::vector<std::string> variables) : Channel(-1) {
    const os::Descriptor of_child = connect();
    words.insert(words.begin(), "cinnabar");
    process_ = value_of(os::ChildProcess::start({.arguments = std::move(words),
                                                 .variables = std::move(variables),
                                                 .descriptors = {{of_child.get(), STDIN_FILENO}}}));
}

os::Descriptor Child::connect() {
    int ends[2] = {};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0)
        throw os::system_error(errno, "create a socket");
    socket_ = os::Descriptor(ends[0]);
    return os::Descriptor(ends[1]);
}

void Child::expect_death() const {
    try {
        for (;;) receive<char>();
    } catch (const Error& error) {
        if (error.code != Errc::io || WTERMSIG(process_->wait()) != SIGKILL) throw;
    }
}

std::string Child::how_it_ended() const {
    const int status = process_->wait();
    return "a process of the benchmark ended " +
           (WIFSIGNALED(status) ? std::string("by ") + ::strsignal(WTERMSIG(status))
                                : "with code " + std::to_string(WEXITSTATUS(status)));
}

int run_as_child(const std::function<void()>& body) {
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    const Result<void> done = catch_errors(body);
    if (!done && !is_stopped())
        std::fprintf(stderr, "cinnabar: %s\n", done.error().message.c_str());
    return done ? 0 : 1;
}

}  // namespace cinnabar::bench
