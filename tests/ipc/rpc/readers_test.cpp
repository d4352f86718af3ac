// What a transaction costs whose participants have only read (COMMIT.md, "Readers").
#include <array>
#include <future>

#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

// It keeps its locks after the outcome has arrived, until the test lets it go on.
class SlowReader final : public Service {
  public:
    SlowReader() : Service("slow", ServiceClass::two_phase) {}
    void read(const Tid& tid) { const Work reading = must(enter(tid)); }
    void go_on() { may_end_.set_value(); }

  private:
    std::optional<Vote> vote(const Question& /*question*/) override { return Vote::only_locks; }
    void end(const Tid& /*tid*/, Ending /*how*/) override { may_end_.get_future().wait(); }

    std::promise<void> may_end_;
};

// Each node has a session with those before it. The last one owns the transactions.
class Readers : public Rpc {
  protected:
    // These are the sums over all nodes.
    struct Totals {
        uint64_t forces = 0, messages = 0, acknowledgements = 0, committed = 0;
        friend bool operator==(const Totals&, const Totals&) = default;
        friend std::ostream& operator<<(std::ostream& out, const Totals& totals) {
            return out << totals.forces << " forces, " << totals.messages << " messages, "
                       << totals.acknowledgements << " acknowledgements, " << totals.committed
                       << " commits";
        }
    };

    void SetUp() override {
        Rpc::SetUp();
        start_nodes();
    }
    void TearDown() override {
        stop_nodes();
        Rpc::TearDown();
    }
    void start_nodes(const RpcOptions& of_owner = {}) {
        far_ = start({});
        near_ = start({far_.get()});
        owner_ = start({far_.get(), near_.get()}, of_owner);
        for (Member* member : members())
            must(member->rpc->handle("read", [member](const RpcRequest& request) -> Reply {
                Reply value = member->store.get(request.tid, "key");
                if (!value || request.payload.empty()) return value;
                return member->rpc->call(std::string(request.payload), "read", "");
            }));
    }
    void stop_nodes() {
        owner_.reset();
        near_.reset();
        far_.reset();
    }
    std::array<Member*, 3> members() const { return {far_.get(), near_.get(), owner_.get()}; }

    // The member passes the call on to `next`, if there is one.
    void read_at(const Member& member, const Member* next = nullptr) const {
        must(owner_->rpc->call(member.address, "read", next != nullptr ? next->address : ""));
    }
    Totals totals_when_idle() const {
        Totals totals;
        EXPECT_TRUE(soon([this] {
            return std::ranges::all_of(
                members(), [](Member* one) { return one->rpc->node().transactions().empty(); });
        }));
        for (Member* member : members()) {
            NodeCounters counters = member->rpc->node().counters();
            totals.forces += counters.forces;
            totals.committed += counters.committed;
            for (const auto& [kind, count] : counters.messages_sent) totals.messages += count;
            totals.acknowledgements += counters.messages_sent["acknowledged"];
            EXPECT_EQ(counters.aborted, 0U);
        }
        return totals;
    }
    Totals commit(Transaction transaction, const std::function<void(const Tid&)>& body) const {
        const Attachment attached(transaction.tid());
        must(owner_->store.get(transaction.tid(), "key"));
        body(transaction.tid());
        must(transaction.commit());
        const Totals totals = totals_when_idle();
        for (Member* member : members())
            EXPECT_EQ(member->rpc->node().outcome(transaction.tid()), Outcome::committed);
        return totals;
    }
    Totals commit(const std::function<void(const Tid&)>& body) const {
        return commit(owner_->rpc->node().begin(), body);
    }
    void read_at_both() const {
        read_at(*near_);
        read_at(*far_);
    }

    std::unique_ptr<Member> far_, near_, owner_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, Readers, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Readers, CostNoForceAndReleaseTheirLocks) {
    on_every_link([this] {
        stop_nodes();
        start_nodes();
        EXPECT_EQ(commit([this](const Tid&) { read_at_both(); }), (Totals{0, 8, 2, 3}));
        commit([this](const Tid& tid) {
            must(owner_->store.put(tid, "key", "1"));
            for (const Member* leaf : {near_.get(), far_.get()})
                must(owner_->rpc->call(leaf->address, "put", "1"));
        });
    });
}

TEST_P(Readers, CostTheSameWithANestedCallAndTwoCallers) {
    const Totals totals = commit([this](const Tid&) {
        read_at(*near_, far_.get());
        read_at(*far_);
    });
    EXPECT_EQ(totals, (Totals{0, 8, 2, 3}));
}

// Without the record, they would keep their locks until that owner has acknowledged the commit.
TEST_P(Readers, CostAForceWithARemoteOwner) {
    stop_nodes();
    start_nodes({.can_coordinate = false});
    const Totals totals =
        commit(must(owner_->rpc->begin_at(far_->address)), [this](const Tid&) { read_at_both(); });
    EXPECT_EQ(totals, (Totals{1, 7, 2, 3}));
}

// A client that exits after a drain must leave no locks behind.
TEST_P(Readers, ADrainWaitsUntilTheyHaveReleasedTheirLocks) {
    SlowReader reader;
    const auto server = start({}, {}, &reader);
    const auto client = start({server.get()});
    must(server->rpc->handle("read", [&](const RpcRequest& request) {
        reader.read(request.tid);
        return std::string();
    }));
    Transaction reading = client->rpc->node().begin();
    const Attachment attached(reading.tid());
    must(client->rpc->call(server->address, "read", ""));
    must(reading.commit());
    EXPECT_EQ(reading.end().cost.forces(), 0U);
    EXPECT_EQ(code_of(client->rpc->node().drain(milliseconds(50))), Errc::timed_out);
    reader.go_on();
    must(client->rpc->node().drain(kLong));
}

TEST_P(Readers, AWriteAfterTheReadsIsLogged) {
    const Totals totals = commit([this](const Tid&) {
        read_at_both();
        must(owner_->rpc->call(far_->address, "put", "1"));
    });
    EXPECT_EQ(totals.forces, 2U);
    EXPECT_EQ(totals.acknowledgements, 2U);
    EXPECT_EQ(far_->value(), "1");
}

TEST_P(Readers, AHandlerOfTheEndAtTheOwnerHasItLogged) {
    std::atomic<Ending> ending = Ending::begins;
    const Totals totals = commit([&](const Tid& tid) {
        must(owner_->rpc->node().on_end(tid, ServiceClass::standard, "listener",
                                        [&](Ending how) { ending = how; }));
        read_at_both();
    });
    EXPECT_EQ(totals, (Totals{1, 8, 2, 3}));
    EXPECT_EQ(ending, Ending::committed);
}

TEST_P(Readers, SoHasOneAtALeaf) {
    must(far_->rpc->handle("listen", [this](const RpcRequest& request) {
        must(far_->rpc->node().on_end(request.tid, ServiceClass::standard, "listener",
                                      [](Ending how) { EXPECT_EQ(how, Ending::committed); }));
        return std::string();
    }));
    const Totals totals = commit([this](const Tid&) {
        read_at_both();
        must(owner_->rpc->call(far_->address, "listen", ""));
    });
    EXPECT_EQ(totals, (Totals{1, 8, 2, 3}));
}

}  // namespace
}  // namespace cinnabar::ipc_test
