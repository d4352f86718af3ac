// The program that owns the stores of kv_test.py and kv_live_test.py. It is node 2, with the stores
// "a" and "b", and the participant "notes", which is no store.
//
//   kv_writer POOL [WORD...] does these in order:
//     put STORE KEY VALUE, erase STORE KEY, abort STORE KEY VALUE, note TEXT, checkpoint STORE
//     show STORE             prints the rows in hexadecimal
//     doubt ADDRESS          writes the key "doubt" of "a", with that node as the coordinator
//     settle ADDRESS         waits for that node's outcomes
//     churn ROWS BYTES       see churn()
//     emulate                as the first word: treats the pool as persistent memory
#include <cstdio>
#include <cstdlib>
#include <string>
#include <vector>

#include "cinnabar/key_value_store.hpp"
#include "cinnabar/retry.hpp"
#include "cinnabar/rpc.hpp"

namespace {

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

struct Notes final : LoggedState {
    Notes() : LoggedState("notes") {}
    using LoggedState::write;
    void apply(const Fields& record) override { all.push_back(record); }
    void save(const Emit& emit) const override {
        for (const Fields& record : all) emit(record);
    }
    std::vector<Fields> all;
};

// Commit N sets "last" in both stores to N. In "a" it also sets the row N modulo `rows` to N, with
// dots up to `bytes`. Then it writes N over the start of its output.
[[noreturn]] void churn(Node& node, KeyValueStore& a, KeyValueStore& b, uint64_t rows,
                        size_t bytes) {
    for (uint64_t number = 0;; ++number) {
        const std::string text = std::to_string(number);
        value_or_exit(run_transaction(node, [&](const Tid& tid) {
            return a.put(tid, "last", text)
                .and_then([&] { return b.put(tid, "last", text); })
                .and_then([&] {
                    return a.put(tid, std::to_string(number % rows),
                                 text + std::string(bytes - text.size(), '.'));
                });
        }));
        if (std::fseek(stdout, 0, SEEK_SET) != 0) std::abort();
        std::printf("%llu\n", static_cast<unsigned long long>(number));
        std::fflush(stdout);
    }
}

void show(KeyValueStore& store) {
    value_or_exit(store.snapshot())
        .scan(KeyRange::all(), [](std::string_view key, std::string_view value) {
            for (const char byte : key) std::printf("%02x", static_cast<unsigned char>(byte));
            std::printf(" ");
            for (const char byte : value) std::printf("%02x", static_cast<unsigned char>(byte));
            return std::printf("\n") > 0;
        });
}

}  // namespace

int main(int argc, char** argv) {  // NOLINT(bugprone-exception-escape)
    const std::vector<std::string> words(argv + 1, argv + argc);
    constexpr std::chrono::seconds kPatience{60};
    KeyValueStore a("a");
    KeyValueStore b("b");
    Notes notes;
    NodeOptions options{.id = {2}, .services = {&a, &b, &notes}};
    size_t at = 1;
    if (words.at(at) == "emulate") {
        options.log.emulate = Emulate::cache_line;
        ++at;
    }
    const bool has_peer = words.at(at) == "doubt" || words.at(at) == "settle";
    RpcOptions calls{.plain_text = true};
    if (has_peer) calls.peers = {words.at(at + 1)};
    calls.can_coordinate = false;
    const auto rpc = has_peer ? value_or_exit(RpcNode::open(words[0], options, calls)) : nullptr;
    const auto alone = has_peer ? nullptr : value_or_exit(Node::open(words[0], options));
    Node& node = has_peer ? rpc->node() : *alone;

    const auto next = [&]() -> const std::string& { return words.at(at++); };
    const auto store = [&]() -> KeyValueStore& { return next() == "a" ? a : b; };
    while (at < words.size()) {
        const std::string& verb = next();
        if (verb == "show") {
            show(store());
        } else if (verb == "checkpoint") {
            value_or_exit(store().write_checkpoint());
        } else if (verb == "churn") {
            const uint64_t rows = std::stoul(next());
            churn(node, a, b, rows, std::stoul(next()));
        } else if (verb == "settle") {
            value_or_exit(rpc->wait_for(next(), kPatience));
            value_or_exit(node.drain(kPatience));
        } else if (verb == "doubt") {
            const std::string& address = next();
            value_or_exit(rpc->wait_for(address, kPatience));
            Transaction change = value_or_exit(rpc->begin_at(address, kPatience));
            value_or_exit(a.get(change.tid(), "read/one"));
            value_or_exit(a.scan(change.tid(), KeyRange::with_prefix("read/")));
            value_or_exit(a.put(change.tid(), "doubt", "decided"));
            value_or_exit(change.commit());
        } else if (Transaction change = node.begin(); verb == "note") {
            value_or_exit(notes.write(change.tid(), "note", {next()}));
            value_or_exit(change.commit());
        } else {
            KeyValueStore& target = store();
            const std::string& key = next();
            value_or_exit(verb == "erase" ? target.erase(change.tid(), key)
                                          : target.put(change.tid(), key, next()));
            if (verb != "abort") value_or_exit(change.commit());
        }
    }
}
