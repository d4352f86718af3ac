// The addresses at which this node opens sessions: those of its options, and those that it learns.
// This part of the session core decides when to try each one, and holds the messages that wait for
// an attempt.
//
// A coordinator speaks with every node of a transaction, also with those that others have called.
// So a node that passes on a report adds where it has reached the nodes in it, and the first
// message for one of them opens a session. That node may then wait for an outcome without knowing
// any address. So its address is logged first, and later incarnations connect there again.
//
// If the node does not answer there, the session is relayed along the route by which the report has
// come. Such a *detour* is logged and tried like an address.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "ipc/core/address_book.hpp"
#include "ipc/core/effects.hpp"

namespace cinnabar::ipc {

// The log record at `lsn` says that the node has answered at the address.
struct AddressRecord {
    Lsn lsn;
    NodeId node;
    std::string address;
};

class Routes {
  public:
    class Host {
      public:
        enum class Contact : uint8_t { none, beginning, ready };
        virtual Contact contact_with(NodeId node) const = 0;
        // Opens a session along the route, or without one at the address, and sends Hello.
        virtual SessionId open_session(const std::string& address, const Route& route) = 0;
        // Sends each message in its node's session, or reports it as undelivered.
        virtual void post_all(std::vector<Letter> letters) = 0;

      protected:
        ~Host() = default;
    };

    // It is valid until the next event.
    struct Status {
        bool is_configured = false;  // The program may call it.
        NodeId node = {};            // It has answered last.
        std::string_view why = {};   // The last session or attempt has failed for this reason.
    };

    // With `peers_only`, a learnt address is not dialled.
    Routes(NodeId self, bool peers_only, Host& host, SessionEffects& out)
        : self_(self), peers_only_(peers_only), host_(host), out_(out), book_(self) {}

    void open(const std::vector<std::string>& configured, const std::vector<AddressRecord>& logged);
    // Configures an address while the node runs.
    void add(const std::string& address);
    // The first step of its removal refuses calls, and returns the node that has answered there
    // last. The result is empty if the address is not configured. The second step ends the
    // attempts. If the node `may_be_in_doubt`, they end after its next answer.
    std::optional<NodeId> retire(const std::string& address);
    void remove(const std::string& address, bool may_be_in_doubt);
    // No attempt begins after this.
    void close() { is_closing_ = true; }

    // Adds where the node can be reached, if that is known.
    void introduce(NodeId node, Addresses& addresses) const;
    void learn(NodeId node, const Whereabouts& where);
    // Takes the message and tries to reach its node. Returns false if no way there is known.
    bool take_for_later(Letter& letter);
    Status status_of(const std::string& address) const;

    // Calls `accept`, unless a detour has led to the wrong node.
    bool on_answer(const std::string& address, NodeId node, const std::function<void()>& accept);
    // The attempt at this address has failed, or the session that it had opened has ended.
    void on_failure(const std::string& address, const std::string& why);
    void on_session_end(const std::string& address, const std::string& why);
    void on_pause_end(const std::string& address);
    // Sets the addresses of a meeting with a node that has answered at this one.
    void choose_records(const std::string& address, Meeting& meeting);
    void on_logged(const AddressRecord& record);
    // Tries the addresses at which the node has answered.
    void dial_again(NodeId lost);
    // The next failure of the node's logged addresses is their last.
    void give_up(NodeId node);

  private:
    struct Target {
        std::string address;
        Route route;  // Only a detour has one.
        bool is_configured = false;
        std::map<NodeId, Lsn> records = {};  // They say that a node was there.
        NodeId node = {};                    // It has answered last, or the detour leads to it.
        bool is_dialling = false;            // An attempt has no answer yet.
        std::vector<Letter> held = {};       // They wait for that answer.
        uint32_t failures = 0;               // They count from the last answer.
        std::string why = {};
        bool is_pausing = false;
        bool is_retired = false;
        NodeId last_node = {};  // It stays set when the session is lost.
        bool awaits_return = false;

        bool is_wanted() const { return is_configured || awaits_return || !records.empty(); }
        bool is_detour() const { return !route.empty(); }
    };

    bool has_session(NodeId node) const { return host_.contact_with(node) != Host::Contact::none; }
    Target* target_for(NodeId node);
    Target* detour_to(NodeId node);
    Target* target_if_room(const std::string& address);
    Target& target_at(const std::string& address);
    void drop_records(Target& target, const std::function<bool(NodeId)>& of);
    bool waits_for_first(const Route& route) const;
    void dial(Target& target);
    void dial_later(Target& target);
    void hold(Target& target, Letter letter);
    void release(Target& target);

    const NodeId self_;
    const bool peers_only_;
    Host& host_;
    SessionEffects& out_;
    AddressBook book_;
    std::map<std::string, Target> targets_;
    bool is_closing_ = false;
};

}  // namespace cinnabar::ipc
