#include "crashkit/trace/tracer.hpp"

#include <fcntl.h>
#include <poll.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <map>
#include <set>

#include "crashkit/search/suspensions.hpp"
#include "crashkit/trace/boot_id.hpp"
#include "crashkit/trace/failures.hpp"
#include "crashkit/trace/injection.hpp"
#include "crashkit/trace/interrupted_waits.hpp"
#include "crashkit/trace/paths.hpp"
#include "crashkit/trace/submission.hpp"
#include "os/file.hpp"

namespace cinnabar::crash {

namespace {

using TraceClock = std::chrono::steady_clock;

constexpr int kPollMilliseconds = 50;
constexpr std::chrono::seconds kKillPatience(5);
constexpr std::chrono::milliseconds kPostponement(2000);
constexpr std::chrono::milliseconds kHoldMax(100);
constexpr long kTraceOptions = PTRACE_O_TRACESECCOMP | PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEFORK |
                               PTRACE_O_TRACEVFORK | PTRACE_O_TRACECLONE | PTRACE_O_TRACEEXEC |
                               PTRACE_O_EXITKILL;

std::optional<__ptrace_syscall_info> call_of(pid_t thread) {
    __ptrace_syscall_info info = {};
    if (::ptrace(PTRACE_GET_SYSCALL_INFO, thread, sizeof info, &info) > 0) return info;
    if (errno == ESRCH) return std::nullopt;
    throw_system_error("cannot read a system call of the workload, which needs Linux 5.3");
}

// One run of a job.
class Session {
  public:
    Session(const Job& job, Observer& observer) : job_(job), observer_(observer) {
        std::array<int, 2> ends = {};
        if (::pipe2(ends.data(), O_CLOEXEC) != 0) throw_system_error("cannot create a pipe");
        output_ = os::Descriptor(ends[0]);
        output_end_ = os::Descriptor(ends[1]);
        ::fcntl(output_.get(), F_SETFL, O_NONBLOCK);
        ::fchmod(output_.get(), 0666);  // A program of another user may open /dev/stdout.
        ::fstat(output_.get(), &output_status_);
        sigset_t children = {};
        ::sigaddset(&children, SIGCHLD);
        signals_ = os::Descriptor(::signalfd(-1, &children, SFD_NONBLOCK | SFD_CLOEXEC));
        if (!signals_.valid()) throw_system_error("cannot wait for processes");
    }
    Session(const Session&) = delete;
    Session& operator=(const Session&) = delete;
    ~Session() { kill_all(); }

    void start(const sigset_t& mask) {
        std::array<int, 2> ends = {};
        if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends.data()) != 0)
            throw_system_error("cannot create a socket");
        child_ = os::Descriptor(ends[0]);
        os::Descriptor theirs(ends[1]);
        first_ = ::fork();
        if (first_ < 0) throw_system_error("cannot start a process");
        if (first_ == 0) {
            ::close(child_.get());
            be_child(theirs.get(), mask);
        }
        theirs = os::Descriptor(-1);
        threads_.insert(first_);
        if (::ptrace(PTRACE_SEIZE, first_, nullptr, kTraceOptions) != 0)
            throw_error(Errc::io,
                        std::string("the system forbids ptrace: ") + std::strerror(errno) +
                            "; allow it in the container (docker run --cap-add SYS_PTRACE), set "
                            "kernel.yama.ptrace_scope to 0 or 1, and run without a debugger or "
                            "strace -f");
        const int go = 0;
        ::send(child_.get(), &go, sizeof go, MSG_NOSIGNAL);
    }

    Ending wait() {
        Suspensions suspensions;
        const auto begin = suspensions.now();
        for (;;) {
            int status = 0;
            const pid_t thread = ::waitpid(-1, &status, WNOHANG | __WALL);
            if (thread < 0) return finish(ending_.value_or(Ending()));
            if (thread > 0) handle(thread, status);
            std::erase_if(held_, [this](const Resumption& next) { return try_to_resume(next); });
            enter_waiting();
            if (is_killed_) return finish({Ending::Kind::killed, 0});
            if (ending_ && !job_.waits_for_descendants) return finish(*ending_);
            if (!job_.goes_on()) return finish({Ending::Kind::stopped, 0});
            const auto used = suspensions.now() - begin;
            if (std::chrono::duration_cast<std::chrono::milliseconds>(used) > job_.time_max)
                return finish(
                    {Ending::Kind::timed_out, 0, job_.waits_for_descendants ? names() : ""});
            if (thread == 0) sleep();
        }
    }

  private:
    enum class Purpose : uint8_t { observed, output, changed };
    struct Followed {
        FileCall call;
        std::function<void()> at_return = {};
        uint32_t first_completion = 0;
        Purpose purpose = Purpose::observed;
    };
    struct Resumption {
        pid_t thread = 0;
        __ptrace_request how = PTRACE_CONT;
        long signal = 0;
        TraceClock::time_point since;
    };

    std::string names() const {
        std::set<std::string> distinct;
        for (const pid_t thread : threads_)
            if (const std::string program = program_of(thread); !program.empty())
                distinct.insert(in_quotes(program));
        std::string text;
        for (const std::string& name : distinct) text += (text.empty() ? "" : ", ") + name;
        return text;
    }

    [[noreturn]] void be_child(int tracer, const sigset_t& mask) const {
        int error = 0;
        if (::recv(tracer, &error, sizeof error, MSG_WAITALL) <= 0) ::_exit(125);
        error = job_.filter.install();
        if (error != 0) {
            ::send(tracer, &error, sizeof error, MSG_NOSIGNAL);
            ::_exit(125);
        }
        ::close(tracer);
        ::sigprocmask(SIG_SETMASK, &mask, nullptr);
        // LeakSanitizer needs ptrace for itself, and fails a process that is already traced.
        const char* before = std::getenv("LSAN_OPTIONS");
        ::setenv("LSAN_OPTIONS",
                 (std::string(before == nullptr ? "" : before) + ":detect_leaks=0").c_str(), 1);
        const int code = [&]() noexcept { return job_.body(output_end_.get()); }();
        std::fflush(nullptr);
        ::_exit(code);
    }

    void sleep() {
        std::array<pollfd, 2> both{{{signals_.get(), POLLIN, 0}, {output_.get(), POLLIN, 0}}};
        ::poll(both.data(), both.size(), held_.empty() ? kPollMilliseconds : 1);
        signalfd_siginfo signal = {};
        if (both[0].revents != 0 && ::read(signals_.get(), &signal, sizeof signal) < 0) return;
        if (both[1].revents != 0) read_output();
    }

    // One read empties a pipe of the default size.
    bool read_output() {
        const ssize_t length = ::read(output_.get(), buffer_.data(), buffer_.size());
        if (length > 0) observer_.output({buffer_.data(), static_cast<size_t>(length)});
        return length > 0;
    }

    void handle(pid_t thread, int status) {
        if (WIFSTOPPED(status)) {
            threads_.insert(thread);
            handle_stop(thread, WSTOPSIG(status), status >> 16);
        } else {
            if (thread == first_)
                ending_ = WIFEXITED(status) ? Ending{Ending::Kind::exited, WEXITSTATUS(status)}
                                            : Ending{Ending::Kind::signalled, WTERMSIG(status)};
            deaths_.thread_ended(thread, status);
            threads_.erase(thread);
            abandon(thread);
            observer_.thread_ended(thread);
        }
    }

    void enter_waiting() {
        std::erase_if(postponed_, [this](const auto& thread) {
            if (TraceClock::now() < thread.second) return false;
            waiting_.push_back(thread.first);
            return true;
        });
        while (alone_ == 0 && !is_killed_ && !waiting_.empty()) {
            const pid_t next = waiting_.front();
            waiting_.pop_front();
            enter(next);
        }
    }

    // A thread may be killed at any moment, so a failure is not an error. Its end is reported next.
    bool try_to_resume(const Resumption& next) {
        const auto so_far = TraceClock::now() - next.since;
        if (so_far < kHoldMax && waits_.should_stay_stopped(next.thread, so_far)) return false;
        ::ptrace(next.how, next.thread, nullptr, next.signal);
        return true;
    }

    void resume(pid_t thread, __ptrace_request how, long signal = 0) {
        const Resumption next{thread, how, signal, TraceClock::now()};
        if (!try_to_resume(next)) held_.push_back(next);
    }

    void go_on(pid_t thread, long signal = 0) {
        const bool is_watched = observer_.watches_all_calls(thread) || boot_id_.watches(thread) ||
                                waits_.watches(thread);
        resume(thread, is_watched ? PTRACE_SYSCALL : PTRACE_CONT, signal);
    }

    void handle_stop(pid_t thread, int signal, int event) {
        if (event == PTRACE_EVENT_SECCOMP) return waiting_.push_back(thread);
        if (signal == (SIGTRAP | 0x80)) {
            const auto call = call_of(thread);
            if (!call || call->op != PTRACE_SYSCALL_INFO_ENTRY) {
                leave(thread, call ? std::optional(call->exit.rval) : std::nullopt);
                return go_on(thread);
            }
            boot_id_.before_call(thread, call->entry.nr, call->entry.args);
            waits_.before_any_call(thread, call->entry.nr);
            if (observer_.watches_all_calls(thread))
                observer_.before_any_call(thread, call->entry.nr);
            return go_on(thread);
        }
        if (event == PTRACE_EVENT_STOP && signal != SIGTRAP) {
            waits_.note_pause(thread);
            return resume(thread, PTRACE_LISTEN);
        }
        if (event == PTRACE_EVENT_STOP) waits_.after_trap(thread);
        if (event == PTRACE_EVENT_EXEC) {
            // A thread that calls exec takes the number of the leader, whose end is not reported.
            unsigned long former = 0;
            ::ptrace(PTRACE_GETEVENTMSG, thread, nullptr, &former);
            if (static_cast<pid_t>(former) != thread) threads_.erase(static_cast<pid_t>(former));
            abandon(thread);
        }
        if (unsigned long child = 0; (event == PTRACE_EVENT_FORK || event == PTRACE_EVENT_VFORK) &&
                                     ::ptrace(PTRACE_GETEVENTMSG, thread, nullptr, &child) == 0)
            observer_.process_started(static_cast<pid_t>(child));
        if (event == 0) {
            observer_.before_signal(signal);
            deaths_.before_signal(thread, signal);
            if (signal != SIGSEGV && waits_.before_signal(thread, signal))
                observer_.note_stray_signal();
        }
        go_on(thread, event == 0 ? signal : 0);
    }

    void enter(pid_t thread) {
        const auto info = call_of(thread);
        if (!info) return;
        auto call = decode(thread, info->seccomp.ret_data, info->seccomp.args, job_.watched);
        if (!call) return go_on(thread);
        if (auto restore = waits_.before_call(thread, info->seccomp.nr, info->seccomp.args))
            return follow({std::move(*call), std::move(restore), 0, Purpose::changed}, false);
        if (call->verb == Verb::sleep) return go_on(thread);
        deaths_.before_call(*call, info->seccomp.args);
        read_output();
        if ((call->verb == Verb::write || call->verb == Verb::send) &&
            os::is_same_file(call->status, output_status_)) {
            if (!observer_.before_output(*call)) return go_on(thread);
            return follow({.call = std::move(*call), .purpose = Purpose::output}, true);
        }
        if (job_.follows_power_failure && opens_boot_id(*call)) {
            auto restore = boot_id_.redirect(*call);
            return follow({std::move(*call), std::move(restore), 0, Purpose::changed}, true);
        }
        const Observer::Next next = observer_.begin(*call);
        if (next == Observer::Next::ignore) return go_on(thread);
        if (next == Observer::Next::postpone) {
            postponed_[thread] = TraceClock::now() + std::min(kPostponement, job_.time_max / 4);
            return;
        }
        Followed followed{std::move(*call)};
        const Fault fault = observer_.fault_for(followed.call);
        is_killed_ = fault == Fault::kill;
        if (is_killed_) return;
        if (fault == Fault::short_write)
            followed.at_return = shorten_write(followed.call, info->seccomp.args);
        if (fault == Fault::late_io || fault == Fault::late_no_space)
            followed.at_return = fail_after_write(followed.call, error_of(fault));
        if (fault != Fault::none && !followed.at_return) {
            fail_call(thread, error_of(fault));
            observer_.end(followed.call, -error_of(fault));
            return go_on(thread);
        }
        if (followed.call.verb == Verb::submit)
            followed.first_completion = next_completion(followed.call);
        follow(std::move(followed), next == Observer::Next::follow_alone);
    }

    void follow(Followed followed, bool is_alone) {
        const pid_t thread = followed.call.thread;
        if (is_alone) alone_ = thread;
        followed_[thread] = std::move(followed);
        resume(thread, PTRACE_SYSCALL);
    }

    void leave(pid_t thread, std::optional<int64_t> result) {
        if (alone_ == thread) alone_ = 0;
        boot_id_.after_call(thread, result);
        const auto entry = followed_.extract(thread);
        if (!entry) return;
        auto& [call, at_return, first_completion, purpose] = entry.mapped();
        if (purpose == Purpose::output) {
            read_output();
            return observer_.after_output();
        }
        if (at_return && result) at_return();
        if (purpose == Purpose::changed) return;
        if (call.verb == Verb::submit && result > 0)
            await_parts(call, static_cast<uint64_t>(*result), first_completion);
        observer_.end(call, result);
    }

    void abandon(pid_t thread) {
        std::erase(waiting_, thread);
        postponed_.erase(thread);
        std::erase_if(held_, [&](const Resumption& next) { return next.thread == thread; });
        waits_.thread_ended(thread);
        leave(thread, std::nullopt);
    }

    Ending finish(Ending ending) {
        if (!kill_all()) {
            std::string numbers;
            for (const pid_t thread : threads_) numbers += " " + std::to_string(thread);
            throw_error(Errc::io, "these processes of the test cannot be killed:" + numbers);
        }
        if (int error = 0; ::recv(child_.get(), &error, sizeof error, MSG_DONTWAIT) > 0)
            throw_error(Errc::io,
                        std::string("the system forbids seccomp filters: ") + std::strerror(error));
        while (!followed_.empty()) leave(followed_.begin()->first, std::nullopt);
        while (read_output()) {
        }
        ending.deaths = deaths_.all();
        return ending;
    }

    // A new process stops before it runs, so it is killed at the latest when it reports that.
    bool kill_all() {
        for (const pid_t thread : threads_) ::kill(thread, SIGKILL);
        for (const auto end = TraceClock::now() + kKillPatience; TraceClock::now() < end;) {
            int status = 0;
            const pid_t thread = ::waitpid(-1, &status, WNOHANG | __WALL);
            if (thread < 0) {
                threads_.clear();
                return true;
            }
            if (thread == 0)
                ::usleep(200);
            else if (WIFSTOPPED(status))
                ::kill(thread, SIGKILL);
            else
                threads_.erase(thread);
        }
        return false;
    }

    const Job& job_;
    Observer& observer_;
    os::Descriptor child_{-1};  // It starts the first process, which reports an error here.
    os::Descriptor output_{-1};
    os::Descriptor output_end_{-1};
    os::Descriptor signals_{-1};
    struct stat output_status_ = {};
    std::string buffer_ = std::string(size_t{64} << 10, '\0');
    pid_t first_ = 0;
    std::optional<Ending> ending_;  // of the first process
    Deaths deaths_;
    NewBootId boot_id_;
    InterruptedWaits waits_;
    bool is_killed_ = false;
    std::set<pid_t> threads_;
    std::map<pid_t, Followed> followed_;
    pid_t alone_ = 0;            // The thread whose call excludes all others.
    std::deque<pid_t> waiting_;  // These threads are stopped at the start of a call.
    std::map<pid_t, TraceClock::time_point> postponed_;  // These join them at that time.
    std::vector<Resumption>
        held_;  // These threads wait for another one to take or handle a signal.
};

}  // namespace

int error_of(Fault fault) {
    if (fault == Fault::unsupported) return ENOSYS;
    return fault == Fault::io || fault == Fault::late_io ? EIO : ENOSPC;
}

void write_all(int descriptor, std::string_view bytes) {
    while (!bytes.empty()) {
        const ssize_t part = TEMP_FAILURE_RETRY(::write(descriptor, bytes.data(), bytes.size()));
        if (part <= 0) return;
        bytes.remove_prefix(static_cast<size_t>(part));
    }
}

Tracer::Tracer() {
    sigset_t blocked = {};
    for (const int signal :
         {SIGCHLD, SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGPIPE, SIGUSR1, SIGUSR2, SIGALRM})
        ::sigaddset(&blocked, signal);
    ::sigprocmask(SIG_BLOCK, &blocked, &mask_);
    std::signal(SIGCHLD, SIG_DFL);  // Children are reaped unseen if it is ignored.
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

void Tracer::reap_descendants() {
    for (const auto end = TraceClock::now() + kKillPatience; TraceClock::now() < end;) {
        const pid_t child = ::waitpid(-1, nullptr, WNOHANG | __WALL);
        if (child < 0) return;
        if (child == 0) ::usleep(200);
    }
}

Ending Tracer::run(const Job& job, Observer& observer) const {
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);  // A fork of the owner does not inherit it.
    Session session(job, observer);
    std::fflush(nullptr);  // The child would write buffered output a second time.
    session.start(mask_);
    return session.wait();
}

}  // namespace cinnabar::crash
