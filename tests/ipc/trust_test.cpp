// Who may speak for whom: certificates that an authority of the test signs.
#include <openssl/crypto.h>

#include <filesystem>
#include <string>

#include "certified.hpp"
#include "opening.hpp"

namespace cinnabar::ipc_test {
namespace {

class Trust : public CertifiedTest {
  protected:
    std::unique_ptr<GrpcNode> client_with(const Certificates& certificates) const {
        return must(
            GrpcNode::open_without_log({}, {.peers = {at(2)}, .certificates = certificates}));
    }
    static bool is_there(const GrpcNode& node, const std::string& address, int ms = 700) {
        return node.wait_for(address, milliseconds(ms)).has_value();
    }
};
INSTANTIATE_TEST_SUITE_P(Ipc, Trust, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Trust, WhoHasCertificatesIsServed) {
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    const auto from = client_with(sign("client", "client"));
    ASSERT_TRUE(is_there(*from, at(2), 5000));
    Transaction change = from->node().begin();
    {
        const Attachment attached(change.tid());
        const grpc::Status status = add(*from, at(2), 5);
        ASSERT_TRUE(status.ok()) << status.error_message();
    }
    must(change.commit());
    EXPECT_EQ(server.balance_after(0), 5);
}

TEST_P(Trust, StrangersAreTurnedAway) {
    make_authority("other");
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    // Plain text; another authority's; of a node, used by somebody else.
    EXPECT_FALSE(is_there(*must(GrpcNode::open_without_log({}, town_.peers({{2}}))), at(2)));
    EXPECT_FALSE(is_there(*client_with(sign("foreign", "client", "other")), at(2)));
    EXPECT_FALSE(Opening(at(2), {.certificates = sign("borrowed", "node/3")}).say(hello()));
    EXPECT_TRUE(server.has_noticed("refused: the certificate does not belong to node 5"));
    EXPECT_GT(server.refused("identity"), 0u);
    EXPECT_TRUE(is_there(*client_with(sign("right", "client")), at(2), 5000));
}

// No node opens with such a certificate, but one may expire while it runs.
TEST_P(Trust, AnExpiredCertificateOpensNoConnection) {
    const Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    const auto from = must(GrpcNode::open_without_log(
        {}, {.peers = {at(2), at(3)}, .certificates = sign("client", "client")}));
    EXPECT_TRUE(is_there(*from, at(2), 5000));
    sign("client", "client", "authority", -1);
    std::this_thread::sleep_for(milliseconds(3000));  // it is read every second
    const Branch later(town_, {3}, {}, {.certificates = sign("later", "node/3")});
    EXPECT_FALSE(is_there(*from, at(3)));
}

// Who answers must be whom its certificate names.
TEST_P(Trust, ANodeSpeaksForItselfAlone) {
    const GrpcOptions wrong{.certificates = sign("server", "node/3")};
    EXPECT_EQ(code_of(GrpcNode::open(town_.pool({2}), {.id = {2}}, wrong)), Errc::permission);
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    sign("server", "node/3");  // renewed amiss
    const Certificates client = sign("client", "client");
    EXPECT_TRUE(soon([&] {
        const auto met = client_with(client)->wait_for(at(2), milliseconds(500));
        return !met && log_test::contains(met.error().message, "does not belong to node 2");
    }));
}

// T42
TEST_P(Trust, AClientCannotPoseAsAnother) {
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    const GrpcOptions ann{.certificates = sign("ann", "client/ann")},
        bob{.certificates = sign("bob", "client/bob")};
    const auto hers = must(ipc::Trust::make(ann));
    const NodeLife life = hers.life_without_log();
    EXPECT_FALSE(Opening(at(2), bob).is_taken_for(life, hers.salt()));
    EXPECT_FALSE(Opening(at(2), ann).is_taken_for(life, hers.salt() + 1));
    EXPECT_TRUE(Opening(at(2), ann).is_taken_for(life, hers.salt()));
    EXPECT_EQ(server.refused("identity"), 2u);
}

// A known node that makes a call in another one's name.
TEST_P(Trust, ACallIsItsCallersOwn) {
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    Branch other(town_, {3}, {{2}}, {.certificates = sign("other", "node/3")});
    expect_peers(*other.node, {{2}});
    Transaction change = other.node->node().begin();
    {
        const Attachment attached(change.tid());
        ASSERT_TRUE(add(*other.node, at(2), 5).ok());
    }
    const auto thief = client_with(sign("client", "client"));
    ASSERT_TRUE(is_there(*thief, at(2), 5000));
    const auto stub = test::Bank::NewStub(thief->channel(at(2)));
    grpc::ClientContext context;
    context.AddMetadata("cinnabar-call-bin", std::exchange(server.last_tag, {}));
    test::Done done;
    const grpc::Status status = stub->Add(&context, {}, &done);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::PERMISSION_DENIED);
    EXPECT_EQ(server.last_tag, "") << "its handler has run";
    EXPECT_TRUE(log_test::contains(status.error_message(), "does not belong to node 3"))
        << status.error_message();
    must(change.commit());
}

// Files that change are read again, while the nodes run.
TEST_P(Trust, CertificatesAreRenewed) {
    make_authority("next");
    const Certificates old = sign("server", "node/2");
    Branch server(town_, {2}, {}, {.certificates = old});
    Certificates next = sign("client", "client", "next");
    next.authority = file_at("next.pem");
    const auto from = client_with(next);
    EXPECT_FALSE(is_there(*from, at(2)));
    sign("renewed", "node/2", "next");
    for (const char* kind : {".pem", ".key"})
        std::filesystem::rename(file_at("renewed") + kind, file_at("server") + kind);
    std::filesystem::copy_file(file_at("next.pem"), old.authority,
                               std::filesystem::copy_options::overwrite_existing);
    EXPECT_TRUE(is_there(*from, at(2), 20'000));
}

TEST_P(Trust, WhatCannotBeIsSaid) {
    const auto said = [](const GrpcOptions& options) {
        const auto node = GrpcNode::open_without_log({}, options);
        return node ? "" : node.error().message;
    };
    EXPECT_TRUE(log_test::contains(said({}), "either certificates or plain text"));
    EXPECT_TRUE(log_test::contains(said({.peers = {"db.example:7000"}, .plain_text = true}),
                                   "'db.example:7000'"));
    EXPECT_TRUE(log_test::contains(
        said({.certificates = Certificates{"no authority.pem", "a.pem", "a.key"}}),
        "cannot read 'no authority.pem'"));
    for (const char* address : {"127.invalid:1", "ipv4:127.0.0.1:1,[::2]:1"})
        EXPECT_NE(said({.peers = {address}, .plain_text = true}), "");
    const Certificates old = sign("old", "client", "authority", -1), right = sign("new", "client");
    for (const auto& [files, why] :
         {std::pair(old, "has expired"),
          {{right.authority, right.certificate, old.key}, "does not match the private key"},
          {sign("other", "node/3"), "has the URI cinnabar://node/3 instead of cinnabar://client"},
          {sign("near", "clients"), "instead of cinnabar://client"},
          {{right.key, right.certificate, right.key}, "does not contain"}})
        EXPECT_TRUE(log_test::contains(said({.certificates = files}), why)) << why;
    EXPECT_NE(said({.certificates = right, .plain_text = true}), "");
    const auto node = must(GrpcNode::open_without_log({}, {.plain_text = true}));
    grpc::ServerBuilder builder;
    EXPECT_EQ(node_test::code_of(node->serve(builder, "0.0.0.0:0")), Errc::invalid_argument);
}

// The threads of gRPC may still be at work when main() has returned. This handler stands for them.
TEST(Exit, OpenSslWorksToTheLast) {
    const auto program = [] {
        std::atexit(
            [] { std::_Exit(OPENSSL_init_crypto(OPENSSL_INIT_ADD_ALL_DIGESTS, nullptr) != 1); });
        must(GrpcNode::open_without_log({}, {.plain_text = true}));
        std::exit(2);
    };
    GTEST_FLAG_SET(death_test_style, "threadsafe");  // a process that has not used it yet
    EXPECT_EXIT(program(), testing::ExitedWithCode(0), "");
}

}  // namespace
}  // namespace cinnabar::ipc_test
