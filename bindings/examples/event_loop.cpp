// A client orders 100 tickets at once, and a shop in another process sells them. Each process has
// one thread, an Asio loop. Run `example_event_loop shop` and `example_event_loop`.
#include <cinnabar/asio.hpp>
// That header comes before those of Asio.
#include <asio/signal_set.hpp>
#include <cstdio>

using namespace cinnabar;  // NOLINT(google-build-using-namespace)

int main(int argc, char** /*argv*/) {  // NOLINT(bugprone-exception-escape)
    const bool is_shop = argc > 1;
    const std::string shop = "ipc://shop.socket", pool = is_shop ? "shop.pool" : "buyer.pool";
    (void)Log::create(pool);  // It may exist already.
    KeyValueStore tickets("tickets");
    asio::io_context loop;  // The node's completions use it, so it outlives the node.
    asio::signal_set stop(loop);
    const NodeOptions options{.id = {is_shop ? 1U : 2U}, .services = {&tickets}};
    const auto rpc = value_or_exit(RpcNode::open(pool, options, {.plain_text = true}));
    if (is_shop) {
        const auto sell = [&](const with_asio::Call& call) -> asio::awaitable<void> {
            co_await call.put(tickets, call.payload(), "sold");
        };
        value_or_exit(rpc->handle_async("sell", with_asio::in_loop(loop, sell)));
        stop.add(SIGINT);
        value_or_exit(rpc->serve(shop));
        stop.async_wait([](auto, int) {});  // The loop runs until Ctrl-C.
    } else {
        value_or_exit(rpc->add_peer(shop));
        value_or_exit(rpc->wait_for(shop, std::chrono::seconds(10)));
        for (int seat = 0; seat < 100; ++seat) {
            const auto buy = [&, seat](with_asio::Context purchase) -> asio::awaitable<void> {
                co_await purchase.put(tickets, std::to_string(seat), "bought");
                co_await purchase.call(*rpc, shop, "sell", std::to_string(seat));
            };
            asio::co_spawn(loop, with_asio::run_transaction(rpc->node(), buy), asio::detached);
        }
    }
    const with_asio::Leader leader(loop, *rpc);
    loop.run();
    value_or_exit(rpc->node().drain(std::chrono::seconds(10)));
    std::printf("%zu tickets\n", size_t{tickets.counters().rows});
}
