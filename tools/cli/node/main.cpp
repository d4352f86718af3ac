// cinnabar serve, txn, kv and bench commit --processes. Started by `cinnabar`, with all its words.
#include <csignal>

#include "cinnabar/bus_error.hpp"
#include "journal.hpp"
#include "node_verbs.hpp"
#include "nodes/nodes_bench.hpp"
#include "usage.hpp"

int main(int argc, char** argv) {
    namespace tool = cinnabar::tool;
    (void)cinnabar::end_on_bus_error(static_cast<int>(tool::ExitCode::corrupt));
    std::signal(SIGXFSZ, SIG_IGN);  // an error with a sentence, not the end
    if (argc > 1 && argv[1] == cinnabar::bench::kActorVerb)
        return cinnabar::bench::actor_main({argv + 2, argv + argc});
    if (argc > 1 && std::string_view(argv[1]) == "serve") tool::mark_other_lines_as_errors();
    CLI::App program("Run, inspect and benchmark transaction nodes", "cinnabar");
    program.footer("Exit codes: see cinnabar --help.\n");
    program.require_subcommand(1);
    tool::Chosen chosen;
    for (const auto add : {tool::add_serve, tool::add_txn, tool::add_kv, tool::add_bench_processes})
        add(program, chosen);
    return tool::run_verb(program, chosen, argc, argv);
}
