// The addresses at which this node opens sessions: those of its options, and those that it learns.
// This class decides when to try each one, and holds the messages that wait for an attempt.
//
// A coordinator speaks with every node of a transaction, also with those that others have called.
// So a node that passes on a report adds where it has reached the nodes in it, and the first
// message for one of them opens a session. That node may then wait for an outcome without knowing
// any address. So its address is logged first, and later incarnations connect there again.
//
// If the node does not answer there, the session is relayed along the route by which the report has
// come. Such a *detour* is logged and tried like an address.
//
// The caller of every method holds the mutex of the Sessions.
#pragma once

#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "ipc/session/address_book.hpp"
#include "ipc/session/session.hpp"
#include "ipc/tls/trust.hpp"
#include "node/manager.hpp"

namespace cinnabar::ipc {

class Ways {
  public:
    using Letter = node::Actions::Send;
    using Connect = std::function<std::unique_ptr<Dialer>(const std::string& address)>;
    using Lock = std::unique_lock<std::mutex>;

    class Sessions {
      public:
        enum class State : uint8_t { none, beginning, ready };
        virtual State state_of(NodeId node) = 0;
        // Opens a session with the dialer, or without one along the route, and sends Hello.
        virtual std::shared_ptr<Session> open_session(Dialer* dialer, const Route& route) = 0;
        // Sends each message in its node's session, or reports it as undelivered.
        virtual void post_all(std::vector<Letter> letters) = 0;
        // Calls the function under the mutex, unless the node has closed.
        virtual void in_a_while(std::chrono::milliseconds time, std::function<void()> what) = 0;

      protected:
        ~Sessions() = default;
    };

    // It is valid while the mutex is held.
    struct Status {
        bool is_configured = false;
        NodeId node = {};           // It has answered last.
        std::string_view why = {};  // The last session or attempt has failed for this reason.
    };

    Ways(Sessions& sessions, node::Manager& manager, const Trust& trust, Connect connect,
         bool peers_only);

    // Begins to try these addresses, and those in the log.
    void open(const std::vector<std::string>& configured);
    // No attempt begins after this.
    void close() { is_closing_ = true; }
    bool has_dialer_in_use() const;

    // Adds where the node can be reached, if that is known.
    void introduce(NodeId node, Addresses& addresses) const;
    void learn(NodeId node, const Whereabouts& where);
    // Takes the message and tries to reach its node. Returns false if no way there is known.
    bool take_for_later(Letter& letter);
    Status status_of(const std::string& address) const;

    // True until the attempt that has opened the session has an outcome.
    bool is_opening(const std::shared_ptr<Session>& session) { return way_of(session) != nullptr; }
    // Calls `accept` with the address, unless a detour has led to the wrong node.
    bool on_answer(const std::shared_ptr<Session>& session, NodeId node,
                   const std::function<void(const std::string& address)>& accept);
    // It ignores a session that is not opening.
    void on_failure(const std::shared_ptr<Session>& session, const std::string& why);
    void on_session_end(const std::string& address, const std::string& why);
    // Logs that the node is at this address, and releases the lock meanwhile. Errors: the log's.
    Result<void> note(const std::string& address, NodeId node, Lock& lock);
    // Tries the addresses at which the node has answered.
    void call_again(NodeId lost);
    // The next failure of the node's logged addresses is their last.
    void give_up(NodeId node);

  private:
    struct Way {
        std::string address;
        Route route;                     // Only a detour has one.
        std::unique_ptr<Dialer> dialer;  // A detour has none.
        bool is_configured = false;
        std::map<NodeId, Lsn> notes = {};       // These log records say that a node was there.
        NodeId node = {};                       // It has answered last, or the detour leads to it.
        std::shared_ptr<Session> opening = {};  // It has no answer yet.
        std::vector<Letter> held = {};          // They wait for that answer.
        uint32_t failures = 0;                  // They count from the last answer.
        std::string why = {};
        bool will_call = false;
    };

    bool has_session(NodeId node) { return sessions_.state_of(node) != Sessions::State::none; }
    Way* way_to(NodeId node);
    Way* detour_to(NodeId node);
    Way* way_if_room(const std::string& address);
    Way& way_at(const std::string& address);
    Way* way_of(const std::shared_ptr<Session>& opening);
    void recall_ways();
    Result<void> note_way(const std::string& address, NodeId node, Lock& lock);
    void drop_notes(Way& way, const std::function<bool(NodeId)>& of);
    bool waits_for_first(const Route& route);
    void call(Way& way);
    void hold(Way& way, Letter letter);
    void release(Way& way);
    void call_later(Way& way);

    Sessions& sessions_;
    node::Manager& manager_;
    const Trust& trust_;
    const Connect connect_;
    const bool peers_only_;
    AddressBook book_;
    std::map<std::string, Way> ways_;
    bool is_closing_ = false;
};

}  // namespace cinnabar::ipc
