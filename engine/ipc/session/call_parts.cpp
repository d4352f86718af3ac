#include "ipc/session/call_parts.hpp"

#include <algorithm>
#include <thread>
#include <utility>

#include "base/blocking.hpp"

namespace cinnabar::ipc {

void send_in_parts(Session& session, v1::Packet& packet, std::string_view data,
                   const std::function<void()>& before_last) {
    constexpr size_t kWaitingBytesMax = size_t{2} << 20;
    constexpr std::chrono::microseconds kFirstPause{200}, kLongestPause{20'000};
    const bool is_request = packet.has_request();
    const uint64_t id = is_request ? packet.request().id() : packet.response().id();
    const size_t size = data.size();
    for (;; packet.Clear()) {
        v1::CallPart& part = is_request ? *packet.mutable_request() : *packet.mutable_response();
        const std::string_view piece = data.substr(0, kPartBytesMax);
        part.set_id(id);
        if (data.size() == size) part.set_size(size);
        if (!piece.empty()) part.set_data(piece.data(), piece.size());
        data.remove_prefix(piece.size());
        if (data.empty() && before_last) before_last();
        if (is_request || size > kPartBytesMax)
            session.send(packet);
        else
            session.send_soon(packet);
        if (data.empty()) return;
        announce_blocking();
        for (auto pause = kFirstPause; session.waiting_bytes() > kWaitingBytesMax;
             pause = std::min(2 * pause, kLongestPause))
            std::this_thread::sleep_for(pause);
    }
}

void send_error(Session& session, uint64_t id, const Error& error) {
    v1::Packet packet;
    packet.mutable_response()->set_id(id);
    packet.mutable_response()->set_error(static_cast<int32_t>(error.code));
    send_in_parts(session, packet, std::string_view(error.message).substr(0, kPartBytesMax));
}

// A later release may have codes that this one lacks.
Result<std::string> result_of_response(int32_t error, std::string data) {
    if (error == 0) return data;
    const auto code = static_cast<Errc>(error);
    return fail(cinnabar::name_of(code) == "unknown" ? Errc::failed : code, std::move(data));
}

}  // namespace cinnabar::ipc
