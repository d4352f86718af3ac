// A call that has failed after it may have written dooms its transaction.
#include <future>

#include "cinnabar/key_value_store.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

// It counts in memory, and logs the count only when it votes.
class Counter final : public Service {
  public:
    explicit Counter(Keeps keeps)
        : Service("counter", ServiceClass::two_phase, keeps), keeps_(keeps) {}

    void add(const Tid& tid) {
        const Work adding = must(enter(tid));
        ++added_;
    }
    int committed() const { return committed_; }

  private:
    std::optional<Vote> vote(const Question& question) override {
        if (keeps_ == Keeps::nothing) return Vote::volatile_state;
        return question.append({}) ? Vote::recoverable : Vote::abort;
    }
    void end(const Tid& /*tid*/, Ending how) override {
        const int added = added_.exchange(0);
        if (how == Ending::committed) committed_ += added;
    }

    const Keeps keeps_;
    std::atomic<int> added_ = 0, committed_ = 0;
};

Reply refusal() {
    return fail(Errc::not_found, "no such account");
}

// The client calls the server, which may call the backend.
class FailedCalls : public Rpc {
  protected:
    void TearDown() override {
        stop_nodes();
        Rpc::TearDown();
    }
    void start_nodes(Service* at_server = nullptr) {
        stop_nodes();
        backend_ = start({});
        server_ = start({backend_.get()}, {}, at_server);
        client_ = start({backend_.get(), server_.get()});
        for (Member* member : {backend_.get(), server_.get()})
            must(member->rpc->handle("get", [member](const RpcRequest& request) {
                return member->store.get(request.tid, "key");
            }));
        transaction_ = client_->rpc->node().begin();
    }
    void stop_nodes() {
        transaction_.reset();
        client_.reset();
        server_.reset();
        backend_.reset();
    }
    Reply call(const char* name, const std::string& payload = "", RpcNode::Timeout timeout = {}) {
        const Attachment attached(transaction_.value().tid());
        return client_->rpc->call(server_->address, name, payload, timeout);
    }
    RpcCall start_call(const char* name) {
        const Attachment attached(transaction_.value().tid());
        return must(client_->rpc->start_call(server_->address, name, ""));
    }
    // The handler "late put" writes at once, and leaves its answer to the test.
    std::future<RpcResponder> add_late_put() {
        const auto arrived = std::make_shared<std::promise<RpcResponder>>();
        must(server_->rpc->handle_async("late put", [this, arrived](const RpcResponder& call) {
            must(server_->store.put(call.tid(), "key", "late"));
            arrived->set_value(call);
        }));
        return arrived->get_future();
    }
    void expect_doomed() {
        const Result<void> committed = transaction_.value().commit();
        ASSERT_EQ(code_of(committed), Errc::aborted);
        EXPECT_EQ(name_of(transaction_->end().cause.reason), "call_failed");
        EXPECT_TRUE(log_test::contains(committed.error().message, "the whole transaction"));
        EXPECT_EQ(server_->value(), "");
        EXPECT_EQ(backend_->value(), "");
    }

    std::unique_ptr<Member> backend_, server_, client_;
    std::optional<Transaction> transaction_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, FailedCalls, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(FailedCalls, ATimeoutDoomsAlthoughTheCallIsRepeated) {
    on_every_link([this] {
        start_nodes();
        std::future<RpcResponder> arrived = add_late_put();
        EXPECT_EQ(code_of(call("late put", "", milliseconds(20))), Errc::timed_out);
        must(arrived.get().respond(""));
        must(call("put", "again"));
        expect_doomed();
    });
}

TEST_P(FailedCalls, ACancellationDooms) {
    start_nodes();
    std::future<RpcResponder> arrived = add_late_put();
    std::promise<Reply> reply;
    const PendingWait wait = must(
        start_call("late put").wait_async([&](Reply given) { reply.set_value(std::move(given)); }));
    const RpcResponder responder = arrived.get();
    wait.cancel();
    EXPECT_EQ(code_of(reply.get_future().get()), Errc::cancelled);
    must(responder.respond(""));
    expect_doomed();
}

// The second reply follows the first in their session.
TEST_P(FailedCalls, ADroppedCallDoomsEvenIfItsReplyHasArrived) {
    start_nodes();
    std::future<RpcResponder> arrived = add_late_put();
    {
        RpcCall dropped = start_call("late put");
        EXPECT_FALSE(dropped.wait_for(milliseconds(1)));
        must(arrived.get().respond(""));
        must(call("echo"));
    }
    expect_doomed();
}

TEST_P(FailedCalls, ACallThatWasSeenToEndMayBeDropped) {
    start_nodes();
    EXPECT_TRUE(start_call("put").wait_for(kLong));
    must(transaction_.value().commit());
}

TEST_P(FailedCalls, AnErrorAfterAWriteDooms) {
    on_every_link([this] {
        start_nodes();
        must(server_->rpc->handle("half", [this](const RpcRequest& request) {
            must(server_->store.put(request.tid, "key", "half"));
            return refusal();
        }));
        EXPECT_EQ(code_of(call("half")), Errc::not_found);
        expect_doomed();
    });
}

TEST_P(FailedCalls, AWriteOutsideTheHandlersThreadCounts) {
    start_nodes();
    must(server_->rpc->handle("half", [this](const RpcRequest& request) {
        must(std::async(std::launch::async, [&] {
                 return server_->store.put(request.tid, "key", "half");
             }).get());
        return refusal();
    }));
    EXPECT_EQ(code_of(call("half")), Errc::not_found);
    expect_doomed();
}

TEST_P(FailedCalls, AnErrorAfterANestedCallDoomsOnlyIfThatHasWritten) {
    start_nodes();
    must(server_->rpc->handle("pass on", [this](const RpcRequest& request) {
        must(server_->rpc->call(backend_->address, request.payload, "nested"));
        return refusal();
    }));
    EXPECT_EQ(code_of(call("pass on", "get")), Errc::not_found);
    must(transaction_.value().commit());
    transaction_ = client_->rpc->node().begin();
    EXPECT_EQ(code_of(call("pass on", "put")), Errc::not_found);
    expect_doomed();
}

// Other handlers write before it, beside it and after it.
TEST_P(FailedCalls, AnErrorWithoutAWriteLetsTheTransactionGoOn) {
    start_nodes();
    std::promise<RpcResponder> arrived;
    must(server_->rpc->handle_async("look up", [&](const RpcResponder& call) {
        must(server_->store.get(call.tid(), "other"));
        arrived.set_value(call);
    }));
    must(call("put", "before"));
    RpcCall look_up = start_call("look up");
    const RpcResponder responder = arrived.get_future().get();
    must(call("put", "beside"));
    must(responder.respond(refusal()));
    EXPECT_EQ(code_of(look_up.wait()), Errc::not_found);
    EXPECT_EQ(code_of(call("no such handler")), Errc::not_found);
    must(call("put", "after"));
    must(transaction_.value().commit());
    EXPECT_EQ(server_->value(), "after");
}

TEST_P(FailedCalls, AParticipantThatGivesNoSignOfItsWritesDoesNotCommitThem) {
    for (const Keeps keeps : {Keeps::nothing, Keeps::records}) {
        Counter counter(keeps);
        start_nodes(&counter);
        must(server_->rpc->handle("half", [&](const RpcRequest& request) {
            counter.add(request.tid);
            return refusal();
        }));
        EXPECT_EQ(code_of(call("half")), Errc::not_found);
        EXPECT_EQ(code_of(transaction_.value().commit()), Errc::aborted);
        stop_nodes();
        EXPECT_EQ(counter.committed(), 0);
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
