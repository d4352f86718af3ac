// cinnabar simulate: many nodes in a simulated world. Started by `cinnabar`.
#include <csignal>

#include "simulate_verbs.hpp"
#include "usage.hpp"

namespace cinnabar::tool {
namespace {

int run(int argc, char** argv) {
    CLI::App program("Test two-phase commit in a deterministic simulation of many nodes",
                     "cinnabar simulate");
    program.footer("Exit codes: 0 success; 1 usage error; 2 I/O error; 8 violation found.\n");
    program.require_subcommand(1);
    Chosen chosen;
    add_simulate_commit(program, chosen);
    add_simulate_scale(program, chosen);
    return run_verb(program, chosen, argc, argv);
}

}  // namespace
}  // namespace cinnabar::tool

int main(int argc, char** argv) {
    std::signal(SIGXFSZ, SIG_IGN);  // an error with a sentence, not the end
    return cinnabar::tool::run(argc, argv);
}
