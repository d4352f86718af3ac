// Calls by name, within sessions. This object knows the sessions, and gives each part of a call to
// the session's CallClient or to the node's CallServer. Any thread may call any method.
#pragma once

#include <memory>
#include <mutex>
#include <unordered_map>

#include "ipc/session/call_client.hpp"
#include "ipc/session/call_server.hpp"

namespace cinnabar::ipc {

class SessionCalls {
  public:
    SessionCalls(const Peers& peers, const CallTags& tags, uint64_t payload_bytes_max,
                 CallServer::RunHandler run_soon)
        : peers_(peers),
          tags_(tags),
          payload_bytes_max_(payload_bytes_max),
          server_(tags, payload_bytes_max, std::move(run_soon)) {}

    CallServer& server() { return server_; }
    // As RpcNode::start_call.
    Result<std::shared_ptr<OutgoingCall>> start(const std::string& address, std::string_view name,
                                                std::string_view payload, const CallTimes& times);

    // As Peers::Listener.
    void on_session(const std::shared_ptr<Session>& session, const Peer& peer);
    void on_call_part(const Session& session, const v1::Packet& packet);
    void on_session_end(const Session& session, const std::string& why);

  private:
    // Both are null for an unknown session.
    struct Ends {
        std::shared_ptr<CallClient> client;
        std::shared_ptr<CallServer::Caller> caller;
    };
    Ends find(const Session& session);

    const Peers& peers_;
    const CallTags& tags_;
    const uint64_t payload_bytes_max_;
    CallServer server_;
    std::mutex mutex_;
    std::unordered_map<const Session*, Ends> sessions_;
};

}  // namespace cinnabar::ipc
