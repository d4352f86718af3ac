// A KeyValueStore that reads commands from its standard input, so that the crash tester needs no
// checker for it. Each line is one transaction:
//
//   put KEY VALUE [KEY VALUE]...
//   erase KEY...
//   list
//
//   store_shell POOL [emulate]     With "emulate", nothing is synced, and a power failure loses
//   data.
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/retry.hpp>
#include <iostream>
#include <sstream>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

namespace {

Result<void> change(KeyValueStore& store, const Tid& tid, const std::string& line) {
    std::istringstream words(line);
    std::string verb, key, value;
    words >> verb;
    if (verb != "put" && verb != "erase") return fail(Errc::invalid_argument, "unknown command");
    Result<void> done;
    while (done && words >> key) {
        if (verb == "put" && !(words >> value)) return fail(Errc::invalid_argument, "no value");
        done = verb == "put" ? store.put(tid, key, value) : store.erase(tid, key);
    }
    return done;
}

void list(KeyValueStore& store) {
    value_or_exit(store.snapshot()).scan(KeyRange::all(), [](auto key, auto value) {
        std::cout << key << '=' << value << ' ';
        return true;
    });
    std::cout << '\n';
}

}  // namespace

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    const bool emulates = argc == 3 && std::string_view(argv[2]) == "emulate";
    if (argc != 2 && !emulates) {
        std::cerr << "usage: store_shell POOL [emulate]\n";
        return 1;
    }
    const auto created = Log::create(argv[1], {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10});
    if (!created && created.error().code != Errc::already_exists) exit_with(created.error());
    KeyValueStore store("store");
    NodeOptions options{.services = {&store}};
    if (emulates) options.log.emulate = Emulate::cache_line;
    const auto node = value_or_exit(Node::open(argv[1], options));

    for (std::string line; std::getline(std::cin, line);) {
        if (line == "list") {
            list(store);
            continue;
        }
        const auto done =
            run_transaction(*node, [&](const Tid& tid) { return change(store, tid, line); });
        std::cout << (done ? "ok" : done.error().message) << '\n';
    }
}
