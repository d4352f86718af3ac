#include "ipc/grpc_host.hpp"

#include <utility>

namespace cinnabar::ipc {

Result<std::optional<GrpcHost::Outgoing>> NodeForGrpc::begin_call(const std::string& address) {
    const Tid tid = current_tid();
    if (!tid) return std::nullopt;
    const auto peer = peers_.find(address);
    if (!peer)
        return fail(Errc::unavailable,
                    "no node answers at " + address + peers_.last_failure(address));
    // An interceptor cannot tell whether the caller will block.
    return tags_.begin(tid, *peer, tags_.this_thread()).map([](const TaggedCall& call) {
        ProtoWriter tag;
        encode(call, tag);
        return std::optional(Outgoing{call, std::string(tag.view())});
    });
}

Result<TaggedCall> NodeForGrpc::read_tag(std::string_view tag, const Identity& other) {
    auto call = tags_.read(tag);
    if (!call || trust_.may_be(other, call->call.tag.caller.node)) return call;
    return tags_.manager().admission().refuse(node::Refused::identity, Errc::permission,
                                              "the certificate does not belong to node " +
                                                  text_of(call->call.tag.caller.node) +
                                                  ", the caller");
}

Result<std::shared_ptr<HandlerTurns::Handler>> NodeForGrpc::admit(const TaggedCall& call,
                                                                  std::string_view method,
                                                                  bool takes_turns) {
    return tags_.admit(call, method).map([&] {
        HandlerTurns::Handler::Call handler = CallTags::handler_of(call, method);
        handler.takes_turns = takes_turns;
        return std::make_shared<HandlerTurns::Handler>(tags_.turns(), std::move(handler));
    });
}

Result<std::shared_ptr<Work>> NodeForGrpc::enter_standing(const TaggedCall& call) {
    return tags_.enter_standing(call.call.tag.caller, call.session).map([](Work work) {
        return std::make_shared<Work>(std::move(work));
    });
}

void NodeForGrpc::leave(const commit::CallTag& call, const std::string& method,
                        node::Services called) {
    tags_.manager().remote().leave(
        call, method.empty() ? EarlyVote::off : tags_.early_vote(call, method), called);
}

Result<std::string> NodeForGrpc::obey(const std::string& caller, const Identity& other,
                                      const v1::Order& order) {
    node::Admission& admission = tags_.manager().admission();
    if (const auto local = trust_.check_caller(caller); !local)
        return admission.refuse(node::Refused::identity, Errc::permission, local.error().message);
    return orders_->obey({other}, order);
}

}  // namespace cinnabar::ipc
