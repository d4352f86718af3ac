#include "ipc/link/tunnel.hpp"

#include <utility>

#include "ipc/core/relay.hpp"

namespace cinnabar::ipc {

namespace {

// Of Hello and Ready, from who opens it.
constexpr uint32_t kFirstBytesMax = 1 << 10;
// Those between may swallow pieces. So each end sends an empty packet now and then, and gives up
// who is silent, or does not begin.
constexpr std::chrono::seconds kLookAgain{2};
constexpr uint32_t kSilentMax = 3;

}  // namespace

std::shared_ptr<Tunnel> Tunnel::make(const Around& around, std::shared_ptr<Session> carrier,
                                     uint64_t name, Side side) {
    auto tunnel = std::make_shared<Tunnel>(around, std::move(carrier), name, side);
    tunnel->watch();
    return tunnel;
}

Tunnel::Tunnel(Around around, std::shared_ptr<Session> carrier, uint64_t name, Side side)
    : around_(std::move(around)),
      carrier_(std::move(carrier)),
      name_(name),
      stream_({side, around_.seals, kFirstBytesMax}) {}

void Tunnel::watch() {
    around_.executor.run_at(around_.executor.now() + kLookAgain, [weak = weak_from_this()] {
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
    around_.admission.refuse(
        error.code == Errc::permission ? node::Refused::identity : node::Refused::malformed,
        error.code, "in a relayed session: " + error.message);
}

void Tunnel::carry(const std::string& bytes) const {
    for (size_t at = 0; at < bytes.size(); at += kPieceBytesMax) {
        v1::Piece piece;
        piece.set_data(bytes.substr(at, kPieceBytesMax));
        if (carrier_) carrier_->send(packet_with(name_, std::move(piece)));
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
    v1::Piece last;
    last.set_end(why);
    if (carrier_) carrier_->send(packet_with(name_, std::move(last)));
    around_.executor.run_soon([self = shared_from_this(), why] {
        std::lock_guard hearing(self->hearing_);
        self->around_.hearer.hear_end(self, why);
    });
}

}  // namespace cinnabar::ipc
