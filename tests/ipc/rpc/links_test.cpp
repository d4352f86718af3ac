// Links among addresses, certificates and the rest of their process.
#include <netinet/in.h>
#include <spawn.h>
#include <sys/wait.h>

#include <asio/ip/tcp.hpp>
#include <csignal>

#include "ipc/link/connector.hpp"
#include "linked.hpp"

namespace cinnabar::ipc_test {
namespace {

using log_test::contains;

class Links : public Rpc {
  protected:
    static std::unique_ptr<RpcNode> client_of(const std::string& address, RpcOptions options = {}) {
        if (!address.empty()) options.peers = {address};
        options.plain_text = !options.certificates;
        return must(RpcNode::open_without_log({}, options));
    }
    static Result<void> reach(const std::string& address, const RpcOptions& options = {}) {
        return client_of(address, options)->wait_for(address, milliseconds(20'000));
    }
    static std::vector<std::string> socket_schemes() {
        return kHasGrpc ? std::vector<std::string>{"ipc://", "unix:"}
                        : std::vector<std::string>{"ipc://"};
    }
    void TearDown() override {
        std::filesystem::current_path(began_in_);
        Rpc::TearDown();
    }

  private:
    const std::filesystem::path began_in_ = std::filesystem::current_path();
};
INSTANTIATE_TEST_SUITE_P(Ipc, Links, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Links, AClosingNodeLeavesItsSuccessorsSocket) {
    for (const std::string& scheme : socket_schemes()) {
        const std::string path = file_at("socket"), address = scheme + path;
        auto old = client_of(""), successor = client_of("");
        must(old->serve(address));
        EXPECT_EQ(code_of(successor->serve(address)), Errc::io);
        std::filesystem::remove(path);
        must(successor->serve(address));
        old.reset();
        EXPECT_TRUE(reach(address)) << address;
        successor.reset();
        for (const auto& file : std::filesystem::directory_iterator(folder_))
            EXPECT_FALSE(file.is_socket()) << file;
    }
}

TEST_P(Links, ARelativeSocketStaysInTheFolderInWhichTheNodeWasOpened) {
    std::filesystem::create_directory(file_at("elsewhere"));
    for (const std::string& scheme : socket_schemes()) {
        std::filesystem::current_path(folder_);
        const auto client = client_of(scheme + "socket"), server = client_of("");
        std::filesystem::current_path("elsewhere");
        must(server->serve(scheme + file_at("socket")));
        EXPECT_TRUE(client->wait_for(scheme + "socket", milliseconds(20'000))) << scheme;
    }
}

TEST_P(Links, RelativeCertificatesAreRenewedAfterAChangeOfFolder) {
    std::filesystem::create_directory(file_at("elsewhere"));
    std::filesystem::current_path(folder_);
    sign("own", "node/1");
    const auto server = start({}, {.certificates = {{"authority.pem", "own.pem", "own.key"}}});
    std::filesystem::current_path("elsewhere");
    sign("own", "node/2");
    EXPECT_TRUE(server->has_noticed("other URIs")) << server->notices();
}

TEST_P(Links, AllAcceptAnIntermediateAuthority) {
    run("req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj "
        "/CN=issuer "
        "-keyout issuer.key -out issuer.pem -CA authority.pem -CAkey authority.key "
        "-addext basicConstraints=critical,CA:TRUE");
    const auto issued = [&](const std::string& file, const std::string& name) {
        Certificates files = sign(file, name, "issuer");
        files.authority = file_at("issuer.pem");
        return RpcOptions{.certificates = files};
    };
    const RpcOptions client = issued("client", "client");
    on_every_link([&] {
        if (link_ == Link::ucx_over_tcp) return;
        const auto server = start({}, issued("server", "node/" + std::to_string(last_id_ + 1)));
        EXPECT_TRUE(reach(server->address, client));
    });
}

TEST_P(Links, ACallerIsToldWhatIsWrongWithTheServersCertificate) {
    make_authority("other");
    const auto server = start({}, {.certificates = sign("server", "node/1", "other")});
    link_ = Link::tls;
    EXPECT_PRED2(contains, refusal_at(server->address, {}, "issuer"), "unable to get local issuer");
}

// It is a race between the thread that accepts and the one that refuses, which one core favours.
TEST_P(Links, EveryRefusalStatesItsReason) {
    std::thread([&] {
        cpu_set_t one;
        CPU_ZERO(&one);
        CPU_SET(static_cast<size_t>(::sched_getcpu()), &one);
        ::sched_setaffinity(0, sizeof one, &one);
        const auto server = start({});
        must(Log::create(file_at("twin"), {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        const auto twin = must(RpcNode::open(file_at("twin"), {.id = {last_id_}},
                                             {.peers = {server->address}, .plain_text = true}));
        const auto why = [&] {
            return twin->wait_for(server->address, milliseconds(25)).error().message;
        };
        ASSERT_TRUE(soon([&] { return contains(why(), "same id"); }));
        for (int attempt = 0; attempt < 100; ++attempt) ASSERT_FALSE(contains(why(), "closed"));
    }).join();
}

TEST_P(Links, AStarServesOnEveryInterface) {
    std::thread([&] {
        if (!enter_private_network("192.0.2.1")) GTEST_SKIP() << "no network namespace";
        const auto server = client_of(
            "", {.certificates = sign("server", "client", "authority", 2, "IP:192.0.2.1")});
        const RpcOptions client{.certificates = sign("client", "client")};
        must(server->serve("tcp://*:7000"));
        EXPECT_TRUE(reach("tcp://192.0.2.1:7000", client));
        EXPECT_EQ(code_of(client_of("")->serve("tcp://*:7001")), Errc::invalid_argument);
    }).join();
}

// Returns the port that it has reached.
Result<uint16_t> connect_to_ports(const std::vector<uint16_t>& ports) {
    asio::io_context context;
    ipc::Endpoints endpoints;
    for (const uint16_t port : ports)
        endpoints.emplace_back(asio::ip::tcp::endpoint(asio::ip::address_v4::loopback(), port));
    Result<uint16_t> reached;
    ipc::connect_to_any(context, endpoints, [&](Result<ipc::Protocol::socket> socket) {
        reached = socket.map([&](ipc::Protocol::socket& connected) {
            return ports.at(static_cast<size_t>(
                std::ranges::find(endpoints, connected.remote_endpoint()) - endpoints.begin()));
        });
    });
    context.run();
    return reached;
}

TEST(Connector, PassesAddressesThatAreSilentOrRefuse) {
    asio::io_context context;
    const asio::ip::tcp::endpoint any(asio::ip::address_v4::loopback(), 0);
    asio::ip::tcp::acceptor silent(context, any), answering(context, any);
    silent.listen(0);
    asio::ip::tcp::socket fills_the_backlog(context), refusing(context, any);
    fills_the_backlog.connect(silent.local_endpoint());
    const uint16_t right = answering.local_endpoint().port(),
                   closed = refusing.local_endpoint().port();
    EXPECT_EQ(connect_to_ports({silent.local_endpoint().port(), closed, right}), right);
    EXPECT_PRED2(contains, connect_to_ports({closed, closed}).error().message, "refused");
}

TEST(Connector, DoesNotConnectToItself) {
    std::thread([] {
        if (!enter_private_network("127.0.0.1") ||
            !(std::ofstream("/proc/sys/net/ipv4/ip_local_port_range")
              << "50000 50000" << std::flush))
            GTEST_SKIP() << "no network namespace";
        EXPECT_FALSE(connect_to_ports({50'000}));
        EXPECT_TRUE(must(RpcNode::open_without_log({}, {.plain_text = true}))
                        ->serve("tcp://127.0.0.1:50000"));
    }).join();
}

TEST_P(Links, NoThreadOfANodeTakesTheProgramsSignals) {
    const auto threads_that_take_it = [] {
        std::set<std::string> threads;
        for (const auto& task : std::filesystem::directory_iterator("/proc/self/task")) {
            std::ifstream status(task.path() / "status");
            for (std::string line; std::getline(status, line);)
                if (line.starts_with("SigBlk:") &&
                    (std::stoull(line.substr(7), nullptr, 16) >> (SIGTERM - 1) & 1) == 0)
                    threads.insert(task.path().filename());
        }
        return threads;
    };
    const auto before = threads_that_take_it();
    on_every_link([&] {
        const auto server = start({}), client = start({server.get()});
        Transaction transaction = client->rpc->node().begin();
        const Attachment attached(transaction.tid());
        must(client->rpc->call(server->address, "put", "value"));
        must(transaction.commit());
        // The handler's thread has the program's mask until it is idle.
        EXPECT_TRUE(soon([&] { return std::ranges::includes(before, threads_that_take_it()); }));
    });
}

TEST_P(Links, AHandlersChildHasTheProgramsSignalMask) {
    const auto spawn_child = [](const RpcRequest&) {
        const std::array<const char*, 5> words = {"grep", "-q", "^SigBlk:.0*200$",
                                                  "/proc/self/status", nullptr};
        pid_t child = 0;
        int status = -1;
        if (::posix_spawnp(&child, "grep", nullptr, nullptr, const_cast<char**>(words.data()),
                           environ) == 0)
            ::waitpid(child, &status, 0);
        return std::to_string(status);
    };
    sigset_t blocked = {}, before = {};
    sigaddset(&blocked, SIGUSR1);
    ::pthread_sigmask(SIG_SETMASK, &blocked, &before);
    on_every_link([&] {
        const auto server = start({}), client = start({server.get()});
        must(server->rpc->handle("spawn", spawn_child));
        EXPECT_EQ(must(client->rpc->call(server->address, "spawn", "")), "0");
    });
    ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

TEST_P(Links, AChildOfAProcessWithGrpcIsRefusedGrpcAlone) {
    if (!kHasGrpc) {
        const auto node =
            RpcNode::open_without_log({}, {.peers = {"localhost:1"}, .plain_text = true});
        EXPECT_PRED2(contains, node.error().message, "link cinnabar::ipc");
        return;
    }
    link_ = Link::grpc;
    const auto server = start({});
    const pid_t child = ::fork();
    if (child == 0) {
        const auto node =
            RpcNode::open_without_log({}, {.peers = {server->address}, .plain_text = true});
        ::_exit(code_of(node) == Errc::forked && client_of("")->serve("ipc://" + file_at("child"))
                    ? 0
                    : 1);
    }
    int status = -1;
    EXPECT_TRUE(::waitpid(child, &status, 0) == child && status == 0) << status;
}

}  // namespace
}  // namespace cinnabar::ipc_test
