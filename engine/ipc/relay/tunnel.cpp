#include "ipc/relay/tunnel.hpp"

#include <utility>

namespace cinnabar::ipc {

namespace {

// Of Hello and Ready, from who opens it.
constexpr uint32_t kFirstBytesMax = 1 << 10;
// Those between may swallow pieces. So each end sends an empty packet now and then, and gives up
// who is silent, or does not begin.
constexpr std::chrono::seconds kLookAgain{2};
constexpr uint32_t kSilentMax = 3;

}  // namespace

void Leg::send(v1::Piece piece) const {
    v1::Packet packet;
    piece.set_tunnel(tunnel);
    *packet.mutable_piece() = std::move(piece);
    if (carrier) carrier->send(packet);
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

Tunnel::Tunnel(const Around& around, Leg leg, Side side)
    : around_(around), leg_(std::move(leg)), stream_({side, around.seals, kFirstBytesMax}) {}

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
        if (!stream_.has_begun()) return;
    }
    send_bytes({}, {}, Urgency::immediate);
}

void Tunnel::send_bytes(std::string_view head, std::string_view tail, Urgency /*urgency*/) {
    std::lock_guard lock(mutex_);
    if (is_over_) return;
    std::string out;
    stream_.put(head, tail, out);
    const auto sent = stream_.flush(out);
    sent ? carry(out) : stop(sent.error().message);
}

void Tunnel::take(std::string_view piece) {
    std::lock_guard hearing(hearing_);
    std::unique_lock lock(mutex_);
    if (is_over_) return;
    std::string out;
    const auto packets = stream_.take(piece, out);
    packets ? carry(out) : stop(packets.error().message);
    if (packets && stream_.has_ended_a_packet()) silent_ = 0;
    lock.unlock();
    if (packets) {
        if (!packets->empty()) around_.hearer.hear(shared_from_this(), *packets);
        return;
    }
    const Error& error = packets.error();
    around_.manager.admission().refuse(
        error.code == Errc::permission ? node::Refused::identity : node::Refused::malformed,
        error.code, "in a relayed session: " + error.message);
}

void Tunnel::carry(const std::string& bytes) const {
    for (size_t at = 0; at < bytes.size(); at += kPieceBytesMax) {
        v1::Piece piece;
        piece.set_data(bytes.substr(at, kPieceBytesMax));
        leg_.send(std::move(piece));
    }
}

Identity Tunnel::other() const {
    std::lock_guard lock(mutex_);
    return stream_.other();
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
