// A node's sessions as a state machine without threads, clocks or sockets: the handshakes, which
// session belongs to which node, and what the manager has been told. Its parts decide where to open
// sessions (routes.hpp) and relay them (relay.hpp). Events are method calls, effects go to
// SessionEffects, and the same events give the same effects. The calls within a session have a
// state machine of their own (calls.hpp).
//
// A session begins with four packets. The side that opens it sends Hello, and receives one. If it
// has no other session with that node, it tells its manager and sends Ready. The other side then
// does the same. So no manager gets a call or a message from a node that it has not met.
//
// Each pair of nodes has one session. If both open one at once, that of the lower node stays. A
// node that opens another one later has lost the first. But a session with a connection of its own
// always replaces a relayed one, and never gives way to one, because calls need the connection.
//
// A new process under a known id must continue the log of the last one (continuity.hpp), and waits
// until that one is known to have ended.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "ipc/core/continuity.hpp"
#include "ipc/core/relay.hpp"
#include "ipc/core/routes.hpp"
#include "ipc/core/seen_keys.hpp"

namespace cinnabar::ipc {

// NOLINTNEXTLINE(cppcoreguidelines-virtual-class-destructor): the class is final.
class Sessions final : private Routes::Host, private Relay::Host {
  public:
    // What the driver has left to do with a packet.
    struct Arrival {
        enum class Kind : uint8_t {
            ended,    // The session has ended. Its further packets are ignored.
            handled,  // If `tunnel` is set, the piece has data for that session.
            order,    // An operator has opened the session.
            traffic,  // The session is established, and the packet may have more.
        };
        Kind kind = Kind::ended;
        SessionId tunnel = kNoSession;
    };

    Sessions(const Peer& self, bool peers_only, SessionEffects& out)
        : self_(self),
          out_(out),
          routes_(self.life.node, peers_only, *this, out),
          relay_(self.life.node, *this, out) {}
    Sessions(const Sessions&) = delete;

    Routes& routes() { return routes_; }
    const Routes& routes() const { return routes_; }

    // --- Events ---

    // Another node has connected. Returns the number of the session.
    SessionId on_accepted(bool takes_orders);
    // `is_serving` says whether a tunnel may end at this node.
    Arrival on_packet(SessionId id, const v1::Packet& packet, bool is_serving);
    void on_end(SessionId id, const std::string& why);
    void on_timer(const SessionTimer& timer);
    // Returns true if the session is still that of its node, and Ready has been sent.
    bool on_met(const Meeting& meeting, const Result<void>& met);
    void on_lost(NodeId node);
    // Returns false if there is no session with the node, and no way to it is known.
    bool send(Letter letter);
    // Tells all nodes that this one takes no new transactions.
    void drain();
    void close();

    // --- Queries ---

    // Returns the node's session if the manager has met it, or else kNoSession. Only one that
    // `is_ready` may carry calls and messages.
    struct Met {
        SessionId session = kNoSession;
        const Peer* peer = nullptr;
        bool is_ready = false;
    };
    Met met(NodeId node) const;
    bool is_draining(NodeId node) const;
    // Whether a message waits for the last packet of a handshake.
    bool holds_messages() const;
    bool is_telling_manager() const;

  private:
    struct State {
        enum class Stage : uint8_t {
            dialled,   // This node has sent Hello, and waits for the answer.
            accepted,  // It waits for the other side's Hello.
            greeted,   // It has answered that, and waits for Ready.
            taken,     // It is the session of its node.
            ending,    // It waits for on_end().
        };
        Stage stage = Stage::accepted;
        std::string address = {};  // This node has opened it there.
        bool is_relayed = false;
        bool takes_orders = false;
        Peer peer = {};                // It is set from the other side's Hello on.
        bool follows_session = false;  // A session with the node was ready when that came.
        bool has_sent_refusal = false;
    };
    // What there is with one node. `known` follows `session`, in tell_manager().
    struct Line {
        SessionId session = kNoSession;
        Peer peer = {};                 // That of the last session.
        bool is_ready = false;          // The other end has met this node.
        std::vector<Letter> held = {};  // They wait until both have met.
        bool drains = false;

        SessionId known = kNoSession;  // The manager has met `known_life` in this session.
        NodeLife known_life = {};
        bool is_telling = false;  // An effect meet() or lose() is in progress.
    };

    Contact contact_with(NodeId node) const override;
    SessionId open_session(const std::string& address, const Route& route) override;
    void post_all(std::vector<Letter> letters) override;
    SessionId carrier_to(NodeId node) const override;
    SessionId accept_tunnel(const Leg& leg) override;

    Result<void> on_hello(SessionId id, State& state, const v1::Packet& packet);
    Result<void> on_answer(SessionId id, State& state);
    Result<void> on_ready(SessionId id, State& state);
    Result<void> check_identity(SessionId id, const Peer& peer);
    Result<void> check_process(SessionId id, const Peer& peer);
    tl::unexpected<Error> refuse_pool(SessionId id, const Peer& peer, Discontinuity what);
    void alarm_once(const Peer& peer, const std::string& why);
    Result<void> on_refusal(const v1::Refusal& refusal);
    bool is_taken(const NodeLife& life) const;
    void take(SessionId id, State& state);
    void end(SessionId id, const std::string& why);
    void leave(State& state, const std::string& why);
    void tell_manager(NodeId node);
    void post(Line& line, Letter letter);
    // Returns null if the node has no session.
    const Line* line_to(NodeId node) const;

    Peer self_;
    SessionEffects& out_;
    Routes routes_;
    Relay relay_;
    SessionId last_id_ = kNoSession;
    std::unordered_map<SessionId, State> states_;
    std::map<NodeId, Line> lines_;
    // These keep a report from being repeated with each attempt.
    SeenKeys refused_processes_;   // By salt.
    SeenKeys deferred_processes_;  // By salt.
    SeenKeys refusing_nodes_;
    bool is_draining_ = false;
    bool is_closing_ = false;
};

}  // namespace cinnabar::ipc
