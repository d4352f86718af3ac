// Times commits that update one key, and prints the median in microseconds. compare.py builds it
// against two releases, so it uses only what release 0.3.0 has.
#include <algorithm>
#include <chrono>
#include <cinnabar/logged_state.hpp>
#include <cinnabar/rpc.hpp>
#include <iostream>
#include <string_view>
#include <vector>

namespace {

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

struct Counter final : LoggedState {
    Counter() : LoggedState("counter") {}
    Result<void> update(const Tid& tid) {
        return look_up(
                   tid, "key", [](std::span<const Fields* const>) {}, LockMode::exclusive)
            .and_then([&] { return write(tid, "key", {"value"}); });
    }
    void apply(const Fields&) override {}
    void save(const Emit&) const override {}
};

std::unique_ptr<RpcNode> open_node(const std::string& pool, NodeId id, Counter& counter,
                                   std::vector<std::string> peers) {
    (void)Log::create(pool, {.pool_bytes = 16 << 20});  // It may exist already.
    NodeOptions options{.id = id, .services = {&counter}};
    options.log.emulate = Emulate::cache_line;
    return value_or_exit(
        RpcNode::open(pool, options, {.peers = std::move(peers), .plain_text = true}));
}

}  // namespace

int main(int count, char** words) {  // NOLINT(bugprone-exception-escape)
    if (count != 4) {
        std::cerr << "usage: timed_commits POOL local|distributed emulated\n";
        return EXIT_FAILURE;
    }
    const std::string pool = words[1], address = "ipc://" + pool + ".socket";
    const bool is_distributed = std::string_view(words[2]) == "distributed";
    Counter there, here;
    const auto server = open_node(pool + ".server", {1}, there, {});
    value_or_exit(server->handle("update", [&](const RpcRequest& request) {
        return there.update(request.tid).map([] { return std::string(); });
    }));
    value_or_exit(server->serve(address));
    const auto client = open_node(pool + ".client", {2}, here, {address});
    value_or_exit(client->wait_for(address, std::chrono::seconds(10)));

    const int commits = is_distributed ? 500 : 20'000;
    std::vector<double> times(9);
    for (double& time : times) {
        const auto start = std::chrono::steady_clock::now();
        for (int i = 0; i < commits; ++i) {
            Transaction transaction = client->node().begin();
            const Attachment attached(transaction.tid());
            value_or_exit(here.update(transaction.tid()));
            if (is_distributed) value_or_exit(client->call(address, "update", ""));
            value_or_exit(transaction.commit());
        }
        const auto elapsed = std::chrono::steady_clock::now() - start;
        time = std::chrono::duration<double, std::micro>(elapsed).count() / commits;
    }
    value_or_exit(client->node().drain(std::chrono::seconds(10)));
    std::ranges::sort(times);
    std::cout << times[times.size() / 2] << '\n';
}
