// Prints the PostgreSQL figures of engine/doc/BENCHMARKS.md, with 1 and 8 clients.
//
//   postgres_figures [FOLDER]
//
// It starts two servers that sync their logs in $TMPDIR. The node's pool is in FOLDER, or in
// memory.
#include <iostream>

#include "bindings/postgres/server.hpp"
#include "postgres/postgres_bench.hpp"

int main(int argc, char** argv) try {
    const cinnabar::postgres_test::Server east({"fsync=on"}), west({"fsync=on"});
    for (const uint32_t clients : {1U, 8U}) {
        cinnabar::bench::TerminalProgress progress;
        const auto report =
            cinnabar::bench::run_benchmark(progress, [&](cinnabar::bench::Run& run) {
                return measure_postgres(
                    run,
                    {{argc > 1 ? argv[1] : ""}, {east.connection(), west.connection()}, clients});
            });
        if (!report) throw std::runtime_error(report.error().message);
        std::cout << report->text;
    }
} catch (const std::exception& error) {
    std::cerr << error.what() << "\n";
    return 1;
}
