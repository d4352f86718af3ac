// Runs one kind of transaction under callgrind, which counts only the steady state.
// usage: cinnabar_budget FOLDER CALLS. It prints how many transactions were counted.
//
// Both nodes are in this process. Without calls, one transaction runs at a time. With calls, one
// thread leads both and has 64 in flight.
#include <poll.h>
#include <valgrind/callgrind.h>

#include <array>
#include <atomic>
#include <cstdio>
#include <deque>
#include <string>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "cinnabar/rpc.hpp"

namespace cinnabar {
namespace {

constexpr int kInFlight = 64, kWarmRounds = 2, kCountedRounds = 8;
constexpr std::chrono::seconds kPatience{200};

struct Counter final : LoggedState {
    Counter() : LoggedState("counter") {}
    Result<void> put(const Tid& tid, const std::string& key) {
        return write(tid, key, {key, std::string(56, 'v')});
    }
    void apply(const Fields& /*record*/) override { ++applied; }
    void save(const Emit& /*emit*/) const override {}

    std::atomic<int> applied = 0;
};

struct Member {
    Member(const std::string& folder, uint64_t id, std::vector<std::string> peers) {
        const std::string pool = folder + "/" + std::to_string(id);
        value_or_exit(Log::create(pool, {.pool_bytes = 16U << 20}));
        NodeOptions options{.id = {id}, .services = {&counter}};
        options.log.emulate = Emulate::cache_line;
        options.deadline = kPatience;
        rpc = value_or_exit(
            RpcNode::open(pool, options, {.peers = std::move(peers), .plain_text = true}));
    }

    Counter counter;
    std::unique_ptr<RpcNode> rpc;
};

// Starts an operation for each transaction, and leads both nodes until all have completed.
template <class Start>
void for_all(const Member& client, const Member& server, const Start& start) {
    std::atomic<int> left = kInFlight;
    client.rpc->run_round();
    for (int i = 0; i < kInFlight; ++i)
        value_or_exit(start(i, [&](auto result) {
            value_or_exit(std::move(result));
            --left;
        }));
    std::array work = {pollfd{client.rpc->descriptor(), POLLIN, 0},
                       pollfd{server.rpc->descriptor(), POLLIN, 0}};
    while (left > 0) {
        const bool is_client_busy = client.rpc->run_round();
        if (!server.rpc->run_round() && !is_client_busy) ::poll(work.data(), work.size(), 10);
    }
}

void run_round(Member& client, const Member& server, const std::string& address, int calls,
               int round) {
    const auto key = [&](int i) { return std::to_string(round * kInFlight + i); };
    std::deque<Transaction> all;
    for (int i = 0; i < kInFlight; ++i) {
        Transaction& transaction = all.emplace_back(client.rpc->node().begin());
        value_or_exit(client.counter.put(transaction.tid(), key(i)));
        if (calls == 0) value_or_exit(transaction.commit());
    }
    for (int call = 0; call < calls; ++call)
        for_all(client, server, [&](int i, auto done) {
            const Attachment attached(all[i].tid());
            return client.rpc->call_async(address, "put", key(i), done);
        });
    if (calls != 0)
        for_all(client, server, [&](int i, auto done) { return all[i].commit_async(done); });
}

bool count(const std::string& folder, int calls) {
    const std::string address = "ipc://" + folder + "/socket";
    Member server(folder, 1, {});
    value_or_exit(server.rpc->handle_async("put", [&](const RpcResponder& call) {
        value_or_exit(server.counter.put(call.tid(), std::string(call.payload())));
        value_or_exit(call.respond(std::string()));
    }));
    value_or_exit(server.rpc->serve(address));
    Member client(folder, 2, {address});
    value_or_exit(client.rpc->wait_for(address, kPatience));
    CALLGRIND_START_INSTRUMENTATION;
    for (int round = 0; round < kWarmRounds + kCountedRounds; ++round) {
        if (round == kWarmRounds) CALLGRIND_ZERO_STATS;
        run_round(client, server, address, calls, round);
    }
    CALLGRIND_STOP_INSTRUMENTATION;
    value_or_exit(client.rpc->node().drain(kPatience));
    std::printf("%d\n", kCountedRounds * kInFlight);
    return client.counter.applied == (kWarmRounds + kCountedRounds) * kInFlight &&
           server.counter.applied == calls * client.counter.applied;
}

}  // namespace
}  // namespace cinnabar

int main(int argc, char** argv) {
    return argc == 3 && cinnabar::count(argv[1], std::stoi(argv[2])) ? 0 : 1;
}
