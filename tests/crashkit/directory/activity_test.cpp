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
#include <filesystem>
#include <fstream>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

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

void await_end(pid_t thread) {
    const std::string status = "/proc/" + std::to_string(thread) + "/status";
    while (!has_line(status, "State:\tZ (zombie)")) ::usleep(1000);
}

// Like a shell, the parent waits for its child and then reads. This process traces the child, whose
// number of threads is the parameter.
class TracedChild : public testing::TestWithParam<int> {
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
        const std::string tasks = "/proc/" + std::to_string(child_) + "/task";
        for (const auto& task : std::filesystem::directory_iterator(tasks)) {
            const pid_t thread = std::stoi(task.path().filename());
            if (thread == child_) continue;
            ASSERT_EQ(::ptrace(PTRACE_SEIZE, thread, nullptr, PTRACE_O_EXITKILL), 0);
            further_threads_.push_back(thread);
        }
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
    std::vector<pid_t> further_threads_;  // Of the child.
    ino_t input_ = 0;

  private:
    [[noreturn]] static void be_child(int output) {
        for (int threads = 1; threads < GetParam(); ++threads) std::thread(::pause).detach();
        const pid_t child = ::getpid();
        if (::write(output, &child, sizeof child) < 0) ::_exit(1);
        ::_exit(::pause());
    }

    [[noreturn]] static void be_parent(int input, int output) {
        const pid_t child = ::fork();
        if (child == 0) be_child(output);
        if (child < 0) ::_exit(1);
        ::waitpid(child, nullptr, 0);
        char byte = 0;
        ::_exit(::read(input, &byte, 1) < 0 ? 1 : 0);
    }

    os::Descriptor writing_{-1};
};

TEST_P(TracedChild, ItsParentIsNotIdleUntilTheTracerHasPassedOnItsEnd) {
    ASSERT_EQ(::kill(child_, SIGKILL), 0);
    await_end(child_);
    for (const pid_t thread : further_threads_) await_end(thread);
    ActivityWatch watch(parent_, input_);
    for (const pid_t thread : further_threads_) {
        EXPECT_EQ(watch.now(), Activity::works);
        ASSERT_EQ(::waitpid(thread, nullptr, __WALL), thread);
    }
    EXPECT_EQ(watch.now(), Activity::works);

    ASSERT_EQ(::waitpid(child_, nullptr, 0), child_);
    await_call(SYS_read);
    EXPECT_EQ(watch.now(), Activity::awaits_input);
}

INSTANTIATE_TEST_SUITE_P(Threads, TracedChild, testing::Values(1, 3),
                         testing::PrintToStringParamName());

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
    await_end(program);
    for (int look = 0; look < 10'000 && watch.now() != Activity::sleeps; ++look) ::usleep(1000);
    EXPECT_EQ(watch.now(), Activity::sleeps);
    ::kill(program, SIGKILL);
    EXPECT_EQ(::waitpid(program, nullptr, 0), program);
}

}  // namespace
}  // namespace cinnabar::crash::command
