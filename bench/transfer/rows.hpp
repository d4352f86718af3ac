// A transfer between two nodes (nodes.cpp) against its floor (floor.cpp), in interleaved rounds.
#pragma once

#include <array>

#include "harness/run.hpp"
#include "transfer/contender.hpp"

namespace cinnabar::transfer_bench {

inline constexpr std::array kShapes = {Shape{Link::shared_memory, false, 1},
                                       Shape{Link::tcp, false, 1},
                                       Shape{Link::tcp, true, 1},
                                       Shape{Link::tcp, false, 16},
                                       Shape{Link::tcp, false, 64},
                                       Shape{Link::tcp, true, 64},
                                       Shape{Link::tcp, false, 16, true},
                                       Shape{Link::tcp, false, 64, false, true},
                                       Shape{Link::tcp, true, 64, false, true}};
inline constexpr unsigned kPoolsOfRow = 8;

const char* name_of(Link link);
inline const char* medium_of(const Shape& shape) {
    return shape.is_on_disk ? "disk" : "emulated";
}

struct Method {
    uint32_t rounds = 0;
    bool is_quick = false;
    bool with_grpc = false;
    Counter counter = nullptr;
};

// Returns a row. Its times are those of a slice for each transfer, so concurrent ones overlap.
// ratio_to_grpc compares rates, and the other ratios times. It forks, so the process must not have
// used gRPC.
bench::Json measure(bench::Run& run, const Shape& shape, const bench::Scratch& scratch,
                    const Method& method);

}  // namespace cinnabar::transfer_bench
