#include "ipc/session/call_tags.hpp"

#include <utility>

namespace cinnabar::ipc {

tl::unexpected<Error> CallTags::session_has_ended(const NodeLife& caller) {
    return fail(Errc::ended, "the session with node " + text_of(caller.node) +
                                 " in which the call was made has ended");
}

Result<void> CallTags::check_process() const {
    if (!manager_->is_forked()) return {};
    return fail(Errc::forked, "the node belongs to the parent process: open a new one");
}

Result<TaggedCall> CallTags::begin(const Tid& tid, const Peer& callee,
                                   const std::optional<OccupiedThread>& waiting_thread,
                                   const Lineage* lineage) const {
    return manager_->remote()
        .make_call(tid, callee.life, callee.can_coordinate)
        .map([&](node::Call call) {
            // A conflict is likely then, and a probe would report it a millisecond late.
            call.has_conflicts |= manager_->deadlocks().has_waiters();
            if (waiting_thread) add_thread(call.occupied, *waiting_thread);
            const bool is_owned_here = call.is_owned_here;
            return TaggedCall{std::move(call), callee.session,
                              lineage != nullptr
                                  ? *lineage
                                  : turns_.lineage_of_call(tid, callee.life.node, is_owned_here),
                              manager_->run_history().position()};
        });
}

void CallTags::end(const TaggedCall& call, std::optional<std::string_view> reply,
                   bool has_failed) const {
    if (!peers_.during(call.call.tag.callee, call.session,
                       [&] { end_within_session(call, reply, has_failed); }))
        end_within_session(call, {}, has_failed);
}

void CallTags::end_within_session(const TaggedCall& call, std::optional<std::string_view> reply,
                                  bool has_failed) const {
    constexpr auto kElsewhere = node::Services::elsewhere;
    const commit::CallTag& tag = call.call.tag;
    std::optional<TaggedReply> read = reply ? decode_reply(*reply) : std::nullopt;
    if (!read && has_failed) manager_->remote().call_failed(tag);
    const bool is_of_handler = !call.call.is_owned_here || !call.lineage.ancestors.empty();
    if (is_of_handler && !(read && (read->wrote_nothing || read->tag.settled)))
        manager_->remote().note_remote_write(tag.tid);
    if (!read) return manager_->remote().call_returned(tag, {}, kElsewhere);
    manager_->known_pools().advance(tag.callee, read->position);
    peers_.hear_of(read->addresses, tag.callee.node);
    if (read->keeps_turns) turns_.add_keeper(tag.tid, call.lineage, tag.callee.node);
    manager_->remote().call_returned(tag, std::move(read->tag), kElsewhere);
}

Result<TaggedCall> CallTags::read(std::string_view tag) const {
    if (auto call = decode_call(tag)) return std::move(*call);
    return manager_->admission().refuse(node::Refused::malformed, Errc::invalid_argument,
                                        "the call's transaction tag is malformed");
}

Result<void> CallTags::admit(const TaggedCall& call, std::string_view method) const {
    const NodeLife& caller = call.call.tag.caller;
    Result<void> admitted;
    if (!peers_.during(caller, call.session,
                       [&] { admitted = admit_within_session(call, method); }))
        return session_has_ended(caller);
    return admitted;
}

Result<void> CallTags::admit_within_session(const TaggedCall& call, std::string_view method) const {
    manager_->known_pools().advance(call.call.tag.caller, call.position);
    return manager_->remote().admit(call.call, method);
}

// The two nodes and the number name a call within its transaction. No id is kUnknownHandler.
HandlerTurns::Handler::Call CallTags::handler_of(const TaggedCall& call, std::string_view name) {
    const commit::CallTag& tag = call.call.tag;
    uint64_t id = 0;
    for (const uint64_t word :
         {tag.caller.node.value, tag.callee.node.value, uint64_t{tag.number}}) {
        id = (id ^ word) * 0x9E3779B97F4A7C15;
        id ^= id >> 32;
    }
    return {tag.tid, id | 1, tag.caller.node, call.call.began_us, call.lineage, true, name};
}

void CallTags::send(NodeId to, const Tid& tid, const TurnMessage& message) const {
    ProtoWriter packet;
    packet.nested(v1::Packet::kTurnsFieldNumber, [&] { encode(tid, message, packet); });
    peers_.send_packet(to, packet.view());
}

bool CallTags::on_turns(NodeId from, std::string_view bytes) const {
    const auto read = decode_turns(bytes);
    if (!read) return false;
    if (const auto* returned = std::get_if<HandlerReturned>(&read->second))
        turns_.on_returned(from, read->first, *returned);
    else
        turns_.on_probe(from, read->first, std::get<DeadlockProbe>(read->second));
    return true;
}

Result<Work> CallTags::enter_standing(const NodeLife& caller, uint64_t session) const {
    std::optional<Result<Work>> work;
    peers_.during(caller, session,
                  [&] { work.emplace(manager_->remote().enter_standing(caller.node)); });
    if (!work) return session_has_ended(caller);
    return std::move(*work);
}

// A node does not prepare for a coordinator that it cannot ask, and that does not know its address.
EarlyVote CallTags::early_vote(const commit::CallTag& call, std::string_view method) const {
    const bool is_linked =
        call.coordinator == call.caller || peers_.find(call.coordinator.node).has_value();
    return is_linked ? early_votes_(method) : EarlyVote::off;
}

bool CallTags::encode_reply(const Tid& tid, const commit::ReplyTag& reply, bool has_written,
                            ProtoWriter& out) const {
    Addresses addresses;
    peers_.introduce(reply.reports, addresses);
    encode(reply, addresses, turns_.keeps_turns(tid), !has_written,
           manager_->run_history().position(), out);
    return out.size() <= kTagBytesMax;
}

}  // namespace cinnabar::ipc
