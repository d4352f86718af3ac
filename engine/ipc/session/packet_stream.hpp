// Turns packets into a stream of bytes and back. Each packet follows its length, which is 4 bytes,
// little-endian. With certificates the stream is within TLS. It does no IO, and is for one thread
// at a time. After an error, nothing passes.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ipc/peer.pb.h"
#include "ipc/session/message_arena.hpp"
#include "ipc/tls/seal.hpp"

namespace cinnabar::ipc {

class PacketStream {
  public:
    struct Options {
        Side side = Side::opens;
        std::shared_ptr<Seals> seals = {};  // It is null for plain text.
        // The limit for the first two packets of the side that opens, which may be any program.
        uint32_t first_bytes_max = 0;
        // It may refuse the other end, before a packet has passed in either direction.
        std::function<Result<void>(const Identity&)> verify = {};
    };

    // They are valid until the next take(). An empty packet is v1::Packet::default_instance().
    using Packets = std::span<const v1::Packet* const>;

    explicit PacketStream(Options options) : options_(std::move(options)) {}

    // Both add bytes for the other end to `out`, also if they fail.
    // Errors: permission (TLS has failed); invalid_argument (a packet is too long or malformed).
    Result<void> put(const v1::Packet& packet, std::string& out);
    Result<Packets> take(std::string_view received, std::string& out);

    // False while the side that opens has sent nothing but empty packets.
    bool is_in_use() const { return options_.side == Side::opens || packets_taken_ >= 1; }
    // True once Hello and Ready can have arrived.
    bool has_begun() const { return packets_taken_ >= 2; }
    Identity other() const { return seal_ ? seal_->other() : Identity{}; }

  private:
    Result<void> pass_through_tls(std::string_view received, std::string& out);
    Result<Packets> take_whole_packets();

    const Options options_;
    std::optional<Seal> seal_;
    bool is_verified_ = false;
    std::string unsent_;          // Packets that TLS has not taken yet.
    std::string unread_;          // Plain bytes that are no whole packet yet.
    uint64_t packets_taken_ = 0;  // Empty ones do not count.
    MessageArena arena_;
    std::vector<const v1::Packet*> packets_;
};

}  // namespace cinnabar::ipc
