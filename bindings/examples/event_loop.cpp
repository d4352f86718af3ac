// A client orders 100 tickets at once, and a shop in another process sells them. Each process has
// one thread, an Asio loop. Run `example_event_loop shop` and `example_event_loop`.
#include <cinnabar/asio.hpp>
// That header comes before those of Asio.
#include <asio/signal_set.hpp>
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/rpc.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)
using with_asio::Async, with_asio::result_of;

namespace {

const char* const kShop = "ipc://shop.socket";

// NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
Async<std::string> sell(KeyValueStore& sold, RpcResponder call) {
    const std::string seat(call.payload());
    const auto write = [&](const auto& done) {
        return call.within([&] { return sold.put_async(call.tid(), seat, "sold", done); });
    };
    const Result<void> written = co_await result_of<void>(write);
    co_return written.map([] { return std::string(); });
}

asio::awaitable<void> order(RpcNode& rpc, KeyValueStore& own, std::string seat) {
    Transaction purchase = rpc.node().begin();
    const auto write = [&](const auto& done) {
        return own.put_async(purchase.tid(), seat, "bought", done);
    };
    const auto call = [&](const auto& done) {
        const Attachment attached(purchase.tid());  // Do not keep one over a co_await.
        return rpc.call_async(kShop, "sell", seat, done);
    };
    const auto commit = [&](const auto& done) { return purchase.commit_async(done); };
    value_or_exit(co_await result_of<void>(write));
    value_or_exit(co_await result_of<std::string>(call));
    value_or_exit(co_await result_of<void>(commit));
}
// NOLINTEND(clang-analyzer-core.CallAndMessage)

}  // namespace

int main(int argc, char** /*argv*/) {  // NOLINT(bugprone-exception-escape)
    const bool is_shop = argc > 1;
    const std::string pool = is_shop ? "shop.pool" : "buyer.pool";
    (void)Log::create(pool);  // It may exist already.
    KeyValueStore tickets("tickets");
    asio::io_context loop;  // The node's completions use it, so it outlives the node.
    asio::signal_set stop(loop);
    RpcOptions calls{.plain_text = true};
    if (!is_shop) calls.peers = {kShop};
    const NodeOptions options{.id = {is_shop ? 1U : 2U}, .services = {&tickets}};
    const auto rpc = value_or_exit(RpcNode::open(pool, options, calls));
    if (is_shop) {
        const auto handler = [&](const RpcResponder& call) { return sell(tickets, call); };
        value_or_exit(rpc->handle_async("sell", with_asio::in_loop(loop, handler)));
        stop.add(SIGINT);
        stop.async_wait([](auto, int) {});  // The loop runs until Ctrl-C.
        value_or_exit(rpc->serve(kShop));
    } else {
        value_or_exit(rpc->wait_for(kShop, std::chrono::seconds(10)));
        for (int seat = 0; seat < 100; ++seat)
            asio::co_spawn(loop, order(*rpc, tickets, std::to_string(seat)), asio::detached);
    }
    const with_asio::Leader leader(loop, *rpc);
    loop.run();
    value_or_exit(rpc->node().drain(std::chrono::seconds(10)));
    std::printf("%zu tickets\n", size_t{tickets.counters().rows});
}
