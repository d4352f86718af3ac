// A node of the benchmark: it serves stage.proto, and calls others that do. What fails is thrown as
// an Error, which ends the run.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar/grpc.hpp"
#include "harness/errors.hpp"
#include "nodes/rig.hpp"
#include "nodes/stage.grpc.pb.h"

namespace cinnabar::bench {

void value_of(const grpc::Status& status);

using Stub = stage::Stage::Stub;
using Method = grpc::Status (Stub::*)(grpc::ClientContext*, const stage::Depth&, stage::Depth*);

// The words with which a child calls actor_main().
std::vector<std::string> words_for_actor(const char* role, const Member& member);

// On a direct link it has a handler for each method but Echo.
class Actor final : public stage::Stage::Service {
  public:
    explicit Actor(Member member);
    ~Actor() override;

    std::string serve();  // says where
    void wait_for_peers() const { member_.wait_for_peers(node_->rpc()); }
    Node& node() { return node_->node(); }
    Stub& peer(size_t number) { return *stubs_.at(number); }
    grpc::Status call(size_t peer, Method method, uint32_t below = 0);
    // Makes an empty call to each of the first peers, and waits for all.
    void call_at_once(uint32_t peers);
    stage::Counted count();
    stage::Counted count_at(size_t peer);
    void write_here(const Tid& tid);

  private:
    class Records;
    class Reads;
    using Context = grpc::ServerContext;
    grpc::Status Empty(Context*, const stage::Depth*, stage::Depth*) override { return {}; }
    grpc::Status Echo(Context* context, const stage::Depth*, stage::Depth*) override {
        context->AddTrailingMetadata("standing-reply-bin", "ok");
        return {};
    }
    grpc::Status Write(Context* context, const stage::Depth* depth, stage::Depth*) override {
        return write(*context, &Stub::Write, depth->below());
    }
    grpc::Status WriteAndVote(Context* context, const stage::Depth* depth, stage::Depth*) override {
        return write(*context, &Stub::WriteAndVote, depth->below());
    }
    grpc::Status Read(Context* context, const stage::Depth*, stage::Depth*) override {
        return read(*context);
    }
    grpc::Status ReadAndVote(Context* context, const stage::Depth*, stage::Depth*) override {
        return read(*context);
    }
    grpc::Status Hold(Context* context, const stage::Depth*, stage::Depth*) override;
    grpc::Status Count(Context*, const stage::Depth*, stage::Counted* counted) override;
    grpc::Status write(const Context& context, Method method, uint32_t below);
    grpc::Status read(const Context& context);
    Result<void> hold(const Tid& tid);

    void add_handlers();

    const Member member_;
    const std::unique_ptr<Records> records_;
    const std::unique_ptr<Reads> reads_;
    std::unique_ptr<GrpcNode> node_;
    std::vector<std::unique_ptr<Stub>> stubs_;
    std::optional<grpc::CompletionQueue> queue_;
};

}  // namespace cinnabar::bench
