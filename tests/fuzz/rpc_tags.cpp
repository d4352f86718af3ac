// Fuzzes what a node parses from the network: the tags on calls and replies, protocol messages,
// addresses and routes. Whatever decodes must survive being encoded and decoded again.
#include <string_view>

#include "commit/describe.hpp"
#include "ipc/relay/route.hpp"
#include "ipc/session/wire.hpp"
#include "support.hpp"

namespace cinnabar::fuzz {
namespace {

void check_tags(std::string_view bytes) {
    if (const auto call = ipc::decode_call(bytes)) {
        const std::string encoded = ipc::encode(*call);
        CNB_CHECK(ipc::encode(ipc::decode_call(encoded).value()) == encoded);
    }
    if (const auto reply = ipc::decode_reply(bytes)) {
        const auto again = ipc::decode_reply(ipc::encode(reply->tag, reply->addresses)).value();
        CNB_CHECK(commit::describe(again.tag) == commit::describe(reply->tag));
        CNB_CHECK(again.addresses == reply->addresses);
    }
}

void check_packet(std::string_view bytes) {
    v1::Packet packet;
    if (!packet.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) return;
    (void)ipc::decode(packet.hello().life());
    (void)ipc::decode(packet.addresses());
    for (const v1::Message& stated : packet.messages())
        if (const auto message = ipc::decode(stated)) {
            v1::Message encoded;
            ipc::encode(*message, encoded);
            CNB_CHECK(commit::describe(ipc::decode(encoded).value()) == commit::describe(*message));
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
