// Two shards keep accounts. A client asks the payer's shard for a payment, and that shard's handler
// owns the transaction, as a stored procedure would. All three nodes are in this process here, and
// each run moves 10 from account 0 to account 1 if it can.
#include <cinnabar/asio.hpp>
// That header comes before those of Asio.
#include <asio/use_future.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)
using asio::awaitable, with_asio::Call, with_asio::Context;

namespace {

std::string address_of(uint64_t shard) {
    return "ipc://shard" + std::to_string(shard) + ".socket";
}

// NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
struct Shard {
    Shard(asio::io_context& loop, uint64_t number) : other(address_of(1 - number)) {
        const std::string pool = "shard" + std::to_string(number) + ".pool";
        (void)Log::create(pool);  // It may exist already.
        rpc = value_or_exit(RpcNode::open(pool, {.id = {number + 1}, .services = {&accounts}},
                                          {.peers = {other}, .plain_text = true}));
        const auto on_pay = [this](const Call& call) { return pay(call); };
        const auto on_deposit = [this](const Call& call) { return deposit(call); };
        value_or_exit(rpc->handle_async("pay", with_asio::in_loop(loop, on_pay)));
        value_or_exit(rpc->handle_async("deposit", with_asio::in_loop(loop, on_deposit)));
        value_or_exit(rpc->serve(address_of(number)));
    }

    awaitable<std::string> add(Context transaction, int amount) {
        const auto before = co_await transaction.get(accounts, "balance", LockMode::exclusive);
        const int balance = std::stoi(before.value_or("20")) + amount;
        if (balance < 0) throw with_asio::Failure(fail(program_errc(1), "no funds").value());
        co_await transaction.put(accounts, "balance", std::to_string(balance));
        co_return std::to_string(balance);
    }
    // It takes part in its caller's transaction.
    awaitable<std::string> deposit(const Call& call) {
        return add(call, std::stoi(std::string(call.payload())));
    }
    // It owns the transaction, and replies when that has committed.
    awaitable<std::string> pay(Call call) {
        const std::string amount(call.payload());
        const auto body = [&](Context payment) -> awaitable<std::string> {
            const std::string here = co_await add(payment, -std::stoi(amount));
            const std::string there = co_await payment.call(*rpc, other, "deposit", amount);
            co_return here + " and " + there;
        };
        co_return co_await with_asio::run_transaction(rpc->node(), body);
    }

    const std::string other;
    KeyValueStore accounts{"accounts"};
    std::unique_ptr<RpcNode> rpc;
};
// NOLINTEND(clang-analyzer-core.CallAndMessage)

}  // namespace

int main() {  // NOLINT(bugprone-exception-escape)
    asio::io_context loop;
    Shard payer(loop, 0), payee(loop, 1);
    const auto client = value_or_exit(
        RpcNode::open_without_log({}, {.peers = {address_of(0)}, .plain_text = true}));
    value_or_exit(payer.rpc->wait_for(address_of(1), std::chrono::seconds(10)));
    value_or_exit(client->wait_for(address_of(0), std::chrono::seconds(10)));
    auto request = with_asio::as_result(Context().call(*client, address_of(0), "pay", "10"));
    auto reply = asio::co_spawn(loop, std::move(request), asio::use_future);
    loop.run();
    value_or_exit(payer.rpc->node().drain(std::chrono::seconds(10)));
    std::printf("the balances are %s\n", value_or_exit(reply.get()).c_str());
}
