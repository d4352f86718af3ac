// The threads that a transaction blocks while it waits for a lock or a call. The waits-for graph
// cannot see who else needs them (wait_die.hpp).
#pragma once

#include "base/small_vector.hpp"
#include "cinnabar/tid.hpp"

namespace cinnabar {

struct OccupiedThread {
    NodeId node;
    // The node or gRPC has started it, and starts others as needed. Only a mutex of the program can
    // make another transaction depend on it.
    bool is_replaceable = false;

    friend bool operator==(const OccupiedThread&, const OccupiedThread&) = default;
};

// The calling thread runs a handler of gRPC, so it is replaceable from now on.
void note_server_thread();
bool is_server_thread();

// It travels with a call, and lists the callers that wait in a thread, each once.
using OccupiedThreads = SmallVector<OccupiedThread, 1>;
inline constexpr size_t kOccupiedThreadsMax = 32;

inline void add_thread(OccupiedThreads& threads, const OccupiedThread& thread) {
    if (threads.size() < kOccupiedThreadsMax && std::ranges::find(threads, thread) == threads.end())
        threads.push_back(thread);
}

}  // namespace cinnabar
