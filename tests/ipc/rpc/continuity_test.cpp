// A node's pool is lost, put back or moved, on real links. tests/verify/session has further cases.
#include "cinnabar/copy.hpp"
#include "cinnabar/mirror.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

using log_test::contains;

// The client dials the server, and coordinates.
class ChangedPools : public Rpc {
  protected:
    static constexpr uint64_t kServer = 1, kClient = 2;

    struct Process {
        bool has_alarm(const std::string& text) {
            const std::lock_guard lock(mutex);
            return contains(alarms, text);
        }

        std::mutex mutex;
        std::string alarms;
        services_test::Store store{"store"};
        std::unique_ptr<RpcNode> rpc;
    };

    void TearDown() override {
        stop_both();
        Rpc::TearDown();
    }

    std::string pool_of(uint64_t id) { return file_at("pool" + std::to_string(id)); }
    void create_pool(uint64_t id) {
        std::filesystem::remove(pool_of(id));
        must(Log::create(pool_of(id), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
    }
    void stop_both() {
        processes_[kClient].reset();
        processes_[kServer].reset();
    }
    void begin_afresh() {
        stop_both();
        create_pool(kServer);
        create_pool(kClient);
        start_both();
        pay();
    }
    void start_both(uint64_t restored = 0) {
        stop_both();
        open(kServer, restored == kServer);
        open(kClient, restored == kClient);
    }
    void open(uint64_t id, bool is_restored = false) {
        Process& process = *(processes_[id] = std::make_unique<Process>());
        NodeOptions own{.id = {id}, .restored = is_restored, .services = {&process.store}};
        own.log.emulate = GetParam().emulate;
        own.on_alarm = [&process](const std::string& what) {
            const std::lock_guard lock(process.mutex);
            process.alarms += what + "\n";
        };
        RpcOptions options;
        if (id == kClient) options.peers = {address_};
        add_link_options(options, id);
        process.rpc = must(RpcNode::open(pool_of(id), own, options));
        if (id == kClient) return;
        must(process.rpc->handle("put", [&store = process.store](const RpcRequest& in) {
            return store.put(in.tid, "key", "value").map([] { return std::string(); });
        }));
        address_ = serve_on_link("server", [&](const std::string& address) {
            return must(process.rpc->serve(address));
        });
    }
    RpcNode& rpc(uint64_t id) { return *processes_[id]->rpc; }
    void pay() {
        must(rpc(kClient).wait_for(address_, kLong));
        Transaction payment = rpc(kClient).node().begin();
        const Attachment attached(payment.tid());
        must(processes_[kClient]->store.put(payment.tid(), "key", "value"));
        must(rpc(kClient).call(address_, "put", ""));
        must(payment.commit());
        EXPECT_TRUE(is_soon_idle(rpc(kClient).node()) && is_soon_idle(rpc(kServer).node()));
    }
    // The copy is made while the node runs, and lacks only the commit that follows.
    void roll_back_by_one_commit(uint64_t id) {
        std::filesystem::copy_file(pool_of(id), file_at("snapshot"));
        pay();
        processes_[id].reset();
        std::filesystem::rename(file_at("snapshot"), pool_of(id));
    }
    void expect_refusal(uint64_t id, const std::string& fault) {
        const std::string why = "refuses node " + std::to_string(id) + ", whose pool " + fault;
        for (const uint64_t end : {kServer, kClient})
            ASSERT_TRUE(soon([&] { return processes_[end]->has_alarm(why); })) << "node " << end;
        EXPECT_TRUE(soon([&] {
            const Result<void> met = rpc(kClient).wait_for(address_, milliseconds(0));
            return !met && contains(met.error().message, why) &&
                   contains(met.error().message, "as restored") &&
                   contains(met.error().message, "forget --node " + std::to_string(id));
        }));
    }
    void expect_no_refusal() {
        pay();
        for (const uint64_t id : {kServer, kClient})
            EXPECT_EQ(rpc(id).node().counters().refused["identity"], 0U);
    }

    std::map<uint64_t, std::unique_ptr<Process>> processes_;
    std::string address_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, ChangedPools, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(ChangedPools, ARolledBackPoolIsRefusedOnEveryLinkUntilItIsOpenedAsRestored) {
    on_every_link([&] {
        for (const uint64_t id : {kServer, kClient}) {
            if (HasFailure()) return;
            begin_afresh();
            roll_back_by_one_commit(id);
            start_both();
            expect_refusal(id, "was rolled back");
            start_both(id);
            expect_no_refusal();
        }
    });
}

TEST_P(ChangedPools, ALostPoolIsRefusedUntilTheNodeIsForgotten) {
    for (const uint64_t id : {kServer, kClient}) {
        begin_afresh();
        stop_both();
        create_pool(id);
        start_both();
        ASSERT_NO_FATAL_FAILURE(expect_refusal(id, "is not the one that it had"));
        must(rpc(id == kServer ? kClient : kServer).node().write_off({id}));
        must(rpc(kClient).wait_for(address_, kLong));
    }
}

// `cinnabar txn --pool` opens a node without sessions.
TEST_P(ChangedPools, ANodeCanBeForgottenWhileItsPeerIsDown) {
    begin_afresh();
    stop_both();
    create_pool(kServer);
    {
        services_test::Store store("store");
        must(must(Node::open(pool_of(kClient), {.id = {kClient}, .services = {&store}}))
                 ->write_off({kServer}));
    }
    start_both();
    expect_no_refusal();
}

TEST_P(ChangedPools, WorkWithoutPeersDoesNotHideARollback) {
    begin_afresh();
    roll_back_by_one_commit(kServer);
    {
        services_test::Store store("store");
        const auto alone =
            must(Node::open(pool_of(kServer), {.id = {kServer}, .services = {&store}}));
        Transaction change = alone->begin();
        must(store.put(change.tid(), "key", std::string(10'000, 'x')));
        must(change.commit());
    }
    start_both();
    expect_refusal(kServer, "was rolled back");
}

TEST_P(ChangedPools, APoolThatWasMovedWithCopyIsAccepted) {
    for (const uint64_t id : {kServer, kClient}) {
        begin_afresh();
        stop_both();
        must(copy_pool(pool_of(id), file_at("moved")));
        std::filesystem::rename(file_at("moved"), pool_of(id));
        start_both();
        expect_no_refusal();
    }
}

TEST_P(ChangedPools, AMirrorThatTakesThePoolsPlaceIsAccepted) {
    for (const bool is_rebuilt : {false, true}) {
        begin_afresh();
        stop_both();
        const std::string mirror = file_at("mirror");
        must(set_mirror(pool_of(kServer), mirror));
        start_both();
        pay();
        stop_both();
        std::filesystem::remove(pool_of(kServer));
        if (is_rebuilt) {
            must(repair_pool(mirror));
        } else {
            must(set_mirror(mirror, {}));
            std::filesystem::rename(mirror, pool_of(kServer));
        }
        start_both();
        expect_no_refusal();
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
