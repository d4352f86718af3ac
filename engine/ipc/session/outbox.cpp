#include "ipc/session/outbox.hpp"

#include <algorithm>
#include <utility>

#include "base/crash_place.hpp"
#include "ipc/session/message_arena.hpp"
#include "ipc/tls/trust.hpp"
#include "os/thread.hpp"

namespace cinnabar::ipc {

namespace {

// Such a packet is still far below what gRPC takes.
constexpr size_t kMessagesInPacket = 1000;

}  // namespace

Outbox::Outbox(NodeId self, Introduce introduce) : self_(self), introduce_(std::move(introduce)) {
    const os::NoSignals inherited;
    writer_ = std::thread([this] { write_posted(); });
}

void Outbox::write(Session& session, std::span<const Letter> letters) const {
    while (!letters.empty()) {
        const auto now = letters.first(std::min(letters.size(), kMessagesInPacket));
        letters = letters.subspan(now.size());
        MessageArena arena;
        auto& packet = arena.make<v1::Packet>();
        Addresses addresses;
        const auto name_nodes = [&](const auto& message) {
            if constexpr (requires { message.reports; }) introduce_(message.reports, addresses);
        };
        for (const auto& [to, message, key] : now) {
            v1::Message& stated = *packet.add_messages();
            encode(message, stated);
            if (key != 0) stated.set_proof(proof_of_key(key, self_));
            std::visit(name_nodes, message);
            if (const auto* handed = std::get_if<commit::HandedOver>(&message))
                introduce_({{.node = handed->owner}}, addresses);
            crash_place("send", commit::kMessageNames[message.index()]);
        }
        encode(addresses, *packet.mutable_addresses());
        if (now.size() == 1 && std::holds_alternative<commit::Acknowledged>(now[0].message))
            session.send_soon(packet);
        else
            session.send(packet);
        for (const auto& [to, message, key] : now)
            crash_place("sent", commit::kMessageNames[message.index()]);
    }
}

void Outbox::post(const std::shared_ptr<Session>& session, Letter letter) {
    const std::lock_guard lock(mutex_);
    if (is_open_) posted_[session].push_back(std::move(letter));
    changed_.notify_one();
}

void Outbox::close() {
    {
        const std::lock_guard lock(mutex_);
        is_open_ = false;
        changed_.notify_one();
    }
    if (writer_.joinable()) writer_.join();
}

void Outbox::write_posted() {
    std::unique_lock lock(mutex_);
    for (;;) {
        changed_.wait(lock, [&] { return !posted_.empty() || !is_open_; });
        if (posted_.empty()) return;
        const auto now = std::exchange(posted_, {});
        lock.unlock();
        for (const auto& [session, letters] : now) write(*session, letters);
        lock.lock();
    }
}

}  // namespace cinnabar::ipc
