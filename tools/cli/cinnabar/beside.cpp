// Verbs that are programs of their own, which stand beside this one: it hands over to them.
#include <sys/auxv.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>
#include <system_error>
#include <vector>

#include "output.hpp"
#include "usage.hpp"
#include "verbs.hpp"

namespace cinnabar::tool {

namespace {

bool is_node_verb(int argc, char** argv) {
    const std::vector<std::string_view> words(argv + 1, argv + argc);
    return words[0] == "serve" || words[0] == "txn" || words[0] == "kv" ||
           (argc > 3 && words[0] == "bench" && words[1] == "commit" &&
            std::ranges::find(words, "--processes") != words.end());
}

}  // namespace

void add_programs(CLI::App& program) {
    program.add_subcommand("crash", "Test that recovery survives every crash");
    program.add_subcommand("simulate",
                           "Test two-phase commit in a deterministic simulation of many nodes");
    program.add_subcommand("serve", "Run a node that coordinates transactions for other processes");
    program.add_subcommand("txn", "Inspect a node's transactions and resolve those in doubt");
    program.add_subcommand("kv", "Read, export and import the key-value stores of a pool");
}

bool is_program(int argc, char** argv) {
    const std::string_view verb = argv[1];
    return verb == "crash" || verb == "simulate" || is_node_verb(argc, argv);
}

ExitCode become_program(int argc, char** argv) {
    const bool is_node = is_node_verb(argc, argv);  // it has several verbs, and is told which
    std::error_code error;
    auto self = std::filesystem::read_symlink("/proc/self/exe", error);
    if (error)
        self = std::filesystem::canonical(reinterpret_cast<const char*>(::getauxval(AT_EXECFN)),
                                          error);
    const std::string path =
        (self.parent_path() / "cinnabar-").string() + (is_node ? "node" : argv[1]);
    std::vector<char*> words(argv + (is_node ? 0 : 1), argv + argc);
    words.push_back(nullptr);
    ::execv(path.c_str(), words.data());
    return end_with_usage(
        "'" + path + "' cannot be started: " + std::strerror(errno) +
            "; it must be built and installed in the same directory as this program" +
            (is_node ? ", with CINNABAR_WITH_RPC=ON" : "") + " (tools/try --all builds it)",
        argc, argv);
}

}  // namespace cinnabar::tool
