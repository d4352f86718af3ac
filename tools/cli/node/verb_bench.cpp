// cinnabar bench commit --processes: what transactions cost between processes, and failures.
#include <memory>

#include "node_verbs.hpp"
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
    bench::Options options;
    std::vector<uint32_t> clients;
    std::string etcd, over = "grpc";
    std::vector<std::string> postgres, links;
    std::string json_file;

    bench::Report measure(bench::Run& run) const {
        const bool has_load = !clients.empty() || !etcd.empty();
        if (std::ranges::any_of(links, [](const auto& link) { return link != "grpc"; })) {
            if (postgres.empty() && !has_load) return measure_links(run, options, links);
            throw_error(Errc::invalid_argument,
                        "--link tcp and ucx cannot be combined with --clients, --etcd or "
                        "--postgres; --over selects the link of the first two");
        }
        if (postgres.empty())
            return has_load ? measure_load(run, options, clients, etcd, over)
                            : measure_nodes(run, options, over);
#ifdef CINNABAR_BENCH_POSTGRES
        if (clients.size() <= 1)
            return measure_postgres(run, {options, postgres, clients.empty() ? 1 : clients[0]});
        const char* const why = "with --postgres, --clients takes one number";
#else
        const char* const why = "this program was built without libpq: install it, and rebuild";
#endif
        throw_error(Errc::invalid_argument, why);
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
    app->add_option("--clients", verb->clients,
                    "Measure instead the rate with so many concurrent clients, and with one, "
                    "beside the same calls without transactions")
        ->delimiter(',')
        ->check(number_between(1, bench::kClientsMax))
        ->type_name("N,...");
    app->add_option("--etcd", verb->etcd,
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
    app->add_option("--over", verb->over, "The link between the nodes: tcp, ucx or grpc [grpc]")
        ->check(CLI::IsMember({"grpc", "tcp", "ucx"}))
        ->excludes("--link", "--postgres")
        ->type_name("LINK");
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] {
        return run_and_deliver(verb->json_file,
                               [&](bench::Run& run) { return verb->measure(run); });
    });
}

}  // namespace cinnabar::tool
