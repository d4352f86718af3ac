#include "ipc/link/packet_stream.hpp"

#include <cstring>
#include <utility>

namespace cinnabar::ipc {

namespace {

using PacketLength = uint32_t;
// gRPC has the same limit for its streams.
constexpr PacketLength kPacketBytesMax = 4 << 20;

}  // namespace

void PacketStream::put(std::string_view head, std::string_view tail, std::string& out) {
    const auto length = static_cast<PacketLength>(head.size() + tail.size());
    std::string& plain = options_.seals ? unsent_ : out;
    plain.reserve(plain.size() + sizeof length + length);  // No packet is added in part.
    plain.append(reinterpret_cast<const char*>(&length), sizeof length).append(head).append(tail);
}

Result<void> PacketStream::flush(std::string& out) {
    return unsent_.empty() ? Result<void>() : pass_through_tls({}, out);
}

Result<Packets> PacketStream::take(std::string_view received, std::string& out) {
    unread_.erase(0, std::exchange(taken_bytes_, 0));
    if (!options_.seals && unread_.empty()) {
        auto packets = take_whole_packets(received);
        unread_ = received;
        return packets;
    }
    if (!options_.seals)
        unread_ += received;
    else if (auto done = pass_through_tls(received, out); !done)
        return fail(std::move(done.error()));
    std::string_view rest = unread_;
    auto packets = take_whole_packets(rest);
    taken_bytes_ = unread_.size() - rest.size();
    return packets;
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
        if (auto accepted = check_other_end(*seal_); !accepted) return accepted;
        is_verified_ = true;
    }
    Result<void> done = turn(unsent_, received);
    unsent_.clear();
    return done;
}

Result<void> PacketStream::check_other_end(const Seal& seal) const {
    if (auto valid = seal.check_not_revoked(); !valid) return valid;
    if (seal.other().empty()) return fail(Errc::permission, "its certificate has no URI");
    return options_.verify ? options_.verify(*seal.certificate()) : Result<void>();
}

Result<Packets> PacketStream::take_whole_packets(std::string_view& rest) {
    packets_.clear();
    has_ended_a_packet_ = false;
    for (PacketLength length = 0; rest.size() >= sizeof length;) {
        std::memcpy(&length, rest.data(), sizeof length);
        const bool is_trusted = has_begun() || options_.side == Side::opens;
        if (length > (is_trusted ? kPacketBytesMax : options_.first_bytes_max))
            return fail(Errc::invalid_argument, "a packet is too long");
        if (rest.size() < sizeof length + length) break;
        has_ended_a_packet_ = true;
        if (length != 0) {
            packets_.push_back(rest.substr(sizeof length, length));
            ++packets_taken_;
        }
        rest.remove_prefix(sizeof length + length);
    }
    return Packets(packets_);
}

}  // namespace cinnabar::ipc
