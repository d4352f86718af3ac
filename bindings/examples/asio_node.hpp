// Lets the coroutines of an Asio loop await a node.
#pragma once

// Asio 1.22 does not notice that Clang has coroutines with libstdc++, so include this header first.
#if defined(__clang__) && !defined(ASIO_HAS_CO_AWAIT)
#define ASIO_HAS_CO_AWAIT 1       // NOLINT(cppcoreguidelines-macro-usage)
#define ASIO_HAS_STD_COROUTINE 1  // NOLINT(cppcoreguidelines-macro-usage)
#endif

#include <asio/associated_cancellation_slot.hpp>
#include <asio/co_spawn.hpp>
#include <asio/detached.hpp>
#include <asio/io_context.hpp>
#include <asio/post.hpp>
#include <asio/signal_set.hpp>
#include <asio/use_awaitable.hpp>
#include <cinnabar/result.hpp>

namespace asio_node {

template <class T>
using Async = asio::awaitable<cinnabar::Result<T>>;

// `start` passes its argument to a call whose name ends in _async. The coroutine resumes in its own
// loop, and Asio's cancellation of it cancels the wait.
template <class T, class Start>
Async<T> result_of(Start start) {
    const auto initiate = [start](auto handler) {
        auto slot = asio::get_associated_cancellation_slot(handler);
        const auto loop = asio::prefer(asio::get_associated_executor(handler),
                                       asio::execution::outstanding_work.tracked);
        const auto done = [loop, resume = std::make_shared<decltype(handler)>(std::move(handler))](
                              cinnabar::Result<T> result) {
            asio::post(loop, [resume = std::move(*resume), result = std::move(result)]() mutable {
                asio::get_associated_cancellation_slot(resume).clear();
                resume(std::move(result));
            });
        };
        const auto started = start(done);
        if (!started) return done(cinnabar::fail(started.error()));
        if constexpr (requires { started->cancel(); })
            if (slot.is_connected()) slot.assign([wait = *started](auto) { wait.cancel(); });
    };
    return asio::async_initiate<const asio::use_awaitable_t<>&, void(cinnabar::Result<T>)>(
        initiate, asio::use_awaitable);
}

// Returns an RpcAsyncHandler. It runs `handler`, a coroutine that takes the RpcResponder, in the
// loop, and answers with its result.
template <class Handler>
auto in_loop(asio::io_context& loop, Handler handler) {
    return [&loop, handler](const auto& call) {
        const auto answer = [call](const std::exception_ptr& thrown,
                                   cinnabar::Result<std::string> reply) {
            if (!thrown) (void)call.respond(std::move(reply));  // Otherwise the call fails.
        };
        asio::co_spawn(loop, handler(call), answer);
    };
}

}  // namespace asio_node
