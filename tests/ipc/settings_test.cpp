// The program's own gRPC settings beside those of its node.

#include <atomic>

#include "branches.hpp"
#include "ipc/operator.grpc.pb.h"
#include "ipc/peer.grpc.pb.h"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc_test {
namespace {

class Settings : public IpcTest {};
INSTANTIATE_TEST_SUITE_P(Ipc, Settings, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

std::shared_ptr<grpc::Channel> direct_channel(const std::string& address) {
    grpc::ChannelArguments arguments;
    arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
    return grpc::CreateCustomChannel(address, grpc::InsecureChannelCredentials(), arguments);
}

grpc::Status ask_for_counters(const std::string& address, v1::Obeyed& answer) {
    grpc::ClientContext context;
    return v1::Operator::NewStub(direct_channel(address))->Obey(&context, {}, &answer);
}

TEST_P(Settings, ChannelArgumentsApplyToCalls) {
    const Branch server(town_, {2}, {});
    GrpcOptions options = town_.peers({{2}});
    options.channel_arguments = [](grpc::ChannelArguments& arguments) {
        arguments.SetMaxSendMessageSize(1000);
    };
    const auto client = must(GrpcNode::open_without_log({}, options));
    must(client->wait_for(at(2), milliseconds(20'000)));
    EXPECT_NE(add(*client, at(2), 1).error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED);
    EXPECT_EQ(add(*client, at(2), 1, std::vector<uint64_t>(2000, 3)).error_code(),
              grpc::StatusCode::RESOURCE_EXHAUSTED);
}

TEST_P(Settings, TheProgramsInterceptorsStay) {
    using grpc::experimental::ServerInterceptorFactoryInterface;
    static std::atomic<int> calls = 0;
    struct Counting final : ServerInterceptorFactoryInterface {
        grpc::experimental::Interceptor* CreateServerInterceptor(
            grpc::experimental::ServerRpcInfo* /*call*/) override {
            ++calls;
            return nullptr;
        }
    };
    std::vector<std::unique_ptr<ServerInterceptorFactoryInterface>> own;
    own.push_back(std::make_unique<Counting>());
    grpc::ServerBuilder builder;
    builder.experimental().SetInterceptorCreators(std::move(own));
    const auto node = must(GrpcNode::open_without_log({}, {.plain_text = true}));
    must(node->serve(builder, at(2)));
    v1::Obeyed answer;
    EXPECT_TRUE(ask_for_counters(at(2), answer).ok());
    EXPECT_EQ(calls, 1);
}

TEST_P(Settings, AFurtherPortDoesNotExposeThePlainTextServices) {
    std::thread([&] {
        if (!enter_private_network("192.0.2.1")) GTEST_SKIP() << "no network namespace";
        const std::string further = "192.0.2.1:7000";
        grpc::ServerBuilder builder;
        builder.AddListeningPort(further, grpc::InsecureServerCredentials());
        const auto node = must(GrpcNode::open_without_log({}, {.plain_text = true}));
        must(node->serve(builder, at(2)));
        v1::Obeyed answer;
        ASSERT_TRUE(ask_for_counters(further, answer).ok());
        EXPECT_EQ(answer.error(), static_cast<int>(Errc::permission));
        grpc::ClientContext context;
        const auto stub = v1::Peer::NewStub(direct_channel(further));
        EXPECT_EQ(stub->Session(&context)->Finish().error_code(),
                  grpc::StatusCode::PERMISSION_DENIED);
    }).join();
}

TEST_P(Settings, WithoutCertificatesGrpcItselfCarriesNoOrder) {
    const Branch server(town_, {2}, {});
    v1::Obeyed answer;
    ASSERT_TRUE(ask_for_counters(at(2), answer).ok());
    EXPECT_EQ(answer.error(), static_cast<int>(Errc::permission));
    EXPECT_TRUE(log_test::contains(answer.text(), "cannot tell which user")) << answer.text();
}

TEST_P(Settings, PlainTextIsForLocalCallers) {
    const auto trust = must(ipc::Trust::make({.plain_text = true}));
    for (const char* local : {"unix:", "ipv4:127.0.0.1:5", "ipv6:[::1]:5", "ipv6:%5B::1%5D:5"})
        EXPECT_TRUE(trust.check_caller(local)) << local;
    for (const char* remote : {"ipv4:192.0.2.1:5", "ipv6:%5B::10%5D:5", ""})
        EXPECT_EQ(code_of(trust.check_caller(remote)), Errc::permission) << remote;
}

TEST(GrpcStatus, HasAnInverse) {
    EXPECT_TRUE(result_of_status(grpc::Status::OK));
    for (const Errc code : {Errc::over_limit, Errc::unavailable, Errc::permission, Errc::aborted}) {
        const Result<void> back = result_of_status(status_of(fail(code, "why").value()));
        EXPECT_EQ(code_of(back), code);
        EXPECT_EQ(back.error().message, "why");
    }
}

}  // namespace
}  // namespace cinnabar::ipc_test
