// A durable transfer between two processes. Start the server with `bank`, and the client without.
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/rpc.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

static Result<std::string> add(KeyValueStore& account, const Tid& tid, long amount) {
    const auto balance = account.get(tid, "balance", LockMode::exclusive);
    if (!balance) return fail(balance.error());
    std::string sum = std::to_string(std::stol(balance->value_or("100")) + amount);
    return account.put(tid, "balance", sum).map([&] { return sum; });
}

int main(int argc, char** /*argv*/) {  // NOLINT(bugprone-exception-escape)
    const bool serves = argc > 1;
    const std::string pool = serves ? "bank.pool" : "client.pool", bank = "ipc://bank.socket";
    (void)Log::create(pool);  // It may exist already.
    KeyValueStore account("account");
    RpcOptions calls{.plain_text = true};
    if (!serves) calls.peers = {bank};
    const NodeOptions options{.id = {serves ? 1U : 2U}, .services = {&account}};
    auto rpc = value_or_exit(RpcNode::open(pool, options, calls));
    value_or_exit(rpc->handle("deposit", [&](const RpcRequest& request) {
        return add(account, request.tid, std::stol(std::string(request.payload)));
    }));
    if (serves) return value_or_exit(rpc->serve(bank)), std::getchar(), 0;  // Enter ends it.
    value_or_exit(rpc->wait_for(bank, std::chrono::seconds(10)));
    Transaction transfer = rpc->node().begin();
    const Attachment attached(transfer.tid());  // This thread's calls now carry the transaction.
    const std::string here = value_or_exit(add(account, transfer.tid(), -10));
    const std::string there = value_or_exit(rpc->call(bank, "deposit", "10"));
    value_or_exit(transfer.commit());  // Both balances have changed, durably, or neither has.
    std::printf("%s here, %s at the bank\n", here.c_str(), there.c_str());
    value_or_exit(rpc->node().drain(std::chrono::seconds(10)));  // The bank acknowledges.
}
