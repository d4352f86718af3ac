// Fuzzes what a node parses from the network: the tags on calls and replies, protocol messages,
// addresses and routes. Whatever decodes must survive being encoded and decoded again.
#include <string_view>

#include "commit/describe.hpp"
#include "ipc/core/call_part.hpp"
#include "ipc/core/route.hpp"
#include "ipc/core/wire.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

void check_tags(std::string_view bytes) {
    ipc::ProtoWriter once, twice;
    if (const auto call = ipc::decode_call(bytes)) {
        ipc::encode(*call, once);
        ipc::encode(ipc::decode_call(once.view()).value(), twice);
        CNB_CHECK(once.view() == twice.view());
    }
    if (const auto reply = ipc::decode_reply(bytes)) {
        once.clear();
        ipc::encode(reply->tag, reply->addresses, reply->keeps_turns, reply->wrote_nothing,
                    reply->position, once);
        const auto again = ipc::decode_reply(once.view()).value();
        CNB_CHECK(commit::describe(again.tag) == commit::describe(reply->tag));
        CNB_CHECK(again.addresses == reply->addresses);
    }
}

void check_packet(std::string_view bytes) {
    if (const auto packet = ipc::parse_packet(bytes)) (void)ipc::decode(packet->hello().life());
    bool is_right = true;
    (void)ipc::decode_addresses({bytes, is_right});
    for (ipc::ProtoReader in(bytes, is_right); in.next() != 0;) {
        (void)ipc::decode_turns(in.bytes());
        uint64_t proof = 0;
        if (const auto message = ipc::decode_message(in.bytes(), proof)) {
            ipc::ProtoWriter encoded;
            ipc::encode(*message, proof, encoded);
            CNB_CHECK(commit::describe(ipc::decode_message(encoded.view(), proof).value()) ==
                      commit::describe(*message));
        }
        (void)ipc::decode_part(ipc::CallPart::Kind::request, in.nested());
    }
}

}  // namespace
}  // namespace cinnabar::fuzz

// NOLINTNEXTLINE(readability-identifier-naming): libFuzzer prescribes the name.
extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
    namespace ipc = cinnabar::ipc;
    const std::string_view bytes(reinterpret_cast<const char*>(data), size);
    cinnabar::fuzz::check_tags(bytes);
    cinnabar::fuzz::check_packet(bytes);
    if (const ipc::Route route = ipc::route_at(bytes); !route.empty())
        CNB_CHECK(ipc::route_at(ipc::address_of(route)) == route);
    return 0;
}
