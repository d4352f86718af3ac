#include "ipc/relay/tunnel.hpp"

#include <cstring>
#include <utility>

namespace cinnabar::ipc {

namespace {

// Before each packet.
using PacketLength = uint32_t;
// What gRPC takes on a connection.
constexpr PacketLength kPacketBytesMax = 4 << 20;
// Of Hello and Ready, from who opens it.
constexpr PacketLength kFirstBytesMax = 1 << 10;
// Those between may swallow pieces. So each end sends an empty packet now and then, and gives up
// who is silent, or does not begin.
constexpr std::chrono::seconds kLookAgain{2};
constexpr uint32_t kSilentMax = 3;

}  // namespace

void Leg::send(v1::Piece piece) const {
    v1::Packet packet;
    piece.set_tunnel(tunnel);
    *packet.mutable_piece() = std::move(piece);
    if (carrier) carrier->send(std::move(packet));
}

void Leg::end(const std::string& why) const {
    v1::Piece piece;
    piece.set_end(why);
    send(std::move(piece));
}

std::shared_ptr<Tunnel> Tunnel::make(const Around& around, Leg leg, Side side) {
    auto tunnel = std::make_shared<Tunnel>(around, std::move(leg), side);
    tunnel->watch();
    return tunnel;
}

void Tunnel::watch() {
    Executor& executor = around_.manager.executor();
    executor.run_at(executor.now() + kLookAgain, [weak = weak_from_this()] {
        if (const auto tunnel = weak.lock()) tunnel->look();
    });
}

void Tunnel::look() {
    {
        std::lock_guard lock(mutex_);
        if (++silent_ >= kSilentMax)
            stop("nothing was received over the route for several seconds");
        if (is_over_) return;
        watch();
        if (!has_begun()) return;
    }
    send({});
}

void Tunnel::send(v1::Packet packet) {
    const auto length = static_cast<PacketLength>(packet.ByteSizeLong());
    std::string bytes(reinterpret_cast<const char*>(&length), sizeof length);
    packet.AppendToString(&bytes);
    std::lock_guard lock(mutex_);
    if (is_over_) return;
    if (const auto sent = turn(std::move(bytes), {}); !sent) stop(sent.error().message);
}

void Tunnel::take(std::string_view piece) {
    std::lock_guard hearing(hearing_);
    std::unique_lock lock(mutex_);
    if (is_over_) return;
    const auto packets = turn({}, piece).and_then([&] { return whole_packets(); });
    if (!packets) stop(packets.error().message);
    lock.unlock();
    if (packets) {
        for (const v1::Packet& packet : *packets) around_.hearer.hear(shared_from_this(), packet);
        return;
    }
    const Error& error = packets.error();
    around_.manager.admission().refuse(
        error.code == Errc::permission ? node::Refused::identity : node::Refused::malformed,
        error.code, "in a relayed session: " + error.message);
}

Result<void> Tunnel::turn(std::string said, std::string_view carried) {
    if (!seal_ && around_.seals) {
        auto made = around_.seals->make(side_);
        if (!made) return fail(made.error());
        seal_ = std::move(*made);
    }
    const Result<Seal::Turn> done =
        seal_ ? seal_->turn(said, carried) : Seal::Turn{std::move(said), std::string(carried)};
    if (!done) return fail(done.error());
    heard_ += done->heard;
    for (size_t at = 0; at < done->to_carry.size(); at += kPieceBytesMax) {
        v1::Piece piece;
        piece.set_data(done->to_carry.substr(at, kPieceBytesMax));
        leg_.send(std::move(piece));
    }
    return {};
}

Result<std::vector<v1::Packet>> Tunnel::whole_packets() {
    std::vector<v1::Packet> packets;
    for (PacketLength length = 0; heard_.size() >= sizeof length;) {
        std::memcpy(&length, heard_.data(), sizeof length);
        if (length > (has_begun() || side_ == Side::opens ? kPacketBytesMax : kFirstBytesMax))
            return fail(Errc::invalid_argument, "a packet is too long");
        if (heard_.size() < sizeof length + length) break;
        if (!packets.emplace_back().ParseFromArray(&heard_[sizeof length],
                                                   static_cast<int>(length)))
            return fail(Errc::invalid_argument, "a packet is malformed");
        heard_.erase(0, sizeof length + length);
        ++packets_;
        silent_ = 0;
    }
    return packets;
}

Identity Tunnel::other() const {
    std::lock_guard lock(mutex_);
    return seal_ ? seal_->other() : Identity{};
}

void Tunnel::end(const std::string& why) {
    std::lock_guard lock(mutex_);
    stop(why);
}

// Whoever ends it may hold the hearer's lock.
void Tunnel::stop(const std::string& why) {
    if (std::exchange(is_over_, true)) return;
    leg_.end(why);
    around_.manager.executor().run_soon([self = shared_from_this(), why] {
        std::lock_guard hearing(self->hearing_);
        self->around_.hearer.hear_end(self, why);
    });
}

}  // namespace cinnabar::ipc
