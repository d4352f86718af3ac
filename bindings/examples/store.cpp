// Counts the visits of each name in a KeyValueStore, and prints them.
//
//   store NAME      Its pool is visits.pool.
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/retry.hpp>
#include <iostream>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    if (argc != 2) {
        std::cerr << "usage: store NAME\n";
        return 1;
    }
    const std::string name = argv[1];
    const auto created = Log::create("visits.pool");
    if (!created && created.error().code != Errc::already_exists) exit_with(created.error());
    KeyValueStore store("store");
    const auto node = value_or_exit(Node::open("visits.pool", {.services = {&store}}));

    // Both keys change, durably, or neither does.
    value_or_exit(run_transaction(*node, [&](const Tid& tid) -> Result<void> {
        const auto before = store.get(tid, "visits/" + name, LockMode::exclusive);
        if (!before) return fail(before.error());
        const int visits = std::stoi(before->value_or("0")) + 1;
        return store.put(tid, "visits/" + name, std::to_string(visits)).and_then([&] {
            return store.put(tid, "last", name);
        });
    }));

    // A snapshot needs no transaction, and stops no writer.
    const KeyValueStore::Snapshot snapshot = value_or_exit(store.snapshot());
    std::cout << "last: " << snapshot.get("last").value_or("nobody") << '\n';
    snapshot.scan(KeyRange::with_prefix("visits/"), [](auto key, auto value) {
        std::cout << key << ": " << value << '\n';
        return true;  // The scan goes on.
    });
}
