// cinnabar_transfer_bench [ROW [DISK_FOLDER [ROUNDS]]]: the transfers of `cinnabar bench commit
// --link`, in a program that counts allocations and mutexes. ROW is `all` or a name such as
// tcp-emulated-1.
#include <unistd.h>

#include <cstdio>

#include "transfer/counts.hpp"
#include "transfer/rows.hpp"

namespace cinnabar::transfer_bench {
namespace {

std::string name_of(const Shape& shape) {
    return std::string(shape.has_tls ? "tls" : transfer_bench::name_of(shape.link)) + "-" +
           medium_of(shape) + "-" + std::to_string(shape.clients) +
           (shape.has_event_loops ? "-loop" : "");
}

int measure_rows(std::string_view chosen, const std::filesystem::path& disk, uint32_t rounds) {
    std::printf("row                        us  floor us   ratio allocations mutexes switches\n");
    bool is_found = false;
    for (const Shape& shape : kShapes) {
        if (chosen != "all" && chosen != name_of(shape)) continue;
        is_found = true;
        std::fflush(stdout);
        const auto folder = (shape.is_on_disk ? disk : "/dev/shm") /
                            ("cinnabar-transfer-bench." + std::to_string(::getpid()));
        const auto measured = measure(shape, folder, {.rounds = rounds, .counter = count_so_far});
        std::filesystem::remove_all(folder);
        const Row row = value_or_exit(measured);
        std::printf("%-20s %8.2f %9.2f %7.2f %11.1f %7.1f %8.1f\n", name_of(shape).c_str(),
                    row.us.median, row.floor_us.median, row.ratio_to_floor.median, row.allocations,
                    row.mutexes, row.context_switches);
    }
    if (!is_found) std::fputs("no such row: give `all` or a name such as tcp-emulated-1\n", stderr);
    return is_found ? 0 : 1;
}

}  // namespace
}  // namespace cinnabar::transfer_bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    constexpr uint32_t kRounds = 9;
    return cinnabar::transfer_bench::measure_rows(
        argc > 1 ? argv[1] : "all", argc > 2 ? argv[2] : "/var/tmp",
        argc > 3 ? static_cast<uint32_t>(std::stoul(argv[3])) : kRounds);
}
