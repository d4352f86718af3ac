// A transfer between two nodes (nodes.cpp) against its floor (floor.cpp), in interleaved rounds.
#pragma once

#include <array>

#include "force/statistics.hpp"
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

// The times are those of a round for each transfer, so those of concurrent ones overlap.
struct Row {
    Shape shape;
    bench::Quartiles us = {}, floor_us = {}, grpc_us = {};
    bench::Quartiles ratio_to_floor = {}, ratio_to_plain_text = {};  // These compare times.
    bench::Quartiles ratio_to_grpc = {};                             // This one compares rates.
    double allocations = 0, mutexes = 0, context_switches = 0;       // They need a Counter.
};

struct Method {
    uint32_t rounds = 0;
    bool is_quick = false;
    bool with_grpc = false;
    Counter counter = nullptr;
    std::function<Result<void>()> go_on = [] { return Result<void>(); };
};

// It forks, so the process must not have used gRPC. The pools stay in the folder.
// Errors: failed (a process has printed why); as Method::go_on.
Result<Row> measure(const Shape& shape, const std::filesystem::path& folder, const Method& method);

}  // namespace cinnabar::transfer_bench
