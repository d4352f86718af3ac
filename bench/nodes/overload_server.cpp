// The C++ server of overload.py, with the same handlers as its Python server. It runs in the
// current folder until its standard input ends.
#include <cinnabar/asio.hpp>
// That header comes before those of Asio.
#include <asio/steady_timer.hpp>
#include <cinnabar/key_value_store.hpp>
#include <cinnabar/rpc.hpp>
#include <cstdio>
#include <mutex>
#include <thread>

namespace cinnabar::bench {

namespace {

constexpr std::chrono::milliseconds kWork{10};

// NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
with_asio::Async<std::string> work_in_loop(RpcResponder call) {
    // It occupies the loop, as computing does. Python skips the calls that have ended by itself.
    if (!call.is_caller_gone()) std::this_thread::sleep_for(kWork);
    co_return std::string();
}

with_asio::Async<std::string> write_in_loop(KeyValueStore& keys, RpcResponder call) {
    const auto write = [&](const auto& done) {
        return call.within([&] { return keys.put_async(call.tid(), "hot", "", done); });
    };
    const Result<void> written = co_await with_asio::result_of<void>(write);
    if (!written) co_return fail(written.error());
    asio::steady_timer timer(co_await asio::this_coro::executor, kWork);
    co_await timer.async_wait(asio::use_awaitable);
    co_return std::string();
}
// NOLINTEND(clang-analyzer-core.CallAndMessage)

void serve() {
    value_or_exit(Log::create("1.pool", {.pool_bytes = 16 << 20}));
    KeyValueStore keys("keys");
    std::mutex mutex;
    asio::io_context loop;
    const auto rpc = value_or_exit(
        RpcNode::open("1.pool", {.id = {1}, .services = {&keys}}, {.plain_text = true}));
    value_or_exit(rpc->handle("blocking work", [&](const RpcRequest&) -> Result<std::string> {
        const std::lock_guard lock(mutex);
        std::this_thread::sleep_for(kWork);
        return {};
    }));
    value_or_exit(rpc->handle("blocking write", [&](const RpcRequest& request) {
        return keys.put(request.tid, "hot", "").map([] {
            std::this_thread::sleep_for(kWork);
            return std::string();
        });
    }));
    const auto write = [&](const RpcResponder& call) { return write_in_loop(keys, call); };
    value_or_exit(rpc->handle_async("async work", with_asio::in_loop(loop, &work_in_loop)));
    value_or_exit(rpc->handle_async("async write", with_asio::in_loop(loop, write)));
    value_or_exit(rpc->serve("ipc://server"));

    const std::jthread until_end_of_input([&] {
        while (std::getchar() != EOF) continue;
        std::_Exit(0);  // The queued calls are of no interest.
    });
    const auto keeps_running = asio::make_work_guard(loop);
    loop.run();
}

}  // namespace

}  // namespace cinnabar::bench

int main() {  // NOLINT(bugprone-exception-escape)
    cinnabar::bench::serve();
}
