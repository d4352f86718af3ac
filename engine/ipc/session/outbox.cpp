#include "ipc/session/outbox.hpp"

#include <algorithm>
#include <utility>

#include "base/crash_place.hpp"
#include "ipc/tls/trust.hpp"

namespace cinnabar::ipc {

namespace {

// Such a packet is still far below what gRPC takes.
constexpr size_t kMessagesInPacket = 1000;

template <class... Kinds>
bool is_one_of(const commit::Message& message) {
    return (std::holds_alternative<Kinds>(message) || ...);
}

Urgency urgency_of(const commit::Message& message) {
    if (is_one_of<commit::Acknowledged>(message)) return Urgency::acknowledgement;
    if (const auto* const ended = std::get_if<commit::Ended>(&message))
        return ended->wants_applied ? Urgency::question : Urgency::notice;
    return is_one_of<commit::Applied>(message) ? Urgency::notice : Urgency::question;
}

}  // namespace

// The key gives no right to send those messages (Transaction::may_say), so they need no proof.
void Outbox::add(const commit::Message& message, uint64_t key, Addresses& addresses,
                 ProtoWriter& packet) const {
    using namespace commit;  // NOLINT(google-build-using-namespace)
    const bool needs_proof =
        key != 0 && !is_one_of<Voted, Commit, Acknowledged, Applied, Inquiry>(message);
    packet.nested(v1::Packet::kMessagesFieldNumber,
                  [&] { encode(message, needs_proof ? proof_of_key(key, self_) : 0, packet); });
    const auto name_nodes = [&](const auto& one) {
        if constexpr (requires { one.reports; }) introduce_(one.reports, addresses);
    };
    std::visit(name_nodes, message);
    if (const auto* handed = std::get_if<HandedOver>(&message))
        introduce_({{.node = handed->owner}}, addresses);
    crash_place("send", kMessageNames[message.index()]);
}

void Outbox::finish(const Addresses& addresses, ProtoWriter& packet) const {
    encode(addresses, packet);
    packet.high_number(v1::Packet::kPositionFieldNumber, history_.position().value);
}

void Outbox::write(Session& session, const commit::Message& message, uint64_t key) const {
    ProtoWriter packet;
    Addresses addresses;
    add(message, key, addresses, packet);
    finish(addresses, packet);
    session.send_bytes(packet.view(), {}, urgency_of(message));
    crash_place("sent", commit::kMessageNames[message.index()]);
}

void Outbox::write(Session& session, std::span<const Letter> letters) const {
    while (!letters.empty()) {
        const auto now = letters.first(std::min(letters.size(), kMessagesInPacket));
        letters = letters.subspan(now.size());
        ProtoWriter packet;
        Addresses addresses;
        for (const auto& [to, message, key] : now) add(message, key, addresses, packet);
        finish(addresses, packet);
        session.send_bytes(packet.view(), {}, Urgency::question);
        for (const auto& [to, message, key] : now)
            crash_place("sent", commit::kMessageNames[message.index()]);
    }
}

void Outbox::post(const std::shared_ptr<Session>& session, Letter letter) {
    const std::lock_guard lock(mutex_);
    if (!is_open_) return;
    const auto batch = std::ranges::find(posted_, session, &decltype(posted_)::value_type::first);
    (batch != posted_.end() ? *batch : posted_.emplace_back(session, 0))
        .second.push_back(std::move(letter));
    if (!has_task_) run_soon_([this] { write_posted(); });
    has_task_ = true;
}

void Outbox::close() {
    std::unique_lock lock(mutex_);
    is_open_ = false;
    lock.unlock();
    write_posted();
}

void Outbox::write_posted() {
    const std::lock_guard writing(writing_);
    std::unique_lock lock(mutex_);
    while (!posted_.empty()) {
        const auto batches = std::exchange(posted_, {});
        lock.unlock();
        for (const auto& [session, letters] : batches) write(*session, letters);
        lock.lock();
    }
    has_task_ = false;
}

}  // namespace cinnabar::ipc
