// With this library in LD_PRELOAD, a program gets SIGTERM just after it has forked.
#include <pthread.h>

#include <csignal>

namespace {

[[gnu::constructor]] void signal_after_fork() {
    ::pthread_atfork(
        nullptr, [] { std::raise(SIGTERM); }, nullptr);
}

}  // namespace
