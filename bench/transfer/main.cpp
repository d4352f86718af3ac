// cinnabar_transfer_bench [ROW [DISK_FOLDER [ROUNDS]]] [--json]: the transfers of `cinnabar bench
// commit --link`, in a program that counts allocations and mutexes. ROW is `all` or a name such as
// tcp-emulated-1.
#include "harness/program.hpp"
#include "transfer/counts.hpp"
#include "transfer/rows.hpp"

namespace cinnabar::transfer_bench {
namespace {

bench::Report measure_rows(bench::Run& run, const std::vector<std::string>& words) {
    const auto rounds = static_cast<uint32_t>(std::max(std::atoi(words[2].c_str()), 1));
    bench::Json rows;
    run.expect_comparisons(words[0] == "all" ? kShapes.size() : 1);
    for (const Shape& shape : kShapes) {
        const std::string name = std::string(shape.has_tls ? "tls" : name_of(shape.link)) + "-" +
                                 medium_of(shape) + "-" + std::to_string(shape.clients) +
                                 (shape.has_event_loops ? "-loop" : "");
        if (words[0] != "all" && words[0] != name) continue;
        const bench::Scratch scratch({shape.is_on_disk ? words[1] : "/dev/shm"}, 1,
                                     shape.pool_bytes);
        run.environment().note_emulated_or_disk(scratch, shape.is_on_disk);
        rows.push_back(measure(run, shape, scratch, {.rounds = rounds, .counter = count_so_far}));
        rows.back()["row"] = name;
    }
    if (rows.empty())
        throw_error(Errc::invalid_argument,
                    "no such row: give `all` or a name such as tcp-emulated-1");
    return run.report({{"results", rows}}, bench::table(rows, {{"row", "row"},
                                                               {"us", "us"},
                                                               {"floor us", "floor_us"},
                                                               {"ratio", "ratio_to_floor"},
                                                               {"allocations", "allocations"},
                                                               {"mutexes", "mutexes"},
                                                               {"switches", "context_switches"}}));
}

}  // namespace
}  // namespace cinnabar::transfer_bench

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    return cinnabar::bench::run_program(argc, argv, {"all", "/var/tmp", "9"},
                                        cinnabar::transfer_bench::measure_rows);
}
