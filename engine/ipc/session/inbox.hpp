// Reads the packets of transactions in an established session: the parts of calls, the protocol's
// messages, and those about turns. The session's reader calls it, and it does not block.
#pragma once

#include <span>
#include <string_view>

#include "ipc/session/call_server.hpp"
#include "ipc/session/hand_overs.hpp"

namespace cinnabar::ipc {

class Inbox {
  public:
    Inbox(Peers& peers, const CallTags& tags, CallServer& server, HandOvers& hand_overs)
        : peers_(peers), tags_(tags), server_(server), hand_overs_(hand_overs) {}

    // As Peers::Traffic.
    struct Traffic {
        CallChannel& channel;
        Packets packets;
        bool is_known = false;
    };
    // As Peers::Host::on_traffic.
    Result<void> read(const Traffic& traffic, Heard& heard) const;

  private:
    bool read_part(const CallPart& part, const Traffic& traffic, Wakeups& sleepers,
                   Heard& heard) const;
    bool read_messages(std::string_view packet, const Traffic& traffic) const;

    Peers& peers_;
    const CallTags& tags_;
    CallServer& server_;
    HandOvers& hand_overs_;
};

}  // namespace cinnabar::ipc
