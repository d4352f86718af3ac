// A commit that has returned is in the snapshots of all nodes (COMMIT.md, "Visibility").
#include <future>

#include "cinnabar/key_value_store.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

// The last node owns the transactions, and each has a session with those before it.
class Visibility : public Rpc {
  protected:
    // A commit that wrongly returns does so within this time, at least in most runs.
    static constexpr milliseconds kMoment{30};

    // Its store applies a commit of the handler "slow put" only after go_on().
    struct Shard {
        Shard() = default;
        Shard(const Shard&) = delete;
        Shard& operator=(const Shard&) = delete;
        ~Shard() { go_on(); }

        void go_on() {
            is_stalled = false;
            is_stalled.notify_all();
        }
        bool has_row() { return must(store.snapshot()).get("key").has_value(); }
        RpcNode& rpc() const { return *member->rpc; }

        std::atomic<bool> is_stalled = true;
        KeyValueStore store{"rows"};
        std::unique_ptr<Member> member;
    };

    void TearDown() override {
        stop_nodes();
        Rpc::TearDown();
    }
    std::unique_ptr<Shard> start_shard(const std::vector<const Member*>& peers) {
        auto shard = std::make_unique<Shard>();
        shard->member = start(peers, {}, &shard->store);
        must(shard->rpc().handle("slow put", [&self = *shard](const RpcRequest& request) {
            must(self.rpc().node().on_end(request.tid, ServiceClass::standard, "stall",
                                          [&self](Ending) { self.is_stalled.wait(true); }));
            return self.store.put(request.tid, "key", "value").map([] { return std::string(); });
        }));
        must(shard->rpc().handle("pass on", [&self = *shard](const RpcRequest& request) {
            return self.rpc().call(std::string(request.payload), "slow put", "");
        }));
        return shard;
    }
    void start_nodes(const RpcOptions& of_owner = {}) {
        stop_nodes();
        far_ = start_shard({});
        near_ = start_shard({far_->member.get()});
        owner_ = start({far_->member.get(), near_->member.get()}, of_owner);
    }
    void stop_nodes() {
        owner_.reset();
        near_.reset();
        far_.reset();
    }
    void call(const Shard& shard, const char* name, const std::string& payload = "") const {
        must(owner_->rpc->call(shard.member->address, name, payload));
    }
    // The result says whether the shard's snapshot had the row when the commit returned.
    std::future<bool> begin_commit(Shard& shard, const std::function<void(const Tid&)>& body,
                                   milliseconds deadline = kLong) const {
        Transaction transaction = owner_->rpc->node().begin(deadline);
        const Attachment attached(transaction.tid());
        body(transaction.tid());
        return std::async(std::launch::async, [&shard, own = std::move(transaction)]() mutable {
            must(own.commit());
            return shard.has_row();
        });
    }
    void expect_commit_to_await(Shard& shard, const std::function<void(const Tid&)>& body) const {
        std::future<bool> has_row = begin_commit(shard, body);
        EXPECT_EQ(has_row.wait_for(kMoment), std::future_status::timeout);
        shard.go_on();
        EXPECT_TRUE(has_row.get());
    }
    static uint64_t applied_by(const Shard& shard) {
        return shard.rpc().node().counters().messages_sent["applied"];
    }

    std::unique_ptr<Shard> far_, near_;
    std::unique_ptr<Member> owner_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Visibility, testing::Values(log_test::kCacheLine, log_test::kPage),
                         log_test::medium_name);

TEST_P(Visibility, ACommitAwaitsTheStoreOfACallee) {
    on_every_link([this] {
        start_nodes();
        expect_commit_to_await(*near_, [this](const Tid&) { call(*near_, "slow put"); });
        EXPECT_EQ(applied_by(*near_), 1U);
    });
}

TEST_P(Visibility, ACommitAwaitsTheStoreBehindANestedCall) {
    start_nodes();
    expect_commit_to_await(*far_,
                           [this](const Tid&) { call(*near_, "pass on", far_->member->address); });
}

// Asking for the outcome promotes a transaction to the state machine.
TEST_P(Visibility, APromotionKeepsTheWait) {
    start_nodes();
    Tid tid;
    std::future<bool> has_row = begin_commit(*near_, [&](const Tid& begun) {
        tid = begun;
        call(*near_, "slow put");
    });
    EXPECT_EQ(has_row.wait_for(kMoment), std::future_status::timeout);
    must(owner_->rpc->node().outcome(tid));
    must(near_->rpc().node().outcome(tid));
    EXPECT_EQ(has_row.wait_for(kMoment), std::future_status::timeout);
    near_->go_on();
    EXPECT_TRUE(has_row.get());
}

TEST_P(Visibility, AnOwnerThatDoesNotCoordinateAwaitsEveryStore) {
    start_nodes({.can_coordinate = false});
    expect_commit_to_await(*near_, [this](const Tid&) { call(*near_, "slow put"); });
    EXPECT_EQ(applied_by(*near_), 0U);
    expect_commit_to_await(*far_, [this](const Tid&) {
        call(*near_, "put");
        call(*far_, "slow put");
    });
}

TEST_P(Visibility, AParticipantThatIsReadUnderLocksCostsNoMessage) {
    start_nodes();
    begin_commit(*near_, [this](const Tid&) { call(*near_, "put"); }).get();
    EXPECT_TRUE(soon([this] { return near_->rpc().node().transactions().empty(); }));
    EXPECT_EQ(applied_by(*near_), 0U);
}

TEST_P(Visibility, ANodeThatWasLostAfterItsVoteDoesNotHoldTheCommitUp) {
    KeyValueStore store("rows");
    auto leaf = start({}, {.early_vote = EarlyVote::leaf}, &store);
    must(leaf->rpc->handle("row", [&](const RpcRequest& request) {
        return store.put(request.tid, "key", "value").map([] { return std::string(); });
    }));
    const auto owner = start({leaf.get()});
    Transaction transaction = owner->rpc->node().begin(std::chrono::hours(1));
    const Attachment attached(transaction.tid());
    must(owner->rpc->call(leaf->address, "row", ""));
    leaf.reset();
    ASSERT_TRUE(owner->has_noticed("lost node"));
    must(transaction.commit());
}

}  // namespace
}  // namespace cinnabar::ipc_test
