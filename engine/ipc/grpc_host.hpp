// Gives the gRPC link the parts of its node.
#pragma once

#include "ipc/grpc_module.hpp"
#include "ipc/session/call_tags.hpp"
#include "ipc/session/order_server.hpp"

namespace cinnabar::ipc {

// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class NodeForGrpc final : public GrpcHost {
  public:
    // `orders` is set before the link serves.
    NodeForGrpc(Peers& peers, const CallTags& tags, const Trust& trust,
                const std::unique_ptr<OrderServer>& orders)
        : peers_(peers), tags_(tags), trust_(trust), orders_(orders) {}

  private:
    Session::Hearer& hearer() override { return peers_; }
    void on_serving() override { peers_.serves(); }
    Result<std::optional<Outgoing>> begin_call(const std::string& address) override;
    void end_call(const TaggedCall& call, std::optional<std::string_view> reply,
                  bool has_failed) override {
        tags_.end(call, reply, has_failed);
    }
    Result<TaggedCall> read_tag(std::string_view tag, const Identity& other) override;
    Result<std::shared_ptr<HandlerTurns::Handler>> admit(const TaggedCall& call,
                                                         std::string_view method,
                                                         bool takes_turns) override;
    Result<std::shared_ptr<Work>> enter_standing(const TaggedCall& call) override;
    bool check_writes(const Tid& tid, const HandlerTurns::Handler* handler,
                      bool has_failed) override {
        return tags_.manager().remote().check_writes(tid, handler, has_failed);
    }
    void leave(const commit::CallTag& call, const std::string& method,
               node::Services called) override;
    std::optional<std::string> encode_reply(const Tid& tid, const commit::ReplyTag& reply,
                                            bool has_written) override {
        ProtoWriter tag;
        return tags_.encode_reply(tid, reply, has_written, tag)
                   ? std::optional<std::string>(tag.view())
                   : std::nullopt;
    }
    Result<std::string> obey(const std::string& caller, const Identity& other,
                             const v1::Order& order) override;

    Peers& peers_;
    const CallTags& tags_;
    const Trust& trust_;
    const std::unique_ptr<OrderServer>& orders_;
};

}  // namespace cinnabar::ipc
