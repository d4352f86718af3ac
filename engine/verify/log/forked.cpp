#include "verify/log/forked.hpp"

#include <sys/mman.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <cstring>
#include <ctime>
#include <exception>
#include <new>

#include "base/check.hpp"

namespace cinnabar::trials {

namespace {

// Outcomes that this process and its children see.
class Shared {
  public:
    explicit Shared(size_t count) {
        void* memory = mmap(nullptr, count * sizeof(Outcome), PROT_READ | PROT_WRITE,
                            MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        CNB_CHECK(memory != MAP_FAILED);
        outcomes_ = {static_cast<Outcome*>(memory), count};
        for (Outcome& outcome : outcomes_) new (&outcome) Outcome;
    }
    Shared(const Shared&) = delete;
    Shared& operator=(const Shared&) = delete;
    ~Shared() { munmap(outcomes_.data(), outcomes_.size_bytes()); }

    Outcome& operator[](size_t i) { return outcomes_[i]; }
    std::span<const Outcome> all() const { return outcomes_; }

  private:
    std::span<Outcome> outcomes_;
};

// SIGPROF and SIGALRM, which nobody handles. A process does not inherit them.
void bound_time(const ForkOptions& options) {
    itimerval cpu = {};
    cpu.it_value.tv_sec = options.cpu_seconds_max;
    CNB_CHECK(setitimer(ITIMER_PROF, &cpu, nullptr) == 0);
    alarm(options.clock_seconds_max);
}

struct Running {
    size_t job;
    os::Descriptor said;  // what it writes to its standard error
    os::WorkerProcess worker;
};

Running start_job(size_t job, const ForkOptions& options, Outcome& outcome,
                  const ForkedWork& work) {
    os::Descriptor said(memfd_create("said", MFD_CLOEXEC));
    CNB_CHECK(said.valid());
    auto worker = os::WorkerProcess::start([&](const os::Channel& parent) {
        bound_time(options);
        dup2(said.get(), STDERR_FILENO);
        try {
            work(job, outcome, parent);
        } catch (const std::exception& error) {
            outcome.kind = crash::ViolationKind::threw;
            outcome.set_wrong(std::string("throws ") + error.what());
        }
        outcome.seconds = static_cast<double>(std::clock()) / CLOCKS_PER_SEC;
    });
    CNB_CHECK(worker.has_value());
    return {job, std::move(said), std::move(*worker)};
}

std::string first_line(int file) {
    char bytes[256];
    const ssize_t length = pread(file, bytes, sizeof bytes, 0);
    const std::string text(bytes, static_cast<size_t>(std::max<ssize_t>(length, 0)));
    return text.substr(0, text.find('\n'));
}

void note_end(int status, int said, Outcome& outcome) {
    CNB_CHECK(status != -1);
    outcome.has_ended = true;
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0) return;
    if (WIFSIGNALED(status) && (WTERMSIG(status) == SIGPROF || WTERMSIG(status) == SIGALRM)) {
        outcome.kind = crash::ViolationKind::hung;
        return outcome.set_wrong(kDoesNotEnd);
    }
    outcome.kind = crash::ViolationKind::crashed;
    outcome.set_wrong((WIFSIGNALED(status) ? std::string("killed by ") + strsignal(WTERMSIG(status))
                                           : "exit code " + std::to_string(WEXITSTATUS(status))) +
                      ": " + first_line(said));
}

}  // namespace

void Outcome::set_wrong(std::string_view text) {
    const size_t length = std::min(text.size(), sizeof wrong - 1);
    std::memcpy(wrong, text.data(), length);
    wrong[length] = 0;
}

Forked run_forked(size_t count, const ForkOptions& options, const ForkedWork& work,
                  const LookAtOutcomes& look) {
    constexpr std::chrono::milliseconds kLookEvery(10);
    if (count == 0) return {};
    Shared shared(count);
    std::vector<std::string> messages(count);
    const auto receive = [&](const Running& one) {
        auto message = one.worker.channel().receive();
        if (message) messages[one.job] = std::move(*message);
        return message.has_value();
    };
    std::vector<Running> running;
    size_t started = 0, done = 0;
    while (done < count) {
        for (; started < count && running.size() < options.at_once; ++started)
            running.push_back(start_job(started, options, shared[started], work));
        std::vector<const os::WorkerProcess*> workers;
        for (const Running& one : running) workers.push_back(&one.worker);
        if (const auto ready = os::wait_for_any(workers, kLookEvery);
            ready && !receive(running[*ready])) {
            const auto one = running.begin() + static_cast<ptrdiff_t>(*ready);
            note_end(one->worker.process().wait(), one->said.get(), shared[one->job]);
            running.erase(one);
            ++done;
        }
        if (look && !look(done, shared.all())) break;
    }
    for (const Running& one : running) {
        one.worker.process().kill();
        while (receive(one)) {
        }
    }
    return {{shared.all().begin(), shared.all().end()}, std::move(messages)};
}

Outcome run_forked(const ForkOptions& options, const std::function<void(Outcome&)>& work) {
    const auto one = [&](size_t, Outcome& outcome, const os::Channel&) { work(outcome); };
    return run_forked(1, options, one).outcomes[0];
}

}  // namespace cinnabar::trials
