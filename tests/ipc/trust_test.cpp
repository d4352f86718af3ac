// Who may speak for whom: certificates that an authority of the test signs.
#include <openssl/crypto.h>

#include <filesystem>
#include <sstream>
#include <string>

#include "branches.hpp"
#include "certified.hpp"
#include "opening.hpp"

namespace cinnabar::ipc_test {
namespace {

class Trust : public Certified<IpcTest> {
  protected:
    std::unique_ptr<GrpcNode> client_with(const Certificates& certificates) const {
        return must(
            GrpcNode::open_without_log({}, {.peers = {at(2)}, .certificates = certificates}));
    }
    static std::string content_of(const std::string& path) {
        return (std::ostringstream() << std::ifstream(path).rdbuf()).str();
    }
    // Writes NAME.crl, which lists NAME.pem.
    void revoke(const std::string& name) const {
        std::ofstream(folder_ / "index").flush();
        std::ofstream(folder_ / "ca.cnf") << "[ca]\ndefault_ca=own\n[own]\ndatabase=index\n";
        const std::string ca =
            "ca -config ca.cnf -md sha256 -cert authority.pem -keyfile authority.key ";
        run(ca + "-revoke " + name + ".pem");
        run(ca + "-gencrl -crldays 1 -out " + name + ".crl");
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

// No node takes such a certificate, but one may expire while it runs.
TEST_P(Trust, AnExpiredCertificateOpensNoConnection) {
    const Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    const auto connects = [&](const Certificates& files, int ms) {
        grpc::ChannelArguments arguments;
        arguments.SetSslTargetNameOverride("localhost");
        const auto credentials = grpc::SslCredentials(
            {content_of(files.authority), content_of(files.key), content_of(files.certificate)});
        return grpc::CreateCustomChannel(at(2), credentials, arguments)
            ->WaitForConnected(std::chrono::system_clock::now() + milliseconds(ms));
    };
    EXPECT_TRUE(connects(sign("client", "client"), 20'000));
    EXPECT_FALSE(connects(sign("old", "client", "authority", 0), 700));
}

TEST_P(Trust, ANodeSpeaksForItselfAlone) {
    const GrpcOptions wrong{.certificates = sign("server", "node/3")};
    EXPECT_EQ(code_of(GrpcNode::open(town_.pool({2}), {.id = {2}}, wrong)), Errc::permission);
    Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    sign("server", "node/3");  // renewed amiss
    EXPECT_TRUE(server.has_noticed("has other URIs than before"));
    EXPECT_TRUE(is_there(*client_with(sign("client", "client")), at(2), 20'000));
}

TEST_P(Trust, AFileThatIsRewrittenInPlaceDoesNoHarm) {
    const Certificates files = sign("server", "node/2"), client = sign("client", "client");
    Branch server(town_, {2}, {}, {.certificates = files});
    const std::string authority = content_of(files.authority);
    const Certificates own_copy{file_at("copy.pem"), client.certificate, client.key};
    std::ofstream(own_copy.authority) << authority;
    for (const auto& [file, wrong] : {std::pair(files.key, std::string()),
                                      {files.certificate, ""},
                                      {files.authority, authority + authority.substr(0, 200)}}) {
        const std::string right = content_of(file);
        std::ofstream(file) << wrong;
        EXPECT_TRUE(server.has_noticed("'" + file + "' does not contain"));
        EXPECT_EQ(code_of(GrpcNode::open_without_log({}, {.certificates = files})),
                  Errc::invalid_argument);
        EXPECT_TRUE(is_there(*client_with(own_copy), at(2), 20'000));
        std::ofstream(file) << right;
    }
    EXPECT_TRUE(server.has_noticed("valid again"));
}

TEST_P(Trust, ARenewalThatPeersOrTlsWouldRefuseIsNotUsed) {
    make_authority("other");
    const Certificates files = sign("server", "node/2");
    Branch server(town_, {2}, {}, {.certificates = files});
    sign("server", "node/2", "other");
    EXPECT_TRUE(server.has_noticed("does not verify against the CA"));
    run("req -x509 -newkey rsa:512 -nodes -subj /CN=weak -keyout server.key -out server.pem -CA "
        "authority.pem -CAkey authority.key -addext subjectAltName=URI:cinnabar://node/2");
    EXPECT_TRUE(server.has_noticed("OpenSSL refuses the certificate"));
    EXPECT_TRUE(is_there(*client_with(sign("client", "client")), at(2), 20'000));
}

TEST_P(Trust, ARenewalForOneEndOfASessionIsNotUsed) {
    for (const std::string usage : {"serverAuth", "clientAuth"}) {
        Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
        run("req -x509 -key server.key -subj /CN=half -out server.pem -CA authority.pem -CAkey "
            "authority.key -addext subjectAltName=URI:cinnabar://node/2 -addext extendedKeyUsage=" +
            usage);
        EXPECT_TRUE(server.has_noticed("cannot serve both ends"));
        EXPECT_TRUE(is_there(*client_with(sign("client", "client")), at(2), 20'000));
    }
}

TEST_P(Trust, TheCountersFollowTheExpiryOfTheCertificate) {
    const auto node = client_with(sign("client", "client", "authority", 10));
    const auto days_left = [&] {
        const auto expiry = node->node().counters().certificate_expiry.value();
        return std::chrono::round<std::chrono::days>(expiry - std::chrono::system_clock::now())
            .count();
    };
    EXPECT_EQ(days_left(), 10);
    sign("client", "client", "authority", 30);
    EXPECT_TRUE(soon([&] { return days_left() == 30; }));
}

TEST_P(Trust, OnlyTheExpectedIdentityMayAnswer) {
    const Branch server(town_, {2}, {}, {.certificates = sign("server", "node/2")});
    const Certificates client = sign("client", "client");
    const auto expecting = [&](const std::string& name) {
        return GrpcNode::open_without_log(
            {}, {.peers = {at(2)}, .certificates = client, .peer_identities = {{at(2), name}}});
    };
    EXPECT_TRUE(is_there(*must(expecting("node/2")), at(2), 20'000));
    EXPECT_FALSE(is_there(*must(expecting("node/20")), at(2)));
    EXPECT_EQ(code_of(expecting("2")), Errc::invalid_argument);
}

TEST_P(Trust, OnlyTheExpectedHostMayAnswer) {
    const Branch server(
        town_, {2}, {},
        {.certificates = sign("server", "node/2", "authority", 2, "DNS:other.invalid")});
    const auto from = client_with(sign("client", "client"));
    EXPECT_TRUE(soon([&] {
        const Result<void> found = from->wait_for(at(2), {});
        return !found && log_test::contains(found.error().message, "does not name the host");
    }));
    // A gRPC call without a transaction needs no session.
    EXPECT_EQ(add(*from, at(2), 5).error_code(), grpc::StatusCode::UNAVAILABLE);
}

TEST_P(Trust, ARevokedCertificateIsRefusedAtBothEnds) {
    const Certificates stolen = sign("stolen", "client"), files = sign("server", "node/2");
    revoke("stolen");
    const Branch server(town_, {2}, {},
                        {.certificates = files, .revocation_list = file_at("stolen.crl")});
    const Certificates client = sign("client", "client");
    EXPECT_TRUE(is_there(*client_with(client), at(2), 20'000));
    EXPECT_FALSE(is_there(*client_with(stolen), at(2)));
    revoke("server");
    const GrpcOptions wary{
        .peers = {at(2)}, .certificates = client, .revocation_list = file_at("server.crl")};
    EXPECT_FALSE(is_there(*must(GrpcNode::open_without_log({}, wary)), at(2)));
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
        "/no authority.pem', the CA certificate"));
    for (const char* address : {"127.invalid:1", "ipv4:127.0.0.1:1,[::2]:1"})
        EXPECT_NE(said({.peers = {address}, .plain_text = true}), "");
    const Certificates old = sign("old", "client", "authority", 0), right = sign("new", "client");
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
