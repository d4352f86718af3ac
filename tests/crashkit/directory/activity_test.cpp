// ActivityWatch, in the moments that a running program meets only by chance.
#include "crashkit/command/answers/activity.hpp"

#include <gtest/gtest.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <fstream>
#include <string>
#include <string_view>
#include <thread>

#include "crashkit/trace/tracee.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::command {
namespace {

bool has_line(const std::string& path, std::string_view wanted) {
    std::ifstream file(path);
    for (std::string line; std::getline(file, line);)
        if (line == wanted) return true;
    return false;
}

// Like a shell, the parent waits for its child and then reads. This process traces the child.
class TracedChild : public testing::Test {
  protected:
    void SetUp() override {
        std::array<int, 2> input = {}, output = {};
        ASSERT_EQ(::pipe(input.data()), 0);
        ASSERT_EQ(::pipe(output.data()), 0);
        const os::Descriptor reading(input[0]), answers(output[0]), answering(output[1]);
        writing_ = os::Descriptor(input[1]);
        struct stat status = {};
        ASSERT_EQ(::fstat(reading.get(), &status), 0);
        input_ = status.st_ino;
        parent_ = ::fork();
        ASSERT_GE(parent_, 0);
        if (parent_ == 0) be_parent(reading.get(), answering.get());
        ASSERT_EQ(::read(answers.get(), &child_, sizeof child_), sizeof child_);
        ASSERT_EQ(::ptrace(PTRACE_SEIZE, child_, nullptr, PTRACE_O_EXITKILL), 0);
        await_call(SYS_wait4);
    }
    void TearDown() override {
        if (parent_ <= 0) return;
        ::kill(parent_, SIGKILL);
        ::waitpid(parent_, nullptr, 0);
    }

    void await_call(long call) const {
        while (call_in_progress(parent_) != call) ::usleep(1000);
    }

    pid_t parent_ = 0, child_ = 0;
    ino_t input_ = 0;

  private:
    [[noreturn]] static void be_parent(int input, int output) {
        const pid_t child = ::fork();
        if (child == 0) ::_exit(::pause());
        if (child < 0 || ::write(output, &child, sizeof child) < 0) ::_exit(1);
        ::waitpid(child, nullptr, 0);
        char byte = 0;
        ::_exit(::read(input, &byte, 1) < 0 ? 1 : 0);
    }

    os::Descriptor writing_{-1};
};

TEST_F(TracedChild, ItsParentIsNotIdleUntilTheTracerHasPassedOnItsEnd) {
    ASSERT_EQ(::kill(child_, SIGKILL), 0);
    siginfo_t end = {};
    ASSERT_EQ(::waitid(P_PID, static_cast<id_t>(child_), &end, WEXITED | WNOWAIT), 0);
    ActivityWatch watch(parent_, input_);
    EXPECT_EQ(watch.now(), Activity::works);

    ASSERT_EQ(::waitpid(child_, nullptr, 0), child_);
    await_call(SYS_read);
    EXPECT_EQ(watch.now(), Activity::awaits_input);
}

// The tracer learns of that thread's end only when the others have ended too.
TEST(TracedProgram, CanBeIdleAfterItsMainThreadHasEnded) {
    const pid_t program = ::fork();
    ASSERT_GE(program, 0);
    if (program == 0) {
        if (::ptrace(PTRACE_TRACEME, 0, nullptr, nullptr) != 0) ::_exit(1);
        std::thread(::pause).detach();
        ::syscall(SYS_exit, 0);
    }
    ActivityWatch watch(program, 0);
    const std::string status = "/proc/" + std::to_string(program) + "/status";
    while (!has_line(status, "State:\tZ (zombie)")) ::usleep(1000);
    for (int look = 0; look < 10'000 && watch.now() != Activity::sleeps; ++look) ::usleep(1000);
    EXPECT_EQ(watch.now(), Activity::sleeps);
    ::kill(program, SIGKILL);
    EXPECT_EQ(::waitpid(program, nullptr, 0), program);
}

}  // namespace
}  // namespace cinnabar::crash::command
