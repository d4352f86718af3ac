// cinnabar bench commit --processes: what transactions cost between processes, and failures.
#include <iostream>
#include <memory>

#include "node_verbs.hpp"
#include "nodes/links.hpp"
#include "nodes/load.hpp"
#include "nodes/nodes_bench.hpp"
#include "option_checks.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "results.hpp"

#ifdef CINNABAR_BENCH_POSTGRES
#include "postgres/postgres_bench.hpp"
#endif

namespace cinnabar::tool {

namespace {

struct BenchProcesses {
    bench::NodesBenchOptions options;
    bench::LoadOptions load;
    std::vector<std::string> postgres;
    std::vector<std::string> links;
    std::string json_file;

    ExitCode run() const {
        if (std::ranges::any_of(links, [](const auto& link) { return link != "grpc"; }))
            return run_links();
        if (!postgres.empty()) return run_postgres();
        if (load.clients.empty() && load.etcd.empty())
            return report_on([&](auto& progress) { return run_nodes_bench(options, progress); });
        return report_on([&](auto& progress) { return run_load_bench(options, load, progress); });
    }

    ExitCode run_links() const {
        if (postgres.empty() && load.clients.empty() && load.etcd.empty())
            return report_on(
                [&](auto& progress) { return run_links_bench(options, links, progress); });
        const char* const why =
            "--link tcp and ucx cannot be combined with --clients, --etcd or --postgres";
        return end_with(fail(Errc::invalid_argument, why).value(), json_file == "-");
    }

    ExitCode run_postgres() const {
#ifdef CINNABAR_BENCH_POSTGRES
        const bench::PostgresBenchOptions chosen{postgres, options.directory,
                                                 load.clients.empty() ? 1 : load.clients.front(),
                                                 options.quick, options.rounds};
        if (load.clients.size() <= 1)
            return report_on([&](auto& progress) { return run_postgres_bench(chosen, progress); });
        const char* const why = "with --postgres, --clients takes one number";
#else
        const char* const why = "this program was built without libpq: install it, and rebuild";
#endif
        return end_with(fail(Errc::invalid_argument, why).value(), json_file == "-");
    }

    template <class Measure>
    ExitCode report_on(const Measure& measure) const {
        const bool json = json_file == "-";
        if (auto ok = check_results(json_file); !ok) return end_with(ok.error(), false);
        const auto report = [&] {
            bench::TerminalProgress progress;
            return measure(progress);
        }();
        if (!report) return end_with(report.error(), json);
        if (!json) bench::print_table(*report, std::cout);
        if (json_file.empty()) return end_with(ExitCode::ok, json);
        return end_with(write_results(bench::to_json(*report).dump(1) + "\n", json_file), json);
    }
};

}  // namespace

void add_bench_processes(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand("bench", "Run benchmarks")
                    ->require_subcommand(1)
                    ->add_subcommand("commit",
                                     "Measure the cost of a transaction between processes, and of "
                                     "a failure: about two minutes");
    auto verb = std::make_shared<BenchProcesses>();
    app->add_flag("--processes")->description("Run each node as a process; calls go over loopback");
    app->add_flag("--quick", verb->options.quick, "Fewer rows, rounds and transactions");
    app->add_option("--directory", verb->options.directory,
                    "Directory for temporary pools; tmpfs is treated as emulated persistent memory "
                    "[/dev/shm]")
        ->type_name("DIR");
    app->add_option("--rounds", verb->options.rounds,
                    "Measurement rounds per row, and kills of each kind [9]")
        ->check(number_between(1, 1000))
        ->type_name("N");
    app->add_option("--link", verb->links,
                    "With tcp or ucx, measure instead those links beside gRPC, with and without "
                    "TLS, and against a bare two-phase commit [grpc]")
        ->delimiter(',')
        ->check(CLI::IsMember({"grpc", "tcp", "ucx"}))
        ->type_name("LINK,...");
    app->add_option("--clients", verb->load.clients,
                    "Measure instead the rate with so many concurrent clients, and with one, "
                    "beside the same calls without transactions")
        ->delimiter(',')
        ->check(number_between(1, bench::kClientsMax))
        ->type_name("N,...");
    app->add_option("--etcd", verb->load.etcd,
                    "Measure as with --clients, and also with decisions in this etcd on this "
                    "machine; the keys are under a random prefix, and are deleted afterwards")
        ->check(not_empty())
        ->type_name("ADDRESS");
    app->add_option("--postgres", verb->postgres,
                    "Measure instead PostgreSQL's own two-phase commit beside cinnabar's, in a "
                    "temporary table of this database; give it once or twice")
        ->allow_extra_args(false)
        ->excludes("--etcd")
        ->type_name("CONNINFO");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] { return verb->run(); });
}

}  // namespace cinnabar::tool
