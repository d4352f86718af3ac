// The program's loop leads its nodes. On a busy machine their threads may take over at any time, so
// a test repeats what it expects in the loop.
#include <poll.h>

#include <future>

#include "cinnabar/asio.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

class LeadingLoop : public Rpc {
  protected:
    void start_both() {
        client_.reset();
        server_ = start({});
        client_ = start({server_.get()});
    }
    void TearDown() override {
        client_.reset();
        server_.reset();
        Rpc::TearDown();
    }
    void run_until(const std::function<bool()>& is_done) const {
        do {
            std::array work = {pollfd{server_->rpc->descriptor(), POLLIN, 0},
                               pollfd{client_->rpc->descriptor(), POLLIN, 0}};
            const bool is_server_busy = server_->rpc->run_round();
            if (!client_->rpc->run_round() && !is_server_busy) ::poll(work.data(), work.size(), 2);
        } while (!is_done());
    }
    // Returns whether the completion has run in the loop.
    template <class Start>
    bool await(const Start& begin) const {
        std::atomic<std::thread::id> thread;
        must(begin([&](const auto& result) {
            EXPECT_TRUE(result);
            thread = std::this_thread::get_id();
        }));
        run_until([&] { return thread != std::thread::id(); });
        return thread == loop_;
    }
    bool transfer(const std::string& method) const {
        Transaction transaction = client_->rpc->node().begin(kLong);
        const Attachment attached(transaction.tid());
        const bool has_replied_here = await([&](const auto& done) {
            return client_->rpc->call_async(server_->address, method, "value", done);
        });
        return await([&](const auto& done) { return transaction.commit_async(done); }) &&
               has_replied_here;
    }

    const std::thread::id loop_ = std::this_thread::get_id();
    std::unique_ptr<Member> server_, client_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, LeadingLoop, testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

TEST_P(LeadingLoop, RunsCompletionsAndAsynchronousHandlersButNoBlockingOne) {
    std::atomic<bool> has_served_here = false;
    on_every_link([&] {
        start_both();
        must(server_->rpc->handle("blocking", [&](const RpcRequest&) {
            EXPECT_NE(std::this_thread::get_id(), loop_);
            return Reply();
        }));
        must(server_->rpc->handle_async("later", [&](const RpcResponder& call) {
            has_served_here = std::this_thread::get_id() == loop_;
            must(call.respond(std::string()));
        }));
        EXPECT_TRUE(soon([&] { return transfer("blocking"); }));
        EXPECT_TRUE(soon([&] { return transfer("later") && has_served_here; }));
        EXPECT_TRUE(soon([&] { return transfer("put"); }));
        EXPECT_EQ(server_->value(), "value");
    });
}

TEST_P(LeadingLoop, AsioLeadsWhileItRunsAndStillRunsOutOfWork) {
    on_every_link([&] {
        start_both();
        must(server_->rpc->handle("empty", [](const RpcRequest&) { return Reply(); }));
        asio::io_context loop;
        std::optional<with_asio::Leader> leader(std::in_place, loop, *client_->rpc);
        const auto is_completed_in_loop = [&] {
            std::promise<std::thread::id> thread;
            auto work = asio::make_work_guard(loop);
            const auto done = [&](const Reply&) {
                asio::post(loop, [&, id = std::this_thread::get_id()] {
                    thread.set_value(id);
                    work.reset();
                });
            };
            asio::post(
                loop, [&] { must(client_->rpc->call_async(server_->address, "empty", "", done)); });
            loop.restart();
            loop.run();
            return thread.get_future().get() == loop_;
        };
        EXPECT_TRUE(soon(is_completed_in_loop));
        leader.reset();
        EXPECT_FALSE(is_completed_in_loop());
        client_.reset();  // Its thread may still use the loop.
    });
}

TEST_P(LeadingLoop, AStuckLoopHoldsUpNoCommit) {
    start_both();
    Transaction transaction = client_->rpc->node().begin(kLong);
    const Attachment attached(transaction.tid());
    run_until([] { return true; });
    must(client_->rpc->call(server_->address, "put", "value"));
    run_until([] { return true; });
    const auto committed = std::make_shared<std::promise<Result<void>>>();
    auto outcome = committed->get_future();
    must(transaction.commit_async(
        [committed](Result<void> result) { committed->set_value(std::move(result)); }));
    must(outcome.get());
    EXPECT_TRUE(soon([&] { return client_->rpc->node().transactions().empty(); }));
    EXPECT_EQ(server_->value(), "value");
}

TEST_P(LeadingLoop, GoesOnWhileACommitWaitsForACheckpoint) {
    struct Slow final : LoggedState {
        Slow() : LoggedState("slow") {}
        using LoggedState::write;
        void apply(const Fields& /*record*/) override { is_applied = true; }
        void save(const Emit& /*emit*/) const override {
            is_saving = true;
            EXPECT_TRUE(soon([this] { return !is_saving; }));
        }
        mutable std::atomic<bool> is_saving = false, is_applied = false;
    } state;
    server_ = start({});
    server_->rpc.reset();
    server_->rpc = must(RpcNode::open(make_pool(1), {.services = {&state}}, {.plain_text = true}));
    must(server_->rpc->handle("write", [&](const RpcRequest& in) {
        return state.write(in.tid, "key", {"value"}).map([] { return std::string(); });
    }));
    must(server_->rpc->serve(server_->address = "ipc://" + file_at("slow.socket")));
    client_ = start({server_.get()});
    {
        const std::jthread checkpoint([&] { must(state.write_checkpoint()); });
        run_until([&] { return state.is_saving.load(); });
        transfer("write");
        run_until([turns = 0]() mutable { return ++turns == 50; });
        EXPECT_FALSE(state.is_applied);
        state.is_saving = false;
    }
    run_until([&] { return state.is_applied.load(); });
    server_.reset();
}

TEST_P(LeadingLoop, ACloseDoesNotWaitForCallsThatItsLoopShouldAnswer) {
    start_both();
    std::optional<RpcResponder> kept;
    std::atomic<bool> is_kept = false;
    must(server_->rpc->handle_async("keep", [&](const RpcResponder& call) {
        kept = call;
        is_kept = true;
    }));
    RpcCall call = must(client_->rpc->start_call(server_->address, "keep", ""));
    run_until([&] { return is_kept.load(); });
    must(server_->rpc->node().drain(kLong));
    server_->rpc.reset();
    EXPECT_EQ(code_of(call.wait()), Errc::unavailable);
}

}  // namespace
}  // namespace cinnabar::ipc_test
