// The way to other nodes. Whoever brings one calls the manager in turn: with each message and call
// that arrives, and when a session with a node begins or breaks (remote.hpp).
// Messages may come late, twice, in any order, or never; but none when the session has ended in
// which it was sent. A call comes once or never.
#pragma once

#include "commit/protocol.hpp"
#include "locks/lock_probe.hpp"

namespace cinnabar::node {

class Transport {
  public:
    Transport() = default;
    Transport(const Transport&) = delete;
    Transport& operator=(const Transport&) = delete;
    virtual ~Transport() = default;

    // Any thread. What cannot be delivered is lost, and whoever needs an answer asks again.
    // `key`: of its transaction, as below; 0: not known here.
    virtual void send(NodeId to, const commit::Message& message, uint64_t key) = 0;
    // The reply to this call leaves now, and takes the tag along. Once for each call that was
    // admitted and whose handler has left.
    virtual void reply(const commit::CallTag& call, const commit::ReplyTag& tag) = 0;
    // It does not block. Returns false if there is no session, or the node does not know probes.
    virtual bool send_probe(NodeId /*to*/, const LockProbe& /*probe*/) { return false; }
    virtual bool can_have_peers() const { return true; }
    virtual std::optional<std::chrono::sys_seconds> certificate_expiry() const { return {}; }
    // A Tid can be guessed. So its calls carry a secret, too, which only those learn who are called
    // in it. 0: nodes believe each other. Any thread, under the mutex of a shard.
    virtual uint64_t draw_key() { return 0; }
    // What a message of this node shows if it knows the key. It is of no use to any other.
    virtual uint64_t proof_of(uint64_t /*key*/, NodeId /*sender*/) const { return 0; }
    // This node takes no new transactions: others may like to know.
    virtual void drains() {}
    // Node::drain has succeeded.
    virtual void has_drained() {}
    // An operator says that this one never comes back: nobody needs to look for it.
    virtual void give_up(NodeId) {}
};

}  // namespace cinnabar::node
