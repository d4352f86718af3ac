#include "ipc/session/packet_stream.hpp"

#include <cstring>
#include <utility>

namespace cinnabar::ipc {

namespace {

using PacketLength = uint32_t;
// gRPC has the same limit for its streams.
constexpr PacketLength kPacketBytesMax = 4 << 20;

}  // namespace

Result<void> PacketStream::put(const v1::Packet& packet, std::string& out) {
    const auto length = static_cast<PacketLength>(packet.ByteSizeLong());
    std::string& plain = options_.seals ? unsent_ : out;
    plain.append(reinterpret_cast<const char*>(&length), sizeof length);
    plain.resize(plain.size() + length);
    packet.SerializeWithCachedSizesToArray(
        reinterpret_cast<uint8_t*>(plain.data() + plain.size() - length));
    return options_.seals ? pass_through_tls({}, out) : Result<void>();
}

Result<PacketStream::Packets> PacketStream::take(std::string_view received, std::string& out) {
    if (!options_.seals)
        unread_ += received;
    else if (auto done = pass_through_tls(received, out); !done)
        return fail(std::move(done.error()));
    return take_whole_packets();
}

Result<void> PacketStream::pass_through_tls(std::string_view received, std::string& out) {
    if (!seal_) {
        auto made = options_.seals->make(options_.side);
        if (!made) return fail(std::move(made.error()));
        seal_ = std::move(*made);
    }
    const auto turn = [&](std::string_view sent, std::string_view arrived) {
        auto done = seal_->turn(sent, arrived);
        out += done ? done->to_carry : seal_->take_output();
        return done.map([this](const Seal::Turn& result) { unread_ += result.heard; });
    };
    if (!is_verified_) {
        if (auto done = turn({}, std::exchange(received, {})); !done) return done;
        if (!seal_->is_established()) return {};
        if (options_.verify)
            if (auto accepted = options_.verify(other()); !accepted) return accepted;
        is_verified_ = true;
    }
    Result<void> done = turn(unsent_, received);
    unsent_.clear();
    return done;
}

Result<PacketStream::Packets> PacketStream::take_whole_packets() {
    packets_.clear();
    arena_.reset();
    std::string_view rest = unread_;
    for (PacketLength length = 0; rest.size() >= sizeof length;) {
        std::memcpy(&length, rest.data(), sizeof length);
        const bool is_trusted = has_begun() || options_.side == Side::opens;
        if (length > (is_trusted ? kPacketBytesMax : options_.first_bytes_max))
            return fail(Errc::invalid_argument, "a packet is too long");
        if (rest.size() < sizeof length + length) break;
        const char* const body = rest.data() + sizeof length;
        rest.remove_prefix(sizeof length + length);
        packets_.push_back(&v1::Packet::default_instance());
        if (length == 0) continue;
        auto& packet = arena_.make<v1::Packet>();
        if (!packet.ParseFromArray(body, static_cast<int>(length)))
            return fail(Errc::invalid_argument, "a packet is malformed");
        packets_.back() = &packet;
        ++packets_taken_;
    }
    unread_.erase(0, unread_.size() - rest.size());
    return Packets(packets_);
}

}  // namespace cinnabar::ipc
