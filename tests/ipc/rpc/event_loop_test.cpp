// Calls, handlers and other waits that hold no thread.
#include <random>

#include "linked.hpp"
#include "members.hpp"
#include "services/outcomes.hpp"

namespace cinnabar::ipc_test {
namespace {

using services_test::Outcomes;
using services_test::threads_of_process;

// Keeps the calls of a handler for the test to answer.
class Mailbox {
  public:
    RpcAsyncHandler handler() {
        return [this](RpcResponder call) {
            const std::lock_guard lock(mutex_);
            calls_.push_back(std::move(call));
            ++received;
        };
    }
    RpcResponder take() {
        EXPECT_TRUE(soon([&] { return received > taken_; }));
        const std::lock_guard lock(mutex_);
        return std::move(calls_.at(taken_++));
    }

    std::atomic<size_t> received = 0;

  private:
    std::mutex mutex_;
    std::deque<RpcResponder> calls_;
    size_t taken_ = 0;
};

class EventLoops : public StoreNodes {
  protected:
    static constexpr milliseconds kLong{60'000};
    static constexpr size_t kWindow = 256;

    void SetUp() override {
        StoreNodes::SetUp();
        server_ = start(2, {});
        must(server_->rpc->handle_async("later", mailbox_.handler()));
        client_ = start(1, {2});
        must(client_->rpc->wait_for(server_->address, kLong));
    }
    void TearDown() override {
        client_.reset();
        server_.reset();
        StoreNodes::TearDown();
    }
    PendingWait call_later(const Tid& tid = {}, RpcNode::Timeout timeout = {},
                           const std::string& payload = "") {
        const Attachment attached(tid);
        return must(
            client_->rpc->call_async(server_->address, "later", payload, replies_.add(), timeout));
    }
    void fill_window() {
        for (size_t count = 0; count < kWindow; ++count) call_later();
    }

    Mailbox mailbox_;
    Outcomes<std::string> replies_;
    Outcomes<void> results_;
    std::unique_ptr<StoreNode> server_, client_;
};
INSTANTIATE_TEST_SUITE_P(Rpc, EventLoops, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

// --- Handlers that answer later -----------------------------------------------------------------

TEST_P(EventLoops, AHandlerKeepsItsTransactionUntilItAnswers) {
    Transaction change = client_->node().begin(kLong);
    call_later(change.tid(), {}, "question");
    const RpcResponder call = mailbox_.take();
    EXPECT_EQ(std::tuple(call.payload(), call.tid(), call.caller()),
              std::tuple("question", change.tid(), client_->node().life()));
    EXPECT_TRUE(call.time_left() > kLong / 2 && call.time_left() <= kLong);
    EXPECT_FALSE(call.is_caller_gone());
    EXPECT_EQ(code_of(change.commit()), Errc::working);
    must(call.within([&] { return server_->store.put(current_tid(), "key", "value"); }));
    must(call.respond("answer"));
    EXPECT_EQ(code_of(call.respond("again")), Errc::ended);
    EXPECT_EQ(must(replies_.at(0)), "answer");
    must(change.commit_async(results_.add()));
    must(results_.at(0));
    EXPECT_EQ(server_->value("key"), "value");
}

TEST_P(EventLoops, AHandlerThatDoesNotAnswerDoomsItsTransaction) {
    must(server_->rpc->handle_async("throws",
                                    [](const RpcResponder&) { throw std::runtime_error("ouch"); }));
    Transaction dropped = client_->node().begin(kLong), thrown = client_->node().begin(kLong);
    call_later(dropped.tid());
    mailbox_.take();
    EXPECT_TRUE(log_test::contains(replies_.at(0).error().message, "without an answer"));
    EXPECT_EQ(code_of(dropped.commit()), Errc::aborted);
    const Attachment attached(thrown.tid());
    EXPECT_TRUE(log_test::contains(
        client_->rpc->call(server_->address, "throws", "").error().message, "ouch"));
    EXPECT_EQ(code_of(thrown.commit()), Errc::aborted);
}

TEST_P(EventLoops, ASilentHandlerEndsAtItsDeadlineAndFreesItsLocks) {
    server_.reset();
    server_ = start(2, {}, {.deadline = milliseconds(300)});
    must(server_->rpc->handle_async("later", mailbox_.handler()));
    client_ = start(3, {2});
    must(client_->rpc->wait_for(server_->address, kLong));
    call_later();
    EXPECT_TRUE(log_test::contains(replies_.at(0).error().message, "has not answered by"));
    EXPECT_EQ(code_of(mailbox_.take().respond("late")), Errc::ended);

    const Transaction change = client_->node().begin(milliseconds(1000));
    call_later(change.tid());
    const RpcResponder call = mailbox_.take();
    (void)server_->store.put(call.tid(), "key", "value");
    EXPECT_EQ(code_of(replies_.at(1)), Errc::timed_out);
    EXPECT_TRUE(is_soon_idle(server_->node()));
    EXPECT_EQ(server_->value("key"), "");
}

TEST_P(EventLoops, AHandlerSeesThatItsCallerHasGone) {
    Transaction aborted = client_->node().begin(kLong);
    for (const Tid& tid : {Tid{}, aborted.tid()}) {
        const PendingWait wait = call_later(tid);
        const RpcResponder call = mailbox_.take();
        EXPECT_FALSE(call.is_caller_gone());
        tid ? aborted.abort() : wait.cancel();
        EXPECT_TRUE(soon([&] { return call.is_caller_gone(); }));
        must(call.respond(""));
    }
}

TEST_P(EventLoops, HandlersOfOneTransactionTakeTurnsWithoutThreads) {
    constexpr size_t kCalls = 200;
    services_test::Store& store = server_->store;
    Outcomes<void> locks;
    Transaction change = client_->node().begin(kLong);
    std::vector<RpcResponder> calls;
    for (size_t count = 0; count < kCalls; ++count) {
        call_later(change.tid());
        const RpcResponder& call = calls.emplace_back(mailbox_.take());
        must(call.within(
            [&] { return store.lock_async(call.tid(), "key", LockMode::exclusive, locks.add()); }));
    }
    EXPECT_LT(threads_of_process(), kCalls / 2);
    for (size_t count = 0; count < kCalls; ++count) {
        must(locks.at(count));
        EXPECT_EQ(locks.reported(), count + 1);
        must(calls[count].within([&] { return server_->increment("key", [] { return Done(); }); }));
        must(calls[count].respond(""));
    }
    replies_.await_all();
    must(change.commit());
    EXPECT_EQ(server_->value("key"), std::to_string(kCalls));
}

TEST_P(EventLoops, AWaitForATurnCanBeCancelledAndADeadlockOfTurnsAborts) {
    Transaction change = client_->node().begin(kLong);
    const auto lock = [&](const RpcResponder& call, const char* key) {
        return must(call.within([&] {
            return server_->store.lock_async(call.tid(), key, LockMode::exclusive, results_.add());
        }));
    };
    call_later(change.tid());
    call_later(change.tid());
    const RpcResponder first = mailbox_.take(), second = mailbox_.take();
    lock(first, "a");
    lock(second, "b");
    lock(first, "b").cancel();
    EXPECT_EQ(code_of(results_.at(2)), Errc::cancelled);
    lock(second, "a");
    EXPECT_EQ(results_.reported(), 3U);
    lock(first, "b");
    EXPECT_EQ(code_of(results_.at(3)), Errc::aborted);
    EXPECT_EQ(code_of(results_.at(4)), Errc::aborted);

    // The handlers of the retry begin one at a time.
    change.abort();
    const Transaction retry = client_->node().retry(change, kLong);
    for (int count = 0; count < 200; ++count) call_later(retry.tid());
    for (size_t count = 1; count <= 200; ++count) {
        const RpcResponder call = mailbox_.take();
        EXPECT_EQ(mailbox_.received, 2 + count);
        EXPECT_LT(threads_of_process(), 100U);
        must(call.respond(""));
    }
}

TEST_P(EventLoops, AnErrorCarriesTheProgramsOwnCode) {
    call_later();
    must(mailbox_.take().respond(fail(program_errc(404), "no such seat")));
    EXPECT_EQ(program_code_of(replies_.at(0).error().code), 404);
    EXPECT_EQ(replies_.at(0).error().message, "no such seat");
    EXPECT_FALSE(program_code_of(Errc::failed));
}

// --- Calls --------------------------------------------------------------------------------------

TEST_P(EventLoops, ACallThatWaitsForRoomIsNotSentOnceItIsCancelledOrTimedOut) {
    fill_window();
    Transaction change = client_->node().begin(kLong);
    must(client_->store.put(change.tid(), "key", "value"));
    const PendingWait cancelled = call_later(change.tid());
    call_later({}, milliseconds(1));
    call_later({}, {}, "last");
    EXPECT_EQ(code_of(change.commit()), Errc::working);
    cancelled.cancel();
    EXPECT_EQ(code_of(replies_.at(kWindow)), Errc::cancelled);
    EXPECT_EQ(code_of(replies_.at(kWindow + 1)), Errc::timed_out);
    must(change.commit());
    EXPECT_EQ(change.end().cost.messages(), 0U);
    // Handlers run concurrently, so the last call could overtake one that is not in the mailbox.
    ASSERT_TRUE(soon([&] { return mailbox_.received == kWindow; }));
    for (size_t count = 0; count < kWindow; ++count) must(mailbox_.take().respond(""));
    EXPECT_EQ(mailbox_.take().payload(), "last");
    EXPECT_EQ(mailbox_.received, kWindow + 1);
}

TEST_P(EventLoops, CallsThatWereGivenUpFreeTheWindow) {
    std::vector<RpcResponder> calls;
    for (size_t count = 0; count < 3 * kWindow; ++count) {
        const PendingWait wait = call_later({}, {}, "payload");
        calls.push_back(mailbox_.take());
        wait.cancel();
    }
    replies_.await_all();
    for (const RpcResponder& call : calls) must(call.respond(std::string(200'000, 'x')));
    call_later();
    must(mailbox_.take().respond("last"));
    EXPECT_EQ(must(replies_.at(3 * kWindow)), "last");
}

TEST_P(EventLoops, TheCallOfAHandlerPassesAFullWindow) {
    Mailbox own;
    must(client_->rpc->handle_async("later", own.handler()));
    must(server_->rpc->add_peer(client_->address));
    must(server_->rpc->wait_for(client_->address, kLong));
    fill_window();
    must(server_->rpc->call_async(client_->address, "later", "", replies_.add()));
    own.take().within([&] { call_later(); });
    EXPECT_TRUE(soon([&] { return mailbox_.received == kWindow + 1; }));
}

TEST_P(EventLoops, AQueuedCallOfAnAbortedTransactionIsNotSent) {
    fill_window();
    Transaction change = client_->node().begin(kLong);
    call_later(change.tid());
    change.abort();
    must(mailbox_.take().respond(""));
    EXPECT_FALSE(replies_.at(kWindow));
    EXPECT_TRUE(is_soon_idle(client_->node()));
    EXPECT_LE(mailbox_.received, kWindow);
}

TEST_P(EventLoops, PendingCallsHaveALimitAndHoldNoThread) {
    std::vector<PendingWait> waits;
    waits.reserve(kWaitsMax);
    for (size_t count = 0; count < kWaitsMax; ++count) waits.push_back(call_later());
    EXPECT_LT(threads_of_process(), 100U);
    const auto one_more = [&] {
        return client_->rpc->call_async(server_->address, "later", "", [](const auto&) {});
    };
    EXPECT_EQ(code_of(one_more()), Errc::over_limit);
    waits.back().cancel();
    must(one_more());
    client_.reset();
    EXPECT_EQ(replies_.reported(), kWaitsMax);
    EXPECT_EQ(code_of(replies_.at(0)), Errc::unavailable);
    waits.front().cancel();
    EXPECT_TRUE(soon([call = mailbox_.take()] { return call.is_caller_gone(); }));
}

TEST_P(EventLoops, QueuedRequestsHaveALimitInBytes) {
    fill_window();
    const std::string payload(size_t{60} << 20, 'x');
    for (int count = 0; count < 4; ++count) call_later({}, {}, payload);
    EXPECT_EQ(
        code_of(client_->rpc->call_async(server_->address, "later", payload, [](const auto&) {})),
        Errc::over_limit);
}

TEST_P(EventLoops, ACompletionMayBlockOrThrow) {
    must(
        server_->rpc->handle("echo", [](const RpcRequest& in) { return std::string(in.payload); }));
    RpcNode& rpc = *client_->rpc;
    for (int count = 0; count < 300; ++count)
        must(rpc.call_async(server_->address, "echo", "", [&, done = replies_.add()](const auto&) {
            Transaction change = rpc.node().begin(kLong);
            const Attachment attached(change.tid());
            auto reply = rpc.call(server_->address, "echo", "inner");
            done(change.commit().and_then([&] { return reply; }));
        }));
    for (size_t count = 0; count < 300; ++count) EXPECT_EQ(must(replies_.at(count)), "inner");
    must(rpc.call_async(server_->address, "echo", "",
                        [](const auto&) { throw std::runtime_error("ouch"); }));
    EXPECT_TRUE(
        soon([&] { return log_test::contains(client_->alarms(), "a completion threw: ouch"); }));
    EXPECT_EQ(code_of(rpc.call_async(server_->address, "echo", "", nullptr)),
              Errc::invalid_argument);
}

TEST_P(EventLoops, EachCallIsReportedOnceWhenCancellationsRaceWithRepliesAndTheClose) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::cout << "seed " << seed << "\n";
    std::mt19937_64 random(seed);
    must(
        server_->rpc->handle("echo", [](const RpcRequest& in) { return std::string(in.payload); }));
    std::vector<PendingWait> waits;
    for (int count = 0; count < 3000; ++count) {
        const auto timeout = random() % 4 == 0 ? RpcNode::Timeout(random() % 3) : std::nullopt;
        waits.push_back(
            must(client_->rpc->call_async(server_->address, count % 50 == 0 ? "later" : "echo",
                                          std::to_string(count), replies_.add(), timeout)));
        if (random() % 4 == 0)
            waits[waits.size() - 1 - random() % std::min(waits.size(), 300UL)].cancel();
    }
    const std::jthread canceller([&] { std::ranges::for_each(waits, &PendingWait::cancel); });
    client_.reset();
    ASSERT_EQ(replies_.reported(), waits.size());
    for (size_t count = 0; count < waits.size(); ++count)
        EXPECT_EQ(replies_.at(count).value_or(std::to_string(count)), std::to_string(count));
}

// --- Peers and draining -------------------------------------------------------------------------

TEST_P(EventLoops, APeerIsAddedAwaitedAndRemoved) {
    RpcNode& rpc = *client_->rpc;
    const std::string address = address_of(3);
    EXPECT_EQ(code_of(rpc.wait_for_async(address, kLong, [](const auto&) {})),
              Errc::invalid_argument);
    EXPECT_EQ(code_of(rpc.add_peer("tcp://192.0.2.1:1")), Errc::invalid_argument);
    must(rpc.add_peer(address));
    EXPECT_EQ(code_of(rpc.add_peer(address)), Errc::already_exists);
    must(rpc.wait_for_async(address, milliseconds(1), results_.add()));
    must(rpc.wait_for_async(address, kLong, results_.add())).cancel();
    must(rpc.wait_for_async(address, kLong, results_.add()));
    EXPECT_TRUE(log_test::contains(results_.at(0).error().message, "no node answers at"));
    EXPECT_EQ(code_of(results_.at(1)), Errc::cancelled);
    auto third = start(3, {});
    must(results_.at(2));

    Transaction change = rpc.node().begin(kLong);
    const Attachment attached(change.tid());
    must(call(*client_, *third, [&] { return third->increment("key"); }));
    EXPECT_EQ(code_of(rpc.remove_peer(address)), Errc::working);
    EXPECT_EQ(code_of(rpc.call(address, "run", "")), Errc::invalid_argument);
    third.reset();
    must(change.commit());  // The vote has come with the reply.
    EXPECT_EQ(code_of(rpc.remove_peer(address)), Errc::working);
    third = start(3, {});
    EXPECT_EQ(third->value("key"), "1");
    EXPECT_TRUE(soon([&] { return rpc.remove_peer(address).has_value(); }));
    EXPECT_EQ(code_of(rpc.remove_peer(address)), Errc::not_found);
    third.reset();
    third = start(3, {});
    std::this_thread::sleep_for(milliseconds(200));
    EXPECT_EQ(third->node().counters().peers, 0U);
    must(rpc.add_peer(address));
    must(rpc.wait_for(address, kLong));
}

TEST_P(EventLoops, ADrainEndsAfterTheLastHandlerHasAnswered) {
    Transaction change = client_->node().begin(kLong);
    call_later(change.tid());
    const RpcResponder call = mailbox_.take();
    must(server_->node().drain_async(milliseconds(1), results_.add()));
    must(server_->node().drain_async(kLong, results_.add())).cancel();
    must(server_->node().drain_async(kLong, results_.add()));
    EXPECT_EQ(code_of(results_.at(0)), Errc::timed_out);
    EXPECT_EQ(code_of(results_.at(1)), Errc::cancelled);
    EXPECT_EQ(results_.reported(), 2U);
    must(call.respond(""));
    must(replies_.at(0));
    must(change.commit());
    must(results_.at(2));
}

// --- Every link ---------------------------------------------------------------------------------

class EventLoopLinks : public Rpc {};
INSTANTIATE_TEST_SUITE_P(Ipc, EventLoopLinks,
                         testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

TEST_P(EventLoopLinks, CommitsShareNoThreadAndAResponderOutlivesItsNode) {
    on_every_link([&] {
        Mailbox mailbox;
        Outcomes<std::string> replies;
        Outcomes<void> commits;
        auto server = start({});
        const auto client = start({server.get()});
        must(server->rpc->handle_async("later", mailbox.handler()));
        std::vector<Transaction> changes;
        for (size_t count = 0; count < 100; ++count) {
            const Attachment attached(changes.emplace_back(client->rpc->node().begin(kLong)).tid());
            must(client->rpc->call_async(server->address, "later", "", replies.add()));
            const RpcResponder call = mailbox.take();
            must(server->store.put(call.tid(), std::to_string(count), "value"));
            must(call.respond(""));
        }
        replies.await_all();
        for (Transaction& change : changes) must(change.commit_async(commits.add()));
        for (size_t count = 0; count < changes.size(); ++count) must(commits.at(count));
        must(client->rpc->call_async(server->address, "later", "", replies.add()));
        const RpcResponder last = mailbox.take();
        server.reset();
        EXPECT_EQ(code_of(replies.at(changes.size())), Errc::unavailable);
        EXPECT_TRUE(last.is_caller_gone() && last.time_left().count() == 0);
        EXPECT_EQ(code_of(last.respond("")), Errc::ended);
    });
}

TEST_P(EventLoopLinks, AnAddedPeerMustHaveTheStatedIdentity) {
    link_ = Link::tls;
    const auto server = start({}), client = start({});
    must(client->rpc->add_peer(server->address, "node/9"));
    EXPECT_TRUE(soon([&] {
        return log_test::contains(client->rpc->wait_for(server->address, {}).error().message,
                                  "node/9");
    }));
    must(client->rpc->remove_peer(server->address));
    must(client->rpc->add_peer(server->address, "node/1"));
    must(client->rpc->wait_for(server->address, kLong));
}

}  // namespace
}  // namespace cinnabar::ipc_test
