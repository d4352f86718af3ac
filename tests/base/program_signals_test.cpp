// The signal mask of a thread of the library, around the program's code.
#include "base/program_signals.hpp"

#include <gtest/gtest.h>

#include <thread>

namespace cinnabar {
namespace {

bool is_blocked(int signal) {
    sigset_t mask = {};
    ::pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    return sigismember(&mask, signal) == 1;
}

void let_program_block_only(int signal) {
    std::thread([signal] {
        sigset_t mask = {};
        sigaddset(&mask, signal);
        ::pthread_sigmask(SIG_SETMASK, &mask, nullptr);
        ProgramSignals::note_mask();
    }).join();
}

void run_batch() {
    const ProgramSignals::Batch batch;
    EXPECT_TRUE(is_blocked(SIGTERM));
    for (const int signal : {SIGUSR1, SIGUSR1, SIGUSR2}) {
        let_program_block_only(signal);
        const ProgramSignals handler;
        { const ProgramSignals::Batch nested; }
        EXPECT_TRUE(is_blocked(signal));
        EXPECT_FALSE(is_blocked(SIGTERM));
    }
    EXPECT_FALSE(is_blocked(SIGTERM));
}

TEST(ProgramSignals, ABatchKeepsTheProgramsPresentMaskUntilItEnds) {
    std::thread([] {
        const sigset_t mask = mask_of_library();
        ::pthread_sigmask(SIG_SETMASK, &mask, nullptr);
        run_batch();
        EXPECT_TRUE(is_blocked(SIGTERM));
        { const ProgramSignals handler; }
        EXPECT_TRUE(is_blocked(SIGTERM));
    }).join();
}

}  // namespace
}  // namespace cinnabar
