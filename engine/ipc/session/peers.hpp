// The sessions with other nodes: their handshakes, and what the manager is told of them. Ways
// decides where and when to open one, and Outbox writes the messages.
//
// A session begins with four packets. Who opens it says Hello, and hears one. If it has no other
// session with that node it tells its manager, and says Ready; the other one does the same. So
// neither hears of a node, by a call or a message, that it has not met.
//
// Each pair of nodes has one session. Where both open one at once, that of the lower node stays.
// Who opens another one later has lost the first. But one with a connection of its own always
// takes the place of a relayed one, and never gives way to one: calls need the connection.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "ipc/relay/relay.hpp"
#include "ipc/session/outbox.hpp"
#include "ipc/session/session.hpp"
#include "ipc/session/ways.hpp"
#include "ipc/session/wire.hpp"
#include "ipc/tls/trust.hpp"
#include "node/manager.hpp"
#include "seam/executor.hpp"

namespace cinnabar::ipc {

class CallChannel;

// A node, as a session has made it known.
struct Peer {
    NodeLife life;
    bool can_coordinate = false;
    uint64_t session = 0;
    uint64_t salt = 0;  // It is drawn by each process, and so tells two with one node id apart.
    uint64_t register_id = 0;  // The decision register that it uses, or 0.
    bool knows_hand_over = false;
    bool takes_over = false;
    bool takes_calls = false;
    std::optional<uint32_t> restored = {};  // As in its Hello.
    friend bool operator==(const Peer&, const Peer&) = default;
};

class Peers final : public Session::Hearer,
                    private Ways::Sessions,
                    public std::enable_shared_from_this<Peers> {
  public:
    using Letter = node::Actions::Send;
    using Connect = Ways::Connect;
    // Packets of transactions, which one read has brought.
    struct Traffic {
        const std::shared_ptr<CallChannel>& channel;
        Packets packets;
        bool is_known = false;  // As in during(): the manager knows the session until the return.
    };
    // Receives what the sessions carry beside the protocol. It must not block.
    class Listener {
      public:
        // The session is with this node from now on. It must not call Peers.
        virtual std::shared_ptr<CallChannel> on_session(const std::shared_ptr<Session>& session,
                                                        const Peer& peer) = 0;
        // An error ends the session.
        virtual Result<void> on_traffic(const Traffic& traffic, Heard& heard) = 0;
        // An operator has opened the session. It must not call Peers.
        virtual void on_order(const std::shared_ptr<Session>& session,
                              const std::string& order) = 0;

      protected:
        ~Listener() = default;
    };

    Peers(const GrpcOptions& options, Connect connect, const Trust& trust, Listener& listener);

    // From here on sessions begin, and the manager hears of them. This node keeps a session with
    // whichever node answers at one of these addresses.
    void open(node::Manager& manager, uint64_t register_id,
              const std::vector<std::string>& addresses);
    // Until then nobody can open a session with this node, nor have one relayed to it.
    void serves() { is_serving_ = true; }
    // Ends them all, behind what was sent. The manager has heard it at return, and hears no more.
    void close();

    // In the session that stands now, or is opened for it; or never, which the manager hears. On
    // the direct link the calling thread writes it. On others a thread puts together what goes to
    // one node: so who ends a transaction does not wait until all others are told.
    void send(NodeId to, const commit::Message& message, uint64_t key = 0);
    // The packet is lost unless there is a session.
    void send_packet(NodeId to, std::string_view packet);
    // Adds where the nodes are that these reports name; and takes what another one says so.
    void introduce(const commit::ReportList& reports, Addresses& addresses) const;
    void hear_of(Addresses addresses, NodeId from);
    // As node::Transport.
    void drains();
    void give_up(NodeId node);

    // Both ends have met, and one of them will call the other again after any failure.
    bool is_linked(NodeId node) const;
    bool is_draining(NodeId node) const;
    // Nothing: nobody is there.
    std::optional<Peer> find(const std::string& address) const;
    std::optional<Peer> find(NodeId node) const;
    std::vector<std::shared_ptr<CallChannel>> channels() const;
    // Returns the calls with the node at a configured address.
    // Errors: invalid_argument (it is not configured), unavailable.
    Result<std::shared_ptr<CallChannel>> channel_at(const std::string& address) const;
    // Returns why the last session at this address failed, after ": ", or an empty text.
    std::string last_failure(const std::string& address) const;
    // Waits until somebody is. Errors: timed_out, with what was heard from there last.
    Result<void> wait_for(const std::string& address, std::chrono::milliseconds time) const;
    // Does this while the session stands: the manager does not hear of its end before. False: it
    // has ended.
    bool during(const NodeLife& peer, uint64_t session, const std::function<void()>& what);

  private:
    // What there is with one node. `known` follows `session`: tend().
    struct Line {
        std::shared_ptr<Session> session = {};
        std::shared_ptr<CallChannel> channel = {};  // of that session
        Peer peer = {};                             // its other end
        std::string address = {};                   // at which this node has opened it; or empty
        bool is_ready = false;                      // the other end has met this node
        std::vector<Letter> held = {};              // until then
        bool drains = false;

        std::optional<Peer> known = {};  // whom the manager has met
        uint32_t visitors = 0;           // of during()
        bool is_tended = false;
    };
    struct Greeting {
        Peer peer;
        bool follows_session = false;  // A session with the node was ready when its Hello came.
    };
    using Lock = std::unique_lock<std::mutex>;

    void hear_begin(const std::shared_ptr<Session>& session) override;
    Heard hear(const std::shared_ptr<Session>& session, Packets packets) override;
    void hear_end(const std::shared_ptr<Session>& session, const std::string& why) override;

    // As Ways::Sessions.
    State state_of(NodeId node) override;
    std::shared_ptr<Session> open_session(Dialer* dialer, const Route& route) override;
    void post_all(std::vector<Letter> letters) override;
    void in_a_while(std::chrono::milliseconds time, std::function<void()> what) override;

    std::string answered(const std::shared_ptr<Session>& session, const Peer& peer);
    std::string called(const std::shared_ptr<Session>& session, const v1::Packet& packet);
    bool is_taken(const NodeLife& life) const;
    Result<void> check_unique(const Peer& peer);
    Result<Peer> check_hello(const Session& session, const v1::Packet& packet);
    void take(const std::shared_ptr<Session>& session, const Peer& peer,
              const std::string& address);
    void hear_piece(const Line& carrier, const v1::Piece& piece, Lock& lock);
    void check_restore(const std::shared_ptr<Session>& session, NodeId peer,
                       const v1::Packet& packet);
    bool hear_control(const std::shared_ptr<Session>& session, std::string_view bytes,
                      Heard& heard);
    bool hear_traffic(Line& line, Packets packets, Heard& heard, Lock& lock);
    Line* line_of(const Session& session);
    Line* line_to(NodeId node);
    void post(Line& line, Letter letter);
    void start_to_tend(NodeId node, Line& line);
    void tend(NodeId node);
    void meet(Line& line, Lock& lock);
    void check_register(const Peer& peer) const;
    v1::Packet hello(uint64_t session) const;
    std::optional<Peer> at(const std::string& address) const;

    const Connect connect_;
    const Trust& trust_;
    Listener& listener_;
    const bool peers_only_;
    const bool takes_over_;
    node::Manager* manager_ = nullptr;
    uint64_t register_id_ = 0;

    mutable std::mutex mutex_;
    mutable std::condition_variable changed_;
    std::optional<Ways> ways_;  // It exists from open() on, as do the relay and the outbox.
    std::map<NodeId, Line> lines_;
    std::optional<Relay> relay_;
    std::unordered_map<const Session*, Greeting> callers_;  // that have said no more than Hello
    std::unordered_map<const Session*, std::shared_ptr<CallChannel>> channels_;  // of taken ones
    std::unordered_set<std::shared_ptr<Session>> sessions_;
    bool is_draining_ = false;
    bool is_closing_ = false;
    std::atomic<bool> is_serving_ = false;
    std::optional<Outbox> outbox_;
};

}  // namespace cinnabar::ipc
