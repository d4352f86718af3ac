// The messages between the benchmark and a worker process, which runs one engine.
#pragma once

#include <array>
#include <cstdint>

#include "rivals/engine.hpp"

namespace cinnabar::bench {

enum class Verb : uint32_t { open, configure, slice, verify };

// The engine's name and path are arguments of the worker's program.
struct Order {
    Verb verb = Verb::open;
    // To open.
    uint64_t area_bytes = 0;
    Emulate emulate = Emulate::no;
    ModelledLatency modelled = {};
    // To configure.
    Cell cell = {};
    uint32_t size_count = 0;
    std::array<uint32_t, kTraceCycle> sizes = {};
    Slice slice = {};
};

struct Reply {
    std::optional<Errc> error;  // Then its message follows as text.
    Taken taken;
    // Of a slice.
    Work work;
    double thread_ns = 0;
    Histogram force_ns;
};

}  // namespace cinnabar::bench
