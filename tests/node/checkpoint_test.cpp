// Checkpoints whose state is larger than a frame, or is written while transactions go on.
#include "cinnabar/copy.hpp"
#include "fixture.hpp"
#include "log/msync.hpp"

namespace cinnabar::node_test {
namespace {

using log_test::pattern;
using Blob = std::vector<std::byte>;

// Remembers what it was given at recovery.
class BlobStore : public Service {
  public:
    explicit BlobStore(bool reads_pieces = false)
        : Service("blobs", ServiceClass::two_phase, Keeps::records), reads_pieces_(reads_pieces) {}
    using Service::begin_checkpoint;
    using Service::checkpoint;
    using Service::enter;

    void put(const Tid& tid, Bytes value) { must(must(enter(tid)).append(value)); }
    void commit(Node& node, Bytes value) {
        Transaction transaction = node.begin();
        put(transaction.tid(), value);
        must(transaction.commit());
    }

    std::optional<Blob> state;
    std::vector<Blob> committed;

  private:
    Result<void> recover(Replay& replay) override {
        if (!reads_pieces_) state = replay.checkpoint();
        if (reads_pieces_ && replay.checkpoint_bytes()) {
            state.emplace();
            for (Bytes piece; !(piece = must(replay.next_checkpoint_piece())).empty();)
                state->insert(state->end(), piece.begin(), piece.end());
            EXPECT_EQ(replay.checkpoint_bytes(), state->size());
        }
        while (const auto written = must(replay.next()))
            if (written->outcome == Outcome::committed)
                committed.push_back(copy_of(written->payload));
        return {};
    }
    void end(const Tid&, Ending) override {}

    const bool reads_pieces_;
};

class LargeCheckpoint : public NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        node_ = open_node({&store_}, path_);
    }
    void TearDown() override {
        node_.reset();
        NodeTest::TearDown();
    }

    // The second restart finds what the first one has left.
    void expect_recovered(const std::filesystem::path& path, const std::optional<Blob>& state,
                          const std::vector<Blob>& committed) {
        for (const bool reads_pieces : {false, true}) {
            BlobStore again(reads_pieces);
            open_node({&again}, path);
            EXPECT_TRUE(again.state == state);
            EXPECT_TRUE(again.committed == committed);
        }
    }

    BlobStore store_;
    std::unique_ptr<Node> node_;
};
INSTANTIATE_TEST_SUITE_P(Node, LargeCheckpoint, kBoth, log_test::medium_name);

TEST_P(LargeCheckpoint, RunsForEverInAFixedPool) {
    const Blob value = pattern(1, 100'000);
    for (uint64_t round = 0; round < 12; ++round) {
        store_.commit(*node_, value);
        must(store_.checkpoint(pattern(round, round % 4 == 2 ? 100 : 700'000), {}));
    }
    store_.commit(*node_, value);
    expect_recovered(as_killed(), pattern(11, 700'000), {value});
    const uint32_t free = node_->log()->segments_free();
    must(store_.checkpoint(pattern(0, 10), {}));
    EXPECT_GE(node_->log()->segments_free(), free + 10);
}

TEST_P(LargeCheckpoint, HasWhatWasCommittedAtItsPointAndReplaysTheRest) {
    for (const size_t length : {0, 1000, 300'000}) {
        const Blob state = pattern(length, length);
        const Blob before = pattern(1, 10), open = pattern(2, 50'000), during = pattern(3, 30);
        store_.commit(*node_, before);
        Transaction under_way = node_->begin();
        store_.put(under_way.tid(), open);
        CheckpointWriter writer = must(store_.begin_checkpoint({&under_way.tid(), 1}));
        EXPECT_EQ(code_of(store_.checkpoint(state, {})), Errc::working);
        must(writer.write(Bytes(state).first(length / 2)));
        must(under_way.commit());
        store_.commit(*node_, during);
        must(writer.write(Bytes(state).subspan(length / 2)));
        must(writer.finish());
        EXPECT_EQ(code_of(writer.finish()), Errc::ended);
        expect_recovered(as_killed(), state, {open, during});
    }
}

TEST_P(LargeCheckpoint, ThatIsNotFinishedLeavesThePreviousOne) {
    const Blob old = pattern(1, 200'000), value = pattern(2, 20);
    must(store_.checkpoint(old, {}));
    store_.commit(*node_, value);
    const uint32_t free = node_->log()->segments_free();
    {
        CheckpointWriter writer = must(store_.begin_checkpoint({}));
        must(writer.write(pattern(3, 500'000)));
        expect_recovered(as_killed(), old, {value});
    }
    EXPECT_EQ(code_of(store_.checkpoint(Blob(log_test::kPoolBytes), {})), Errc::full);
    EXPECT_EQ(node_->log()->segments_free(), free);
    expect_recovered(as_killed(), old, {value});
    must(store_.checkpoint(value, {}));
}

TEST_P(LargeCheckpoint, IsInABackupAndItsStreamsRefuseTruncation) {
    const Blob state = pattern(1, 200'000);
    must(store_.checkpoint(state, {}));
    must(copy_pool(path_, folder_ / "backup"));
    expect_recovered(folder_ / "backup", state, {});
    node_.reset();
    {
        Log log = open();
        ASSERT_EQ(log.streams().size(), 2u);
        for (const StreamInfo& info : log.streams()) {
            EXPECT_TRUE(is_of_node(log, info.name));
            Stream stream = must(log.stream(info.name));
            EXPECT_EQ(code_of(stream.truncate_after(stream.low_water())), Errc::invalid_argument);
        }
    }
    const auto without = open_node({}, path_);
    must(without->remove_service("blobs"));
    EXPECT_EQ(without->log()->streams().size(), 1u);
}

TEST_P(LargeCheckpoint, ThatHasLostItsStateKeepsTheNodeClosed) {
    const Blob state = pattern(1, 200'000);
    store_.commit(*node_, pattern(2, 20));
    must(store_.checkpoint(state, {}));
    node_.reset();
    flip_byte(path_, offset_in_file(path_, copy_of(Bytes(state).subspan(5000, 16))));
    must(salvage_pool(path_, folder_ / "saved"));
    BlobStore again;
    EXPECT_FALSE(Node::open(folder_ / "saved", node_options({&again})));
}

TEST_P(LargeCheckpoint, SetsTheFeatureBitAsSoonAsItExceedsAFrame) {
    Transaction under_way = node_->begin();
    const Work work = must(store_.enter(under_way.tid()));
    const Blob state =
        pattern(1, must(open(read_only()).stream("transactions")).record_bytes_max() - 24);
    must(store_.checkpoint(state, {&under_way.tid(), 1}));
    EXPECT_EQ(log_test::features_of(path_), 1u);
    expect_recovered(as_killed(), state, {});
}

// The state takes more than a third of the pool. An open for writing reports low space by the rule
// of on_low_space, and without a thread.
TEST_P(LargeCheckpoint, StillFitsWhenSpaceIsFirstReportedLow) {
    const Blob state(node_->log()->segments_total() * (64 << 10) / 3);
    for (int round = 0; round < 2; ++round) {
        while (!open_at(as_killed()).report().low_space) store_.commit(*node_, pattern(1, 120'000));
        must(store_.checkpoint(state, {}));
    }
}

TEST_P(LargeCheckpoint, AMissingArchiveDoesNotKeepTheNodeClosed) {
    node_.reset();
    must(open().set_archive(folder_ / "archive"));
    std::filesystem::remove_all(folder_ / "archive");
    const Blob state = pattern(1, 100);
    {
        BlobStore store;
        const auto node = open_node({&store}, path_);
        store.commit(*node, pattern(2, 200'000));
        EXPECT_EQ(code_of(store.checkpoint(state, {})), Errc::not_found);
    }
    expect_recovered(path_, state, {});
}

// Only a disk has syncs to stop at.
class LargeCheckpointOnDisk : public LargeCheckpoint {};
INSTANTIATE_TEST_SUITE_P(Node, LargeCheckpointOnDisk, ::testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(LargeCheckpointOnDisk, AKillAtAnySyncLeavesTheOldOneOrTheNewOne) {
    const Blob old = pattern(1, 20'000), fresh = pattern(2, 70'000), value = pattern(3, 20);
    must(store_.checkpoint(old, {}));
    store_.commit(*node_, value);
    std::vector<std::filesystem::path> killed;
    log_test::before_msync = [&] { killed.push_back(as_killed()); };
    must(store_.checkpoint(fresh, {}));
    log_test::before_msync = nullptr;
    size_t with_old = 0;
    for (const auto& path : killed) {
        BlobStore again;
        open_node({&again}, path);
        const bool is_old = again.state == old;
        with_old += is_old ? 1 : 0;
        expect_recovered(path, is_old ? old : fresh,
                         is_old ? std::vector<Blob>{value} : std::vector<Blob>{});
    }
    EXPECT_GT(with_old, 0u);
    EXPECT_LT(with_old, killed.size());
}

}  // namespace
}  // namespace cinnabar::node_test
