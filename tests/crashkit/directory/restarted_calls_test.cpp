// RestartedCalls, in the moments that a running program meets only by chance.
#include "crashkit/trace/restarted_calls.hpp"

#include <gtest/gtest.h>
#include <sys/epoll.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <csignal>

#include "crashkit/trace/tracee.hpp"
#include "os/file.hpp"

#if defined(__x86_64__)

namespace cinnabar::crash {
namespace {

// The child is stopped before an ignored signal that has interrupted its epoll_wait.
class InterruptedChild : public testing::Test {
  protected:
    void SetUp() override {
        std::array<int, 2> ends = {};
        ASSERT_EQ(::pipe(ends.data()), 0);
        const os::Descriptor input(ends[0]), poller(::epoll_create1(0));
        output_ = os::Descriptor(ends[1]);
        epoll_event event{EPOLLIN, {}};
        ASSERT_EQ(::epoll_ctl(poller.get(), EPOLL_CTL_ADD, input.get(), &event), 0);
        child_ = ::fork();
        ASSERT_GE(child_, 0);
        if (child_ == 0)
            ::_exit(::syscall(SYS_epoll_wait, poller.get(), &event, 1, -1) == 1 ? 0 : errno);
        ASSERT_EQ(::ptrace(PTRACE_SEIZE, child_, nullptr, PTRACE_O_EXITKILL), 0);
        while (call_in_progress(child_) != SYS_epoll_wait) ::usleep(1000);
        ::kill(child_, SIGWINCH);
        ASSERT_EQ(::waitpid(child_, nullptr, 0), child_);
    }

    // The kernel does this before it returns to the program.
    void go_back_to_the_instruction() const {
        user_regs_struct registers = {};
        ASSERT_EQ(::ptrace(PTRACE_GETREGS, child_, nullptr, &registers), 0);
        registers.rax = registers.orig_rax;
        registers.orig_rax = UINT64_MAX;
        registers.rip -= 2;
        ASSERT_EQ(::ptrace(PTRACE_SETREGS, child_, nullptr, &registers), 0);
    }

    // An event is ready, so a wait that starts again succeeds.
    int error_of_wait() const {
        EXPECT_EQ(::write(output_.get(), "x", 1), 1);
        ::ptrace(PTRACE_DETACH, child_, nullptr, nullptr);
        int status = 0;
        return ::waitpid(child_, &status, 0) == child_ && WIFEXITED(status) ? WEXITSTATUS(status)
                                                                            : -1;
    }

    pid_t child_ = 0;
    os::Descriptor output_{-1};
    RestartedCalls calls_;
};

TEST_F(InterruptedChild, WaitsAgainAfterARestart) {
    calls_.restart(child_);
    EXPECT_EQ(error_of_wait(), 0);
}

TEST_F(InterruptedChild, WaitsAgainFromTheInstructionOfItsCall) {
    calls_.restart(child_);
    go_back_to_the_instruction();
    EXPECT_EQ(error_of_wait(), 0);
}

TEST_F(InterruptedChild, GetsItsErrorIfTheRestartIsCancelled) {
    calls_.restart(child_);
    calls_.cancel(child_);
    EXPECT_EQ(error_of_wait(), EINTR);
}

TEST_F(InterruptedChild, GetsItsErrorIfTheRestartIsCancelledJustBeforeTheInstruction) {
    calls_.restart(child_);
    go_back_to_the_instruction();
    calls_.cancel(child_);
    EXPECT_EQ(error_of_wait(), EINTR);
}

}  // namespace
}  // namespace cinnabar::crash

#endif
