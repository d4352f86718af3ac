// Nodes of one process that call each other. Each has accounts, a service that changes them, and a
// socket in one folder, by which the others know it. They use gRPC, unless the variable
// CINNABAR_TEST_LINK is `direct` or `ucx`: then they use that link, and calls by name.
#pragma once

#include <algorithm>
#include <chrono>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "bank.grpc.pb.h"
#include "basics.hpp"
#include "cinnabar/grpc.hpp"

namespace cinnabar::ipc_test {

// The account in which an owner counts its transactions; money is in account 1.
inline constexpr uint32_t kTransfers = 2;

inline bool is_link(std::string_view name) {
    const char* const link = std::getenv("CINNABAR_TEST_LINK");
    return link != nullptr && link == name;
}
inline bool is_direct() {
    return is_link("direct") || is_link("ucx");
}

// Adds to an account there, and lets that node call the next one, and so on. The call belongs to
// the transaction to which the thread is attached.
inline grpc::Status add(const std::shared_ptr<grpc::Channel>& channel, int32_t by,
                        const std::vector<uint64_t>& then_at = {},
                        milliseconds time = milliseconds(20'000)) {
    const auto stub = test::Bank::NewStub(channel);
    grpc::ClientContext context;
    context.set_deadline(std::chrono::system_clock::now() + time);
    test::Change change;
    change.set_by(by);
    change.mutable_then_at()->Add(then_at.begin(), then_at.end());
    test::Done done;
    return stub->Add(&context, change, &done);
}

inline grpc::Status add(const GrpcNode& from, const std::string& to, int32_t by,
                        const std::vector<uint64_t>& then_at = {},
                        milliseconds time = milliseconds(20'000)) {
    if (!is_direct()) return add(from.channel(to), by, then_at, time);
    test::Change change;
    change.set_by(by);
    change.mutable_then_at()->Add(then_at.begin(), then_at.end());
    const auto done =
        const_cast<GrpcNode&>(from).rpc().call(to, "add", change.SerializeAsString(), time);
    return done ? grpc::Status::OK : status_of(done.error());
}

inline Result<int> serve(GrpcNode& node, grpc::ServerBuilder& builder, const std::string& address) {
    return is_direct() ? node.rpc().serve(address) : node.serve(builder, address);
}

// Where nodes have their sockets: number 3 at "unix:/folder/3".
class Town {
  public:
    Town() = default;
    // With a subnet such as "10.0.0.", number 3 is at "10.0.0.3:7000" instead.
    explicit Town(std::filesystem::path folder, std::string subnet = {})
        : folder_(std::move(folder)), subnet_(std::move(subnet)) {}
    std::string address(NodeId node) const {
        const bool is_file = subnet_.empty();
        const std::string scheme = is_link("ucx")      ? "ucx://"
                                   : is_link("direct") ? (is_file ? "ipc://" : "tcp://")
                                                       : (is_file ? "unix:" : "");
        return scheme +
               (is_file ? (folder_ / text_of(node)).string() : subnet_ + text_of(node) + ":7000");
    }
    std::filesystem::path pool(NodeId node) const { return folder_ / (text_of(node) + ".pool"); }
    GrpcOptions peers(const std::vector<NodeId>& nodes) const {
        GrpcOptions options{.plain_text = true};
        for (const NodeId node : nodes) options.peers.push_back(address(node));
        return options;
    }

  private:
    std::filesystem::path folder_;
    std::string subnet_;
};

class Branch final : public test::Bank::Service {
  public:
    Branch(const Town& town, NodeId id, const std::vector<NodeId>& peers, GrpcOptions options = {},
           NodeOptions own = {}, std::filesystem::path held = {})
        : held_(std::move(held)) {
        town_ = town;
        options.peers = town.peers(peers).peers;
        options.plain_text = !options.certificates;
        own.id = id;
        own.services = {&accounts};
        own.log.emulate = Emulate::cache_line;
        own.on_notice = [this, also = own.on_notice](const std::string& what) {
            if (also) also(what);
            std::lock_guard lock(mutex_);
            notices_ += what + "\n";
        };
        owned_ = must(GrpcNode::open(town.pool(id), own, options));
        node = owned_.get();
        must(node->rpc().handle("add", [this](const RpcRequest& request) {
            test::Change change;
            change.ParseFromString(std::string(request.payload));
            return result_of_status(add_in(request.tid, change)).map([] { return std::string(); });
        }));
        grpc::ServerBuilder builder;
        builder.RegisterService(this);
        must(serve(*node, builder, town.address(id)));
    }
    ~Branch() override { owned_.reset(); }

    grpc::Status Add(grpc::ServerContext* context, const test::Change* change,
                     test::Done*) override {
        const auto tag = context->client_metadata().find("cinnabar-call-bin");
        if (tag != context->client_metadata().end()) {
            std::lock_guard lock(mutex_);
            last_tag.assign(tag->second.data(), tag->second.size());
        }
        const grpc::Status status = add_here(*context, *change);
        if (before_reply) before_reply(*context);
        return status;
    }
    // Answers each change when it is made.
    grpc::Status AddAll(grpc::ServerContext* context,
                        grpc::ServerReaderWriter<test::Done, test::Change>* stream) override {
        for (test::Change change; stream->Read(&change); stream->Write({}))
            if (const auto added = add_here(*context, change); !added.ok()) return added;
        return grpc::Status::OK;
    }
    // An owner hears of its commit before others do.
    int64_t balance_after(int64_t before) {
        soon([&] { return accounts.balance(1) != before; });
        return accounts.balance(1);
    }
    int64_t balance() { return accounts.balance(1); }
    uint64_t refused(const char* why) const { return node->node().counters().refused.at(why); }
    std::string notices() {
        std::lock_guard lock(mutex_);
        return notices_;
    }
    testing::AssertionResult has_noticed(const std::string& what) {
        const bool has = soon([&] { return log_test::contains(notices(), what); });
        return testing::AssertionResult(has) << "its notices:\n" << notices();
    }

    std::function<void(grpc::ServerContext&)> before_reply;
    std::string last_tag;      // that came with a call
    bool is_careless = false;  // it does not care whether it was refused
    Accounts accounts{"accounts"};
    GrpcNode* node = nullptr;  // also for handlers that run while it closes

  private:
    grpc::Status add_here(const grpc::ServerContext& context, const test::Change& change) {
        const auto tid = node->current(context);
        if (!tid) return is_careless ? grpc::Status::OK : status_of(tid.error());
        return add_in(*tid, change);
    }
    grpc::Status add_in(const Tid& tid, const test::Change& change) {
        if (!held_.empty())
            if (const auto file = Breadcrumbs(node->node(), tid).temporary_file(held_); !file)
                return status_of(file.error());
        const auto added = accounts.add(tid, 1, change.by());
        if (!added) return status_of(added.error());
        if (change.then_at().empty()) return grpc::Status::OK;
        const Attachment attached(tid);
        const auto& next = change.then_at();
        return add(*node, town_.address({next[0]}), change.by(), {next.begin() + 1, next.end()});
    }

    Town town_;
    const std::filesystem::path held_;  // where each call leaves a temporary file; or empty
    std::mutex mutex_;
    std::string notices_;
    std::unique_ptr<GrpcNode> owned_;
};

class IpcTest : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        town_ = Town(folder_);
        for (const uint64_t id : {1, 2, 3, 4})
            must(
                Log::create(town_.pool({id}), {.pool_bytes = 16 << 20, .segment_bytes = 64 << 10}));
    }
    std::string at(uint64_t node) const { return town_.address({node}); }
    void expect_peers(const GrpcNode& node, const std::vector<NodeId>& peers) const {
        for (const NodeId peer : peers)
            must(node.wait_for(town_.address(peer), milliseconds(5000)));
    }
    // A process without a pool.
    std::unique_ptr<GrpcNode> client(const std::vector<NodeId>& peers) const {
        auto client = must(GrpcNode::open_without_log({}, town_.peers(peers)));
        expect_peers(*client, peers);
        return client;
    }

    Town town_;
};

}  // namespace cinnabar::ipc_test
