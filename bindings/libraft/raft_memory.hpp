// Owners of memory from libraft's heap, until libraft takes it over.
#pragma once

#include <algorithm>
#include <memory>
#include <new>

#include "cinnabar_libraft.h"

namespace cinnabar::libraft {

struct RaftFree {
    void operator()(void* memory) const { raft_free(memory); }
    void operator()(raft_snapshot* snapshot) const {
        raft_configuration_close(&snapshot->configuration);
        if (snapshot->bufs != nullptr) raft_free(snapshot->bufs->base);
        raft_free(snapshot->bufs);
        raft_free(snapshot);
    }
    // The message carries a snapshot.
    void operator()(raft_message* message) const {
        raft_configuration_close(&message->install_snapshot.conf);
        raft_free(message->install_snapshot.data.base);
        raft_free(message);
    }
};

template <class T>
using RaftMemory = std::unique_ptr<T, RaftFree>;

// The memory is zeroed, and never null. It throws std::bad_alloc.
template <class T>
RaftMemory<T> allocate(size_t count = 1) {
    void* const memory = raft_calloc(std::max<size_t>(count, 1), sizeof(T));
    if (memory == nullptr) throw std::bad_alloc();
    return RaftMemory<T>(static_cast<T*>(memory));
}

}  // namespace cinnabar::libraft
