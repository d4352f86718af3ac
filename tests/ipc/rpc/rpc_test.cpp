// Calls by name, on every link.
#include <dlfcn.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>

#include <csignal>
#include <future>
#include <latch>
#include <random>

#include "ipc/link/packet_stream.hpp"
#include "ipc/peer.pb.h"
#include "linked.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc_test {
namespace {

INSTANTIATE_TEST_SUITE_P(Ipc, Rpc, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Rpc, ATransactionCrossesLinksOfEveryKindToAnyDepth) {
    std::vector<std::unique_ptr<Member>> chain;
    chain.push_back(start({}));
    for (const Link link :
         {kHasGrpc ? Link::grpc : Link::tcp, Link::unix_socket, kHasUcx ? Link::ucx : Link::tcp}) {
        link_ = link;
        const Member& next = *chain.back();
        Member& member = *chain.emplace_back(start({&next}));
        must(next.rpc->handle("last", [](const RpcRequest&) { return std::string(); }));
        must(member.rpc->handle("pass", [&, is_last = chain.size() == 2](const RpcRequest& in) {
            must(member.rpc->call(next.address, "put", in.payload));
            return member.rpc->call(next.address, is_last ? "last" : "pass", in.payload);
        }));
    }
    const auto owner = start({chain.back().get()});
    for (const std::string value : {"committed", "aborted"}) {
        Transaction transaction = owner->rpc->node().begin();
        const Attachment attached(transaction.tid());
        must(owner->rpc->call(chain.back()->address, "pass", value));
        if (value == "committed") must(transaction.commit());
    }
    for (size_t index = 0; index < 3; ++index) EXPECT_EQ(chain[index]->value(), "committed");
    while (!chain.empty()) chain.pop_back();
}

TEST_P(Rpc, PayloadsOfAnyLengthArriveWhole) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    std::string bytes(6 << 20, '\0');
    for (size_t at = 0; at < bytes.size(); at += 61) bytes[at] = static_cast<char>(random());
    on_every_link([&] {
        const auto server = start({}), client = start({server.get()});
        std::vector<std::pair<std::string_view, RpcCall>> calls;
        for (const size_t size : {0, 1, (128 << 10) - 1, 128 << 10, (128 << 10) + 1, 6 << 20, 7}) {
            const std::string_view payload(bytes.data(), size);
            calls.emplace_back(payload,
                               must(client->rpc->start_call(server->address, "echo", payload)));
        }
        for (auto& [payload, call] : calls) EXPECT_TRUE(must(call.wait()) == payload);
        EXPECT_EQ(code_of(calls[0].second.wait()), Errc::invalid_argument);
    });
}

TEST_P(Rpc, AFailedCallNamesItsCauseAndLeavesNoHalf) {
    on_every_link([&] {
        const auto server = start({}, {.payload_bytes_max = 1000});
        const auto client = start({server.get()}, {.payload_bytes_max = 2000});
        must(server->rpc->handle("refuse", [](const RpcRequest&) -> Reply {
            return fail(Errc::disk_full, "its own words");
        }));
        must(server->rpc->handle(
            "throw", [](const RpcRequest&) -> Reply { throw std::runtime_error("broken"); }));
        must(server->rpc->handle("long", [](const RpcRequest&) { return std::string(1001, 'x'); }));
        struct Case {
            std::string name;
            size_t bytes;
            Errc code;
            std::string text;
            bool commits;
        };
        for (const Case& one : {Case{"refuse", 0, Errc::disk_full, "its own words", true},
                                {"un\x1bknown", 0, Errc::not_found, "'un\\x1bknown'", true},
                                {"", 0, Errc::invalid_argument, "1 to 255", true},
                                {"echo", 2001, Errc::record_too_large, "is 2000", true},
                                {"echo", 1001, Errc::record_too_large, "is 1000", false},
                                {"long", 0, Errc::record_too_large, "1001 bytes", false},
                                {"throw", 0, Errc::failed, "threw: broken", false}}) {
            Transaction transaction = client->rpc->node().begin();
            const Attachment attached(transaction.tid());
            must(client->rpc->call(server->address, "put", one.text));
            const Reply reply =
                client->rpc->call(server->address, one.name, std::string(one.bytes, 'x'));
            ASSERT_EQ(code_of(reply), one.code) << one.name;
            EXPECT_PRED2(log_test::contains, reply.error().message, one.text);
            const bool has_committed = transaction.commit().has_value();
            EXPECT_EQ(has_committed, one.commits) << one.text;
            EXPECT_EQ(server->value() == one.text, has_committed) << one.text;
        }
        EXPECT_EQ(code_of(client->rpc->call("tcp://localhost:1", "echo", "")),
                  Errc::invalid_argument);
        EXPECT_EQ(code_of(server->rpc->handle("put", [](const RpcRequest&) { return Reply(); })),
                  Errc::already_exists);
    });
}

TEST_P(Rpc, AReplyOverTheCallersLimitDoomsTheTransaction) {
    const auto server = start({}), client = start({server.get()}, {.payload_bytes_max = 10});
    must(server->rpc->handle("long", [](const RpcRequest&) { return std::string(1 << 20, 'x'); }));
    Transaction transaction = client->rpc->node().begin();
    const Attachment attached(transaction.tid());
    EXPECT_EQ(code_of(client->rpc->call(server->address, "long", "")), Errc::record_too_large);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
}

// No handler says that it blocks, and none returns before all have begun.
TEST_P(Rpc, HandlersThatBlockRunInParallel) {
    on_every_link([&] {
        constexpr int kCalls = 40;
        std::latch all_have_begun(kCalls);
        const auto server = start({}), client = start({server.get()});
        must(server->rpc->handle("meet", [&](const RpcRequest&) {
            all_have_begun.arrive_and_wait();
            return Reply();
        }));
        std::vector<RpcCall> calls;
        while (calls.size() < kCalls)
            calls.push_back(must(client->rpc->start_call(server->address, "meet", "", kLong)));
        for (RpcCall& call : calls) must(call.wait());
    });
}

TEST_P(Rpc, ManyClientsQueueForOneLockAndLoseNoUpdate) {
    on_every_link([&] {
        const auto server = start({}), client = start({server.get()});
        must(server->rpc->handle("append", [&store = server->store](const RpcRequest& in) {
            return store.lock(in.tid, "key", LockMode::exclusive)
                .and_then([&] { return store.get(in.tid, "key"); })
                .and_then(
                    [&](const std::string& old) { return store.put(in.tid, "key", old + "+"); })
                .map([] { return std::string(); });
        }));
        std::atomic<size_t> commits = 0;
        const auto append = [&] {
            for (int count = 0; count < 40; ++count) {
                Transaction transaction = client->rpc->node().begin(kLong);
                const Attachment attached(transaction.tid());
                commits += client->rpc->call(server->address, "append", "") && transaction.commit();
            }
        };
        std::vector<std::jthread> threads;
        while (threads.size() < 8) threads.emplace_back(append);
        threads.clear();
        EXPECT_GE(commits, 40U);
        EXPECT_EQ(server->value().size(), commits);
    });
}

TEST_P(Rpc, ACallerWaitsWhenItsWindowIsFull) {
    std::promise<void> gate;
    const std::shared_future<void> opened = gate.get_future();
    const auto server = start({}), client = start({server.get()});
    must(server->rpc->handle("wait",
                             [opened](const RpcRequest&) { return opened.wait(), Reply(); }));
    std::vector<RpcCall> calls;
    while (calls.size() < 256)
        calls.push_back(must(client->rpc->start_call(server->address, "wait", "")));
    EXPECT_EQ(code_of(client->rpc->start_call(server->address, "echo", "", milliseconds(20))),
              Errc::timed_out);
    EXPECT_EQ(must(start({server.get()})->rpc->call(server->address, "echo", "other")), "other");
    gate.set_value();
    while (calls.size() < 2000)
        calls.push_back(must(client->rpc->start_call(server->address, "echo", "")));
    for (RpcCall& call : calls) must(call.wait());
}

TEST_P(Rpc, ALockHolderPassesAWindowThatIsFullOfItsWaiters) {
    const auto server = start({}), client = start({server.get()});
    must(server->rpc->handle("get", [&store = server->store](const RpcRequest& in) {
        return store.get(in.tid, "key");
    }));
    Transaction holder = client->rpc->node().begin(kLong);
    const Attachment attached(holder.tid());
    must(client->rpc->call(server->address, "put", "first"));
    std::vector<Transaction> readers;
    std::vector<RpcCall> calls;
    while (calls.size() < 256) {
        const Attachment reading(readers.emplace_back(client->rpc->node().begin(kLong)).tid());
        calls.push_back(must(client->rpc->start_call(server->address, "get", "")));
    }
    must(client->rpc->call(server->address, "put", "second"));
    must(holder.commit());
    for (RpcCall& call : calls) (void)call.wait();  // A reader may have been aborted for its age.
    EXPECT_EQ(server->value(), "second");
}

// The handlers block, and the test's own task stands for the outcome that would release them.
size_t thread_count() {
    return static_cast<size_t>(
        std::ranges::distance(std::filesystem::directory_iterator("/proc/self/task")));
}

TEST_P(Rpc, TheThreadsOfABurstEndAgain) {
    constexpr int kCalls = 40;
    std::latch all_have_begun(kCalls), tasks_have_begun(kCalls);
    const auto server = start({}), client = start({server.get()});
    must(server->rpc->handle(
        "meet", [&](const RpcRequest&) { return all_have_begun.arrive_and_wait(), Reply(); }));
    const size_t before = thread_count();
    std::vector<RpcCall> calls;
    while (calls.size() < kCalls) {
        calls.push_back(must(client->rpc->start_call(server->address, "meet", "", kLong)));
        node::Manager::behind(server->rpc->node()).executor().run_soon([&] {
            tasks_have_begun.arrive_and_wait();
        });
    }
    for (RpcCall& call : calls) must(call.wait());
    tasks_have_begun.wait();
    EXPECT_TRUE(soon([&] {
        return client->rpc->call(server->address, "echo", "") && thread_count() <= before + 10;
    }));
}

TEST_P(Rpc, ANodeThatHasDrainedSendsTheRepliesOfItsLastHandlers) {
    on_every_link([&] {
        std::promise<void> begun, gate;
        const auto server = start({}), client = start({server.get()});
        const std::string receipt(8 << 20, 'r');
        must(server->rpc->handle("pay", [&](const RpcRequest&) {
            begun.set_value();
            return gate.get_future().wait(), receipt;
        }));
        RpcCall call = must(client->rpc->start_call(server->address, "pay", ""));
        begun.get_future().wait();
        must(server->rpc->node().drain(kLong));
        const std::jthread closing([&] { server->rpc.reset(); });
        EXPECT_TRUE(soon([&] { return !client->rpc->call(server->address, "echo", ""); }));
        gate.set_value();
        EXPECT_TRUE(call.wait() == receipt);
    });
}

// So many replies are wanted at once that handlers are held back.
TEST_P(Rpc, ACallerThatReadsGetsAllItsLargeReplies) {
    const auto server = start({}), client = start({server.get()});
    must(server->rpc->handle("get", [](const RpcRequest&) { return std::string(1 << 20, 'x'); }));
    std::vector<RpcCall> calls;
    while (calls.size() < 250)
        calls.push_back(must(client->rpc->start_call(server->address, "get", "")));
    for (RpcCall& call : calls) EXPECT_EQ(must(call.wait()).size(), 1U << 20);
}

TEST_P(Rpc, ACallThatTimesOutTurnsARefusedCommitIntoAnAbort) {
    on_every_link([&] {
        std::promise<void> begun, gate;
        const auto server = start({}), client = start({server.get()});
        must(server->rpc->handle("late", [&](const RpcRequest& in) {
            begun.set_value();
            gate.get_future().wait();
            return server->store.put(in.tid, "key", "late").map([] { return std::string(); });
        }));
        Transaction transaction = client->rpc->node().begin(kLong);
        const Attachment attached(transaction.tid());
        RpcCall call = must(client->rpc->start_call(server->address, "late", "", milliseconds(20)));
        begun.get_future().wait();
        EXPECT_EQ(code_of(transaction.commit()), Errc::working);
        EXPECT_EQ(code_of(call.wait()), Errc::timed_out);
        gate.set_value();
        EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
        EXPECT_NE(server->value(), "late");
    });
}

TEST_P(Rpc, ALongRequestThatIsDroppedDoesNotCommitAndACloseSendsIt) {
    on_every_link([&] {
        std::promise<void> arrived;
        const auto server = start({}), client = start({server.get()});
        must(server->rpc->handle("size", [&](const RpcRequest& in) -> Reply {
            if (!in.tid) return arrived.set_value(), "";
            return server->store.put(in.tid, "key", std::to_string(in.payload.size())).map([] {
                return std::string();
            });
        }));
        const std::string payload(8'000'000, 'x');
        {
            Transaction transaction = client->rpc->node().begin(kLong);
            const Attachment attached(transaction.tid());
            (void)must(client->rpc->start_call(server->address, "size", payload));
            EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
        }
        EXPECT_NE(server->value(), "8000000");
        (void)must(client->rpc->start_call(server->address, "size", payload));
        client->rpc.reset();
        EXPECT_EQ(arrived.get_future().wait_for(kLong), std::future_status::ready);
    });
}

TEST_P(Rpc, TheEndOfASessionFailsItsCallsAndReclaimsItsBreadcrumbs) {
    on_every_link([&] {
        std::promise<void> begun, gate, reclaimed;
        auto server = start({}), client = start({server.get()});
        RpcNode& node = *server->rpc;
        must(node.handle("hold", [&](const RpcRequest& in) {
            must(Breadcrumbs(node.node(), must(in.client())).user("thing", [&] {
                reclaimed.set_value();
            }));
            return Reply();
        }));
        must(node.handle("wait", [&](const RpcRequest&) {
            begun.set_value();
            return gate.get_future().wait(), Reply();
        }));
        must(start({server.get()})->rpc->call(server->address, "hold", ""));
        reclaimed.get_future().wait();

        RpcCall call = must(client->rpc->start_call(server->address, "wait", ""));
        begun.get_future().wait();
        const std::jthread closing([&] { server->rpc.reset(); });
        EXPECT_EQ(code_of(call.wait()), Errc::unavailable);
        gate.set_value();
    });
}

TEST_P(Rpc, AWrongLinkOrCertificateIsNamed) {
    if (!kHasGrpc) GTEST_SKIP() << "this program has no gRPC";
    const auto direct = start({});
    link_ = Link::grpc;
    const auto grpc = start({});
    using log_test::contains;
    EXPECT_PRED2(contains, refusal_at("tcp://" + grpc->address, {}, "gRPC"), "gRPC");
    link_ = Link::tls;
    EXPECT_PRED2(contains, refusal_at(direct->address, {}, "plain text"), "plain text");
    const auto secure = start({});
    EXPECT_PRED2(contains,
                 refusal_at(secure->address, {.peer_identities = {{secure->address, "node/99"}}},
                            "instead of"),
                 "instead of cinnabar://node/99");
    make_authority("other");
    const Certificates stranger = sign("stranger", "node/" + std::to_string(last_id_ + 1), "other");
    EXPECT_PRED2(contains, refusal_at(secure->address, {.certificates = stranger}, "unknown ca"),
                 "unknown ca");
    EXPECT_TRUE(secure->has_noticed("certificate verify failed")) << secure->notices();

    link_ = Link::tcp;
    const auto grpc_client =
        start({}, {.peers = {"127.0.0.1" + direct->address.substr(direct->address.rfind(':'))}});
    EXPECT_TRUE(soon([&] { return direct->rpc->node().counters().refused.at("malformed") > 0; }));
    for (const char* address :
         {"tcp://localhost", "tcp://:1", "tcp://localhost:65536", "ipc://", "tcp://example.org:1",
          "tcp://ipv4:127.0.0.1:0", "ucx://example.org:1", "ucx://"})
        EXPECT_EQ(code_of(direct->rpc->serve(address)), Errc::invalid_argument) << address;
    EXPECT_EQ(code_of(direct->rpc->serve(direct->address)), Errc::io);
}

// The first calls let both sides begin to poll and to pause.
TEST_P(Rpc, AConnectionIsReadAgainAfterItsReadersStayAway) {
    on_every_link([&] {
        std::promise<void> begun, gate;
        auto server = start({});
        const auto client = start({server.get()});
        must(server->rpc->handle("wait", [&](const RpcRequest&) {
            begun.set_value();
            return gate.get_future().wait(), Reply();
        }));
        const auto call_often = [&] {
            for (int count = 0; count < 600; ++count)
                must(client->rpc->call(server->address, "echo", ""));
        };
        call_often();
        RpcCall blocked = must(client->rpc->start_call(server->address, "wait", ""));
        begun.get_future().wait();
        EXPECT_FALSE(blocked.wait_for(milliseconds(1)));
        EXPECT_EQ(must(client->rpc->call(server->address, "echo", "passes", kLong)), "passes");
        gate.set_value();
        EXPECT_TRUE(blocked.wait_for(kLong) && blocked.wait());
        call_often();
        server.reset();
        EXPECT_TRUE(client->has_noticed("lost node")) << client->notices();
    });
}

TEST_P(Rpc, UcxChangesNoSignalOrCodeOpensNoPortAndBearsAFork) {
    if (!kHasUcx) {
        const Result<int> served = start({})->rpc->serve("ucx://localhost:0");
        EXPECT_PRED2(log_test::contains, served.error().message, "libucx-dev");
        return;
    }
    const auto state_of_process = [] {
        std::string state(static_cast<const char*>(::dlsym(RTLD_NEXT, "mmap")), 16);
        for (const int signal : {SIGHUP, SIGSEGV, SIGBUS, SIGILL, SIGFPE}) {
            struct sigaction action = {};
            ::sigaction(signal, nullptr, &action);
            state += std::to_string(reinterpret_cast<uintptr_t>(action.sa_handler)) + " ";
        }
        return state + (std::getenv("UCX_MEM_EVENTS") != nullptr ? "leaked" : "");
    };
    const auto network_sockets = [] {
        int count = 0;
        for (int descriptor = 0; descriptor < 1024; ++descriptor) {
            sockaddr_storage name = {};
            socklen_t length = sizeof name;
            if (::getsockname(descriptor, reinterpret_cast<sockaddr*>(&name), &length) == 0)
                count += name.ss_family != AF_UNIX ? 1 : 0;
        }
        return count;
    };
    link_ = Link::unix_socket;
    const auto server = start({});
    const std::string before = state_of_process();
    const int sockets_before = network_sockets();
    server->address = "ucx://" + file_at("ucx.socket");
    must(server->rpc->serve(server->address));
    const auto client = start({server.get()});
    EXPECT_EQ(must(client->rpc->call(server->address, "echo", "shared")), "shared");
    EXPECT_EQ(state_of_process(), before);
    EXPECT_EQ(network_sockets(), sockets_before);

    RpcCall call = must(client->rpc->start_call(server->address, "echo", "parent's"));
    const pid_t child = ::fork();
    if (child == 0) {
        const bool is_refused =
            code_of(call.wait()) == Errc::forked &&
            code_of(client->rpc->call(server->address, "echo", "")) == Errc::forked;
        client->rpc.reset();
        server->rpc.reset();
        ::_exit(is_refused ? 0 : 1);
    }
    int status = -1;
    EXPECT_TRUE(::waitpid(child, &status, 0) == child && status == 0) << status;
    EXPECT_EQ(must(call.wait()), "parent's");
    EXPECT_EQ(must(client->rpc->call(server->address, "echo", "still")), "still");
}

TEST_P(Rpc, AUcxPortTakesDirectSessionsAndNamesAMismatch) {
    if (!kHasUcx) GTEST_SKIP() << "the UCX link was not built";
    using log_test::contains;
    const auto direct = start({});
    link_ = Link::ucx;
    const auto server = start({});
    EXPECT_PRED2(contains, refusal_at("ucx" + direct->address.substr(3), {}, "serve UCX"),
                 "does not serve UCX");
    EXPECT_PRED2(contains, refusal_at(server->address, {.ucx_transports = "tcp"}, "alike"),
                 "ucx_transports");
    const auto unknown = RpcNode::open_without_log(
        {}, {.peers = {server->address}, .plain_text = true, .ucx_transports = "pigeon"});
    EXPECT_EQ(code_of(unknown), Errc::invalid_argument);
    server->address.replace(0, 3, "tcp");
    EXPECT_EQ(must(start({server.get()})->rpc->call(server->address, "echo", "plain")), "plain");
}

// A node 99 that has opened a session, and then does only what the test makes it do.
class RawPeer {
  public:
    RawPeer(const std::string& address, uint32_t incarnation) {
        sockaddr_un name = {.sun_family = AF_UNIX, .sun_path = {}};
        address.substr(6).copy(name.sun_path, sizeof name.sun_path - 1);
        EXPECT_EQ(::connect(socket_.get(), reinterpret_cast<sockaddr*>(&name), sizeof name), 0);
        send_bytes("cinnabar1P");
        v1::Packet hello, ready;
        hello.mutable_hello()->set_version_min(1);
        hello.mutable_hello()->set_version_max(1);
        hello.mutable_hello()->mutable_life()->set_node(99);
        hello.mutable_hello()->mutable_life()->set_incarnation(incarnation);
        ready.mutable_ready();
        send(hello);
        send(ready);
    }
    static v1::Packet request(uint64_t id, const std::string& name, uint64_t size,
                              const std::string& data = {}) {
        v1::Packet packet;
        packet.mutable_request()->set_id(id);
        packet.mutable_request()->set_name(name);
        packet.mutable_request()->set_size(size);
        packet.mutable_request()->set_data(data);
        return packet;
    }
    // Several packets in one call are read together.
    template <class... Messages>
    bool send(const Messages&... packets) {
        std::string bytes;
        (stream_.put(packets.SerializeAsString(), {}, bytes), ...);
        return send_bytes(bytes);
    }
    bool send_bytes(std::string_view bytes) const {
        return ::send(socket_.get(), bytes.data(), bytes.size(), MSG_NOSIGNAL) > 0;
    }
    // Reads until the text has arrived. Returns false if the connection ends before.
    bool receives(const std::string& text) {
        for (std::array<char, 4096> buffer = {}; !log_test::contains(received_, text);) {
            const ssize_t count = ::recv(socket_.get(), buffer.data(), buffer.size(), 0);
            if (count <= 0) return false;
            received_.append(buffer.data(), static_cast<size_t>(count));
        }
        return true;
    }

  private:
    os::Descriptor socket_{::socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0)};
    ipc::PacketStream stream_{{}};
    std::string received_;
};

TEST_P(Rpc, ABlockedHandlerHoldsUpNothingThatWasReadWithIt) {
    link_ = Link::unix_socket;
    std::promise<void> gate;
    const auto server = start({});
    must(server->rpc->handle("wait",
                             [&](const RpcRequest&) { return gate.get_future().wait(), Reply(); }));
    RawPeer peer(server->address, 1);
    peer.send(RawPeer::request(1, "echo", 6, "before"), RawPeer::request(2, "wait", 0),
              RawPeer::request(3, "echo", 6, "behind"));
    EXPECT_TRUE(peer.receives("before") && peer.receives("behind"));
    gate.set_value();
}

TEST_P(Rpc, AFaultyPeerLosesOnlyItsOwnSession) {
    link_ = Link::unix_socket;
    const auto server = start({}), client = start({server.get()});
#if defined(__SANITIZE_THREAD__)
    // It would copy long replies for seconds under the connection's mutex. The thread that keeps
    // all connections alive waits for that mutex too.
    constexpr size_t kReplyBytes = 2000;
#else
    constexpr size_t kReplyBytes = 100'000;
#endif
    must(server->rpc->handle("long",
                             [](const RpcRequest&) { return std::string(kReplyBytes, 'x'); }));
    const auto is_lost = [&](int incarnation) {
        if (!server->has_noticed("lost node 99." + std::to_string(incarnation)))
            return testing::AssertionFailure() << "the server's notices:\n" << server->notices();
        const auto echo = client->rpc->call(server->address, "echo", "");
        return echo ? testing::AssertionSuccess()
                    : testing::AssertionFailure() << echo.error().message << "\n"
                                                  << server->notices();
    };
    const auto connect = [&](int incarnation) {
        auto peer = std::make_unique<RawPeer>(server->address, incarnation);
        EXPECT_TRUE(server->has_noticed("connected to node 99." + std::to_string(incarnation)));
        return peer;
    };
    connect(1)->send_bytes(std::string("\x40\0\0\0half", 8));
    EXPECT_TRUE(is_lost(1));
    const auto too_long = connect(2);
    too_long->send_bytes("\xff\xff\xff\x7f");
    EXPECT_TRUE(is_lost(2));
    const auto overrun = connect(3);
    overrun->send(RawPeer::request(1, "echo", 1, "two"));
    EXPECT_TRUE(server->has_noticed("malformed call") && is_lost(3));
    const auto greedy = connect(4);
    for (uint64_t id = 1; id <= 9; ++id) greedy->send(RawPeer::request(id, "echo", 64 << 20));
    EXPECT_TRUE(greedy->receives("too many calls"));
    EXPECT_TRUE(is_lost(4)) << "it is silent";
    const auto deaf = connect(5);
    for (uint64_t id = 1; deaf->send(RawPeer::request(id, "long", 0));) ++id;
    EXPECT_TRUE(is_lost(5));
}

}  // namespace
}  // namespace cinnabar::ipc_test
