#include "program.hpp"

#include <csignal>
#include <map>
#include <set>

#include "cinnabar/bus_error.hpp"
#include "force/force_bench.hpp"
#include "recovery/recovery_bench.hpp"
#include "usage.hpp"
#include "verbs.hpp"

namespace cinnabar::tool {
namespace {

constexpr const char* kProgramFooter =
    "Exit codes: 0 success; 1 usage error; 2 not found, or I/O error; 3 corruption found;\n"
    "4 salvaged with gaps; 5 pool locked by another process; 6 unsupported format version;\n"
    "7 refused, for example because the log is full; 8 violation found.\n\n"
    "A SIZE is a whole number of bytes, optionally followed by K, M, G or T and B or iB. Units "
    "are\n"
    "powers of two: 64K = 64KiB = 65536.\n";

// The help lists the groups in the order of their first verbs.
void group_by_job(CLI::App& program) {
    const std::map<std::string, std::set<std::string>> jobs = {
        {"Create and change a pool", {"create", "stream", "service", "grow", "archive", "mirror"}},
        {"Inspect a pool", {"info", "dump", "check"}},
        {"Write and release records", {"append", "release", "truncate"}},
        {"Back up, move and repair",
         {"copy", "backup", "restore", "salvage", "import-pmemlog", "export-rocksdb",
          "accept-shutdown"}},
        {"Run transactions", {"atomic", "serve", "txn", "kv"}},
        {"Measure and test", {"bench", "crash", "simulate"}},
        {"Look up a verb", {"help"}}};
    for (CLI::App* verb : program.get_subcommands({}))
        for (const auto& [job, verbs] : jobs)
            if (verbs.contains(verb->get_name())) verb->group(job);
}

// It is declared only to be described, since run_program() turns it into an option.
void add_help(CLI::App& program) {
    auto* app = program.add_subcommand("help", "Describe a verb, as its option --help does");
    app->add_option("verb")->description("For example: stream add")->expected(0, -1);
    app->add_flag("--json")->description("Write the description as JSON");
}

int parse_and_run(int argc, char** argv) {
    CLI::App program("A write-ahead log with two-phase commit, for persistent memory and disks",
                     "cinnabar");
    program.footer(kProgramFooter);
    program.set_version_flag("--version", "cinnabar " CINNABAR_TOOL_VERSION);
    program.require_subcommand(1);
    Chosen chosen;
    for (const auto add :
         {add_create, add_info, add_stream, add_service, add_append, add_dump, add_check,
          add_release, add_truncate, add_grow, add_archive, add_mirror, add_copy, add_backup,
          add_restore, add_salvage, add_import, add_export, add_accept_shutdown})
        add(program, chosen);
    add_atomic(program, chosen, argc, argv);
    add_bench(program, chosen);
    add_programs(program);
    add_help(program);
    group_by_job(program);
    return run_verb(program, chosen, argc, argv);
}

}  // namespace

int run_program(int argc, char** argv) {
    // Without it a bus error ends in a core dump, which is no reason to do nothing.
    (void)end_on_bus_error(static_cast<int>(ExitCode::corrupt));
    // A file over the limit of its size is then an error with a sentence, not the end.
    std::signal(SIGXFSZ, SIG_IGN);
    if (argc > 1 && std::string_view(argv[1]) == bench::kWorkerVerb)
        return bench::bench_worker_main(argc, argv);
    if (argc > 1 && std::string_view(argv[1]) == bench::kRecoveryWriterVerb)
        return bench::recovery_writer_main(argc, argv);
    // The verb comes first, so that the program that has it describes it.
    const bool is_about_help = argc > 2 && std::string_view(argv[2]).starts_with("--help");
    if (argc > 1 && std::string_view(argv[1]) == "help" && !is_about_help)
        turn_help_into_option(argc, argv, 1);
    if (argc > 1 && is_program(argc, argv)) return static_cast<int>(become_program(argc, argv));
    return parse_and_run(argc, argv);
}

}  // namespace cinnabar::tool
