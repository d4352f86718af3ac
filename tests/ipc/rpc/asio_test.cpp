// Coroutines of an Asio loop as handlers and as owners of transactions.
#include "cinnabar/asio.hpp"

#include <asio/executor_work_guard.hpp>

#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

class Coroutines : public Rpc {
  protected:
    using Answer = with_asio::Async<std::string>;

    void SetUp() override {
        Rpc::SetUp();
        server_ = start({});
        client_ = start({server_.get()});
    }
    void TearDown() override {
        client_.reset();
        server_.reset();
        Rpc::TearDown();
    }
    // The loop runs in this thread until the reply has arrived.
    Reply call(const Transaction& transaction, const std::string& name, bool loop_leads = false) {
        std::optional<with_asio::Leader> leader;
        if (loop_leads) leader.emplace(loop_, *server_->rpc);
        const auto work = asio::make_work_guard(loop_);
        Reply reply;
        const std::jthread caller([&] {
            const Attachment attached(transaction.tid());
            reply = client_->rpc->call(server_->address, name, "");
            asio::post(loop_, [this] { loop_.stop(); });
        });
        loop_.restart();
        loop_.run();
        return reply;
    }
    template <class Handler>
    void handle(const std::string& name, Handler handler) {
        must(server_->rpc->handle_async(name, with_asio::in_loop(loop_, handler)));
    }

    asio::io_context loop_;
    std::unique_ptr<Member> server_, client_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Coroutines, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

template <class Thrown>
with_asio::Async<std::string> throw_later(Thrown thrown) {
    co_await asio::post(co_await asio::this_coro::executor, asio::use_awaitable);
    throw thrown;  // NOLINT(misc-throw-by-value-catch-by-reference, cert-err09-cpp)
}

TEST_P(Coroutines, AnExceptionReachesTheCallerAndDoomsTheTransaction) {
    const Error lost = fail(Errc::aborted, "it is the youngest").value();
    handle("error", [&](const RpcResponder&) { return throw_later(lost); });
    handle("other", [](const RpcResponder&) { return throw_later(std::runtime_error("no ore")); });
    handle("at once", [&](const RpcResponder&) -> Answer { throw Error(lost); });
    for (const auto& [name, code, text] : {std::tuple("error", Errc::aborted, "youngest"),
                                           std::tuple("other", Errc::failed, "no ore"),
                                           std::tuple("at once", Errc::aborted, "youngest")}) {
        Transaction transaction = client_->rpc->node().begin(kLong);
        const Reply reply = call(transaction, name);
        ASSERT_EQ(code_of(reply), code) << name;
        EXPECT_TRUE(log_test::contains(reply.error().message, text)) << reply.error().message;
        EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    }
}

with_asio::Async<std::string> tell_attachment() {
    const Tid at_start = current_tid();
    co_await asio::post(co_await asio::this_coro::executor, asio::use_awaitable);
    co_return text_of(at_start) + (current_tid() ? ", and later too" : "");
}

TEST_P(Coroutines, AHandlerBeginsAttachedWhicheverThreadHasReadItsCall) {
    handle("look", [](const RpcResponder&) { return tell_attachment(); });
    for (int count = 0; count < 10; ++count) {
        const Transaction transaction = client_->rpc->node().begin(kLong);
        EXPECT_EQ(must(call(transaction, "look", count >= 5)), text_of(transaction.tid()));
    }
}

asio::awaitable<void> order(RpcNode* rpc, std::string shop) {
    const Transaction purchase = rpc->node().begin();
    std::optional<Attachment> attached(purchase.tid());
    const RpcCall other = must(rpc->start_call(shop, "keep", ""));
    attached.reset();
    (void)co_await with_asio::result_of<std::string>([&](const auto& done) {
        const Attachment carried(purchase.tid());
        return rpc->call_async(shop, "keep", "", done);
    });
    ADD_FAILURE() << "the loop has gone on";
}

TEST_P(Coroutines, TheNodeClosesWhileOneIsSuspendedWithItsTransaction) {
    asio::io_context loop;
    std::vector<RpcResponder> kept;
    std::mutex mutex;
    must(server_->rpc->handle_async("keep", [&](const RpcResponder& call) {
        const std::lock_guard lock(mutex);
        kept.push_back(call);
        if (kept.size() == 2) loop.stop();
    }));
    asio::co_spawn(loop, order(client_->rpc.get(), server_->address), asio::detached);
    loop.run();
    client_.reset();
    const std::lock_guard lock(mutex);
    EXPECT_TRUE(soon([&] { return kept.front().is_caller_gone(); }));
    server_.reset();
}

}  // namespace
}  // namespace cinnabar::ipc_test
