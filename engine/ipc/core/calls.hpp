// The calls of one session, in both directions, as a state machine without threads, clocks or
// sockets: the windows, the parts that have arrived, and the long payloads that wait for the link.
//
// The driver sends a payload of one part itself. It queues a longer one here, and takes the next
// part whenever the link has room, so no thread waits for a peer that does not read.
#pragma once

#include <list>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/tid.hpp"
#include "ipc/core/call_part.hpp"
#include "ipc/core/call_window.hpp"

namespace cinnabar::ipc {

class Calls {
  public:
    // While more than this waits for the link, no further handler should begin.
    static constexpr uint64_t kManyReplyBytes = uint64_t{128} << 20;
    // Beyond this, the driver should keep further replies elsewhere.
    static constexpr uint64_t kReplyBytesInMemory = 2 * kManyReplyBytes;

    struct Arrival {
        enum class Kind : uint8_t {
            malformed,   // The session must end.
            incomplete,  // There is nothing to do.
            refused,     // `data` says why. A refused request has no room to be freed.
            whole,
        };
        Kind kind = Kind::malformed;
        CallPart head = {};  // The first part, without data. It is valid until the next arrival.
        Result<std::string> data = {};
    };

    Calls(NodeId self, uint64_t payload_bytes_max)
        : self_(self), payload_bytes_max_(payload_bytes_max) {}

    // True if no call is in flight in either direction.
    bool is_idle() const { return outgoing_window_.is_empty() && incoming_window_.is_empty(); }

    // --- As the caller ---

    const CallWindow& window() const { return outgoing_window_; }
    // Takes room in the window, which the driver has checked. Returns a small id, which a later
    // call reuses.
    uint64_t begin_call(uint64_t request_bytes);
    // Nothing of the call has been sent.
    void cancel_call(uint64_t id);
    // A response that is refused or whole ends its call.
    Arrival on_response(const CallPart& part);

    // --- As the callee ---

    Arrival on_request(const CallPart& part);
    // Call it before the only part of a response is sent.
    void end_request(uint64_t request_bytes) { incoming_window_.remove(request_bytes); }
    // For bytes that end_request() has left in the window.
    void free_request_bytes(uint64_t bytes) { incoming_window_.remove_bytes(bytes); }
    bool has_many_replies() const { return reply_bytes_ > kManyReplyBytes; }
    bool has_memory_for_reply() const { return reply_bytes_ <= kReplyBytesInMemory; }

    // --- Payloads of several parts ---

    // `request_bytes` is for a response.
    void queue(const CallPart& head, std::string data, uint64_t request_bytes = 0);
    bool has_queued() const { return !queued_.empty() || !sending_.empty(); }
    bool has_unsent_request(uint64_t id) const;
    // The payloads take turns. The part is valid until the next call of this method.
    std::optional<CallPart> next_part();

  private:
    // A request or a response of several parts.
    struct Payload {
        Payload(const CallPart& first, std::string bytes);
        CallPart head() const;
        bool is_request(uint64_t id) const {
            return fields.kind == CallPart::Kind::request && fields.id == id;
        }

        CallPart fields;  // Without its views.
        std::optional<std::string> tag;
        std::string name, data;
        uint64_t done = 0;  // So much of it has been sent or has arrived.
        uint64_t request_bytes = 0;
        std::optional<Error> refusal = {};  // Its data is discarded.
    };
    using Payloads = std::map<uint64_t, Payload>;

    Arrival gather(const CallPart& part, Payloads& partial, std::optional<Error> refusal);
    Result<void> check_request(uint64_t size) const;

    const NodeId self_;
    const uint64_t payload_bytes_max_;
    CallWindow outgoing_window_, incoming_window_;
    std::vector<std::optional<uint64_t>> request_bytes_;  // By id, for the calls in flight.
    std::vector<uint64_t> free_ids_;
    Payloads partial_requests_, partial_responses_;
    Payloads::node_type last_arrival_;

    std::list<Payload> queued_;
    std::list<Payload> sending_;  // It has the payload of the last part, if that is still valid.
    uint64_t reply_bytes_ = 0;    // Of the replies that are still held.
};

}  // namespace cinnabar::ipc
