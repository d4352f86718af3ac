// A second pool under a node's id, and the removal of a peer that is down.
#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

class Membership : public StoreNodes {
  protected:
    static constexpr uint64_t kShard = 1, kTwinOfShard = 101, kFront = 2, kTwinOfFront = 102;

    void SetUp() override {
        StoreNodes::SetUp();
        shard_ = start(kShard, {});
        front_ = start(kFront, {kShard, kTwinOfShard});
        must(front_->rpc->wait_for(shard_->address, milliseconds(60'000)));
    }
    void TearDown() override {
        front_.reset();
        shard_.reset();
        StoreNodes::TearDown();
    }

    // Its incarnation is higher than that of the other node with its id.
    std::unique_ptr<StoreNode> start_twin(uint64_t number, const std::vector<uint64_t>& peers) {
        if (!std::filesystem::exists(pool_of(number)))
            must(Log::create(pool_of(number), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        for (int run = 0; run < 3; ++run) {
            services_test::Store store("store");
            must(Node::open(pool_of(number), {.id = {number % 100}, .services = {&store}}));
        }
        return start(number, peers);
    }
    // The shard votes with its reply, and stops before it gets the outcome.
    void leave_shard_in_doubt(bool commits) {
        Transaction change = front_->node().begin();
        const Attachment attached(change.tid());
        must(call(*front_, *shard_, [&] { return shard_->increment("key"); }));
        shard_.reset();
        EXPECT_TRUE(soon([&] { return front_->node().counters().peers == 0; }));
        commits ? must(change.commit()) : change.abort();
    }
    void restart_front() {
        front_.reset();
        front_ = start(kFront, {kShard, kTwinOfShard});
    }
    static void expect_refusals_and_one_alarm(StoreNode& at) {
        EXPECT_TRUE(soon([&] { return at.node().counters().refused["identity"] > 2; }));
        EXPECT_TRUE(soon([&] { return log_test::contains(at.alarms(), "have the same id"); }));
        EXPECT_EQ(at.node().counters().alarms, 1U);
    }
    void expect_shard_to_get(const std::string& value) {
        if (!shard_) shard_ = start(kShard, {});
        ASSERT_TRUE(is_soon_idle(shard_->node()));
        EXPECT_EQ(shard_->value("key"), value);
    }

    std::unique_ptr<StoreNode> shard_, front_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Membership, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Membership, ASecondServerWithAnIdGetsNoCall) {
    const auto twin = start_twin(kTwinOfShard, {});
    expect_refusals_and_one_alarm(*front_);
    must(shard_->rpc->handle("name", [](const RpcRequest&) { return std::string("first"); }));
    EXPECT_EQ(must(front_->rpc->call(shard_->address, "name", "")), "first");
    EXPECT_EQ(code_of(front_->rpc->call(twin->address, "name", "")), Errc::unavailable);
}

TEST_P(Membership, ACloneOfAPoolIsRefusedUntilTheOriginalStops) {
    std::filesystem::copy_file(pool_of(kFront), pool_of(kTwinOfFront));
    const auto twin = start_twin(kTwinOfFront, {kShard});
    EXPECT_TRUE(soon([&] { return log_test::contains(shard_->notices(), "have the same id"); }));
    EXPECT_FALSE(twin->rpc->wait_for(shard_->address, milliseconds(0)));
    front_.reset();
    must(twin->rpc->wait_for(shard_->address, milliseconds(60'000)));
}

TEST_P(Membership, AnotherPoolAcknowledgesNoCommit) {
    leave_shard_in_doubt(true);
    restart_front();
    const auto twin = start_twin(kTwinOfShard, {});
    expect_refusals_and_one_alarm(*front_);
    expect_shard_to_get("1");
}

TEST_P(Membership, AnEarlierCloneAcknowledgesNoCommitButAMovedPoolDoes) {
    shard_.reset();
    std::filesystem::copy_file(pool_of(kShard), pool_of(kTwinOfShard));
    shard_ = start(kShard, {});
    restart_front();
    must(front_->rpc->wait_for(shard_->address, milliseconds(60'000)));
    leave_shard_in_doubt(true);
    front_.reset();
    start(kShard, {}).reset();
    std::filesystem::copy_file(pool_of(kShard), file_at("moved"));
    std::filesystem::rename(file_at("moved"), pool_of(kShard));
    restart_front();
    const auto twin = start_twin(kTwinOfShard, {});
    expect_refusals_and_one_alarm(*front_);
    expect_shard_to_get("1");
}

TEST_P(Membership, AnotherPoolPresumesNoAbort) {
    leave_shard_in_doubt(true);
    front_.reset();
    shard_ = start(kShard, {});
    const auto twin = start_twin(kTwinOfFront, {kShard});
    expect_refusals_and_one_alarm(*shard_);
    restart_front();
    expect_shard_to_get("1");
}

TEST_P(Membership, APoolThatWasCreatedAnewIsAcceptedAsRestored) {
    leave_shard_in_doubt(true);
    std::filesystem::remove(pool_of(kShard));
    shard_ = start(kShard, {}, {.restored = true});
    must(front_->rpc->wait_for(shard_->address, milliseconds(60'000)));
}

TEST_P(Membership, APeerThatLacksACommitIsNotRemovedAfterARestart) {
    leave_shard_in_doubt(true);
    restart_front();
    EXPECT_EQ(code_of(front_->rpc->remove_peer(address_of(kShard))), Errc::working);
    expect_shard_to_get("1");
    EXPECT_TRUE(soon([&] { return front_->rpc->remove_peer(address_of(kShard)).has_value(); }));
}

// The copy is what a power failure leaves while the abort is on its way.
TEST_P(Membership, APeerThatIsRemovedBeforeItsLossIsNoticedLearnsOfAnAbort) {
    Transaction change = front_->node().begin();
    const Attachment attached(change.tid());
    must(call(*front_, *shard_, [&] { return shard_->increment("key"); }));
    std::filesystem::copy_file(pool_of(kShard), file_at("prepared"));
    change.abort();
    EXPECT_TRUE(is_soon_idle(shard_->node()));
    EXPECT_TRUE(soon([&] { return front_->rpc->remove_peer(address_of(kShard)).has_value(); }));
    shard_.reset();
    std::filesystem::rename(file_at("prepared"), pool_of(kShard));
    expect_shard_to_get("");
}

TEST_P(Membership, ARemovedPeerLearnsOfAnAbort) {
    for (const bool restarts : {false, true}) {
        leave_shard_in_doubt(false);
        if (restarts) restart_front();
        EXPECT_TRUE(soon([&] { return front_->rpc->remove_peer(address_of(kShard)).has_value(); }));
        std::this_thread::sleep_for(milliseconds(100));  // Some attempts fail.
        expect_shard_to_get("");
        must(front_->rpc->add_peer(address_of(kShard)));
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
