// The memory that a worker, its zygote and whoever asks them share. One word says whose turn it is.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <chrono>
#include <cstddef>
#include <cstdint>

#include "cinnabar/crash.hpp"

#include "crashkit/search/findings.hpp"

namespace cinnabar::crash {

enum DeskState : uint32_t {
    kNobody,   // there is no worker
    kOrdered,  // The zygote is to start one.
    kIdle,     // a worker waits
    kRequest,  // the worker recovers
    kReply,    // its outcome is to be read
    kDead,     // it has ended, and the zygote said how
    kClosed,   // nobody will ask any more
};

// What the zygote is to fork.
enum class Order : uint32_t { worker, recorder };

// What a worker is about, for whoever finds it dead.
enum class Phase : uint32_t { first, again, repeat, recorded };
const char* words_of(Phase phase);

struct Desk {
    static constexpr size_t kTextMax = kDigestBytesMax;

    std::atomic<uint32_t> state{kNobody};
    Order order = Order::worker;
    // Of the request.
    bool check = false;
    bool checks_idempotence = false;
    bool tell_written = false;
    Domain domain = Domain::cache_line;  // for a recording
    // The reply is a packed Outcome of this length.
    size_t length = 0;
    // Of the worker.
    std::atomic<Phase> phase{Phase::first};
    std::atomic<std::chrono::steady_clock::time_point> begun{};  // the phase
    std::atomic<pid_t> worker{0};
    int end_code = 0;  // as waitid gives them
    int end_status = 0;
    char reply[kTextMax + 64] = {};  // The fields beside the text are small.

    // Sets the word, if it is `from`, and wakes who waits for it.
    bool change(uint32_t from, uint32_t to);
    void set(uint32_t to);
    void begin(Phase next);
    // Until the word is another one, or the time is up; true: it is another one.
    bool wait_while(uint32_t is, std::chrono::steady_clock::time_point until) const;
    // Until the word is this one: of a process that is killed where it never will be. False: the
    // desk is closed, by who may not kill (he is another user by now).
    bool wait_for(uint32_t wanted) const;
};

}  // namespace cinnabar::crash
