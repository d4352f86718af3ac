// Runs SmallBank (bench/smallbank) beside two private PostgreSQL servers. All files are in $TMPDIR.
//
//   smallbank [--quick] [--json]
#include "bindings/postgres/server.hpp"
#include "harness/program.hpp"
#include "smallbank/bank.hpp"

namespace cinnabar::bench {
namespace {

Report with_private_servers(Run& run, const std::vector<std::string>& words) {
    const bool is_quick = words[0] == "--quick";
    if (!is_quick && !words[0].empty())
        throw_error(Errc::invalid_argument, "usage: smallbank [--quick] [--json]");
    const std::vector<std::string> settings = {"fsync=on", "shared_buffers=128MB"};
    const postgres_test::Server even(settings), odd(settings);
    return smallbank::measure(
        run, {{.disk_directory = std::filesystem::temp_directory_path(), .quick = is_quick},
              {even.connection(), odd.connection()}});
}

}  // namespace
}  // namespace cinnabar::bench

int main(int argc, char** argv) try {
    return cinnabar::bench::run_program(argc, argv, {""}, cinnabar::bench::with_private_servers);
} catch (const std::exception& error) {
    std::cerr << error.what() << "\n";
    return 1;
}
