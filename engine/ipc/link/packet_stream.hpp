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

#include "ipc/session/session.hpp"
#include "ipc/tls/seal.hpp"

namespace cinnabar::ipc {

class PacketStream {
  public:
    struct Options {
        Side side = Side::opens;
        std::shared_ptr<Seals> seals = {};  // It is null for plain text.
        // The limit for the first two packets of the side that opens, which may be any program.
        uint32_t first_bytes_max = 0;
        // It may refuse the other end's certificate, before a packet has passed in either
        // direction. One that is revoked or has no URI is refused without it.
        std::function<Result<void>(X509&)> verify = {};
    };

    explicit PacketStream(Options options) : options_(std::move(options)) {}

    // These add bytes for the other end to `out`, also if they fail. With TLS, packets that were
    // put leave together at the next flush() or take(). Errors: permission (TLS has failed);
    // invalid_argument (a packet is too long).
    void put(std::string_view head, std::string_view tail, std::string& out);
    Result<void> flush(std::string& out);
    size_t unflushed_bytes() const { return unsent_.size(); }
    // The packets are valid until the next call, as long as `received` is. It omits empty ones.
    Result<Packets> take(std::string_view received, std::string& out);

    // True if the last take() has completed a packet, which may have been empty.
    bool has_ended_a_packet() const { return has_ended_a_packet_; }
    // False while the side that opens has sent nothing but empty packets.
    bool is_in_use() const { return options_.side == Side::opens || packets_taken_ >= 1; }
    // True once Hello and Ready can have arrived.
    bool has_begun() const { return packets_taken_ >= 2; }
    Identity other() const { return seal_ ? seal_->other() : Identity{}; }

  private:
    Result<void> pass_through_tls(std::string_view received, std::string& out);
    Result<void> check_other_end(const Seal& seal) const;
    Result<Packets> take_whole_packets(std::string_view& rest);

    const Options options_;
    std::optional<Seal> seal_;
    bool is_verified_ = false, has_ended_a_packet_ = false;
    std::string unsent_;      // Packets that TLS has not taken yet.
    std::string unread_;      // The plain bytes of the last take(), if they were not in one piece.
    size_t taken_bytes_ = 0;  // So many of them were whole packets.
    uint64_t packets_taken_ = 0;  // Empty ones do not count.
    std::vector<std::string_view> packets_;
};

}  // namespace cinnabar::ipc
