#include "ipc/session/session_calls.hpp"

namespace cinnabar::ipc {

Result<std::shared_ptr<OutgoingCall>> SessionCalls::start(const std::string& address,
                                                          std::string_view name,
                                                          std::string_view payload,
                                                          const CallTimes& times) {
    const auto session = peers_.session_at(address);
    if (!session) return fail(session.error());
    if (const auto client = find(**session).client)
        return client->start(name, payload, times, CallServer::is_in_handler());
    return fail(Errc::unavailable, "the session at " + address + " has just ended");
}

void SessionCalls::on_session(const std::shared_ptr<Session>& session, const Peer& peer) {
    const std::lock_guard lock(mutex_);
    sessions_[session.get()] = {
        std::make_shared<CallClient>(session, peer, tags_, payload_bytes_max_),
        std::make_shared<CallServer::Caller>(CallServer::Caller{session, peer})};
}

void SessionCalls::on_call_part(const Session& session, const v1::Packet& packet) {
    const auto [client, caller] = find(session);
    CNB_CHECK(client != nullptr);
    if (packet.has_request() ? server_.on_request(caller, packet.request())
                             : client->on_response(packet.response()))
        return;
    const std::string why =
        "malformed call from node " + text_of(caller->peer.life) + "; closing the session";
    tags_.manager().admission().refuse(node::Refused::malformed, Errc::invalid_argument, why);
    caller->session->end(why);
}

void SessionCalls::on_session_end(const Session& session, const std::string& why) {
    std::unique_lock lock(mutex_);
    const auto ended = sessions_.extract(&session);
    lock.unlock();
    if (!ended) return;
    ended.mapped().client->on_session_end(why);
    CallServer::on_session_end(*ended.mapped().caller);
}

SessionCalls::Ends SessionCalls::find(const Session& session) {
    const std::lock_guard lock(mutex_);
    const auto found = sessions_.find(&session);
    return found == sessions_.end() ? Ends{} : found->second;
}

}  // namespace cinnabar::ipc
