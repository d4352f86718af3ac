// The wire form of what nodes say to each other: peer.proto, to and from the plain structs of
// commit/protocol.hpp. What a peer sends is looked at here, once: what comes out of decode() is as
// if this node's own protocol had said it.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>

#include "commit/protocol.hpp"
#include "ipc/core/proto_bytes.hpp"
#include "ipc/peer.pb.h"
#include "locks/handler_turns.hpp"
#include "locks/lock_probe.hpp"
#include "node/transport_types.hpp"

namespace cinnabar::ipc {

// A call on its way to another node, in the session in which it was made.
struct TaggedCall {
    node::Call call;
    uint64_t session = 0;
    Lineage lineage = {};
    Lsn position = {};  // The caller's RunHistory::position().
};

// A reply's tag that would be longer is left out. The node is then asked for its vote, as if the
// reply had been lost.
inline constexpr size_t kTagBytesMax = size_t{32} << 10;

// It is unique among the calls that a node has admitted.
using CallName = std::tuple<Tid, NodeLife, uint32_t>;
inline CallName name_of(const commit::CallTag& tag) {
    return {tag.tid, tag.caller, tag.number};
}

struct Whereabouts {
    std::string address;
    std::vector<NodeId> via = {};  // the nodes between who says so and that one
    friend bool operator==(const Whereabouts&, const Whereabouts&) = default;
};
using Addresses = std::map<NodeId, Whereabouts>;
// They are field 4 of a packet, and of a reply's tag. Those that cannot be are left out.
void encode(const Addresses& addresses, ProtoWriter& out);
Addresses decode_addresses(ProtoReader&& in);

std::optional<v1::Packet> parse_packet(std::string_view bytes);

struct TaggedReply {
    commit::ReplyTag tag;
    Addresses addresses;
    bool keeps_turns = false;
    bool wrote_nothing = false;
    Lsn position = {};  // The callee's RunHistory::position().
};

// These concern one Message of peer.proto. Nothing: no node says so.
void encode(const commit::Message& message, uint64_t proof, ProtoWriter& out);
std::optional<commit::Message> decode_message(std::string_view bytes, uint64_t& proof);

void encode(const node::RestoreEvidence& evidence, v1::Evidence& out);
void encode(const node::RestoreFinding& finding, v1::Finding& out);
// These return nothing if the message is malformed.
std::optional<node::RestoreEvidence> decode(const v1::Evidence& stated);
std::optional<node::RestoreFinding> decode(const v1::Finding& stated);

void encode(const Tid& tid, const TurnMessage& message, ProtoWriter& out);
std::optional<std::pair<Tid, TurnMessage>> decode_turns(std::string_view bytes);

// It writes a whole packet, and the decoder reads that packet's field.
void encode(const LockProbe& probe, ProtoWriter& packet);
std::optional<LockProbe> decode_lock_probe(std::string_view bytes);

v1::Life encode(const NodeLife& life);
std::optional<NodeLife> decode(const v1::Life& life);

// As metadata of a call and of its reply.
void encode(const TaggedCall& tagged, ProtoWriter& out);
std::optional<TaggedCall> decode_call(std::string_view bytes);
void encode(const commit::ReplyTag& reply, const Addresses& addresses, bool keeps_turns,
            bool wrote_nothing, Lsn position, ProtoWriter& out);
std::optional<TaggedReply> decode_reply(std::string_view bytes);

}  // namespace cinnabar::ipc
