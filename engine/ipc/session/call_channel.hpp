// Drives the calls of one session (core/calls.hpp). Any thread may call any method, except those
// for the session's reader. The mutex is held during no call of the session or the manager.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <vector>

#include "base/completion.hpp"
#include "ipc/core/calls.hpp"
#include "ipc/link/dispatcher.hpp"
#include "ipc/session/call_tags.hpp"

namespace cinnabar::ipc {

class CallChannel;

// As the arguments of RpcNode::start_call.
struct CallTimes {
    std::optional<std::chrono::milliseconds> timeout = {}, for_room = {};
};

// One call, until its response has arrived or its session has ended.
class OutgoingCall {
  public:
    using Clock = std::chrono::steady_clock;

    explicit OutgoingCall(std::shared_ptr<CallChannel> channel) : channel_(std::move(channel)) {}

    // As RpcCall::wait. Call this or abandon(), once.
    Result<std::string> wait();
    void abandon();
    bool wait_for(std::chrono::milliseconds time);

  private:
    friend class CallChannel;

    bool wait_until(Clock::time_point end);
    bool sleep_until(Clock::time_point end);
    // Only the first call counts. It tells the manager, and then the caller.
    // A reply's tag is given only while the manager knows the session.
    void finish(Wakeups& sleepers, Result<std::string> result,
                std::optional<std::string_view> reply_tag = {});

    const std::shared_ptr<CallChannel> channel_;
    std::optional<TaggedCall> tag_;
    Clock::time_point deadline_;
    bool ends_with_transaction_ = false;  // The deadline is that of the transaction.

    std::atomic<bool> is_finishing_ = false;
    Result<std::string> result_;  // Only the thread that has set that flag writes it.
    Completion done_;
};

class CallChannel final : public Channel, public std::enable_shared_from_this<CallChannel> {
  public:
    CallChannel(std::shared_ptr<Session> session, const Peer& peer, const CallTags& tags,
                Dispatcher& dispatcher, uint64_t payload_bytes_max);

    // As RpcNode::start_call.
    Result<std::shared_ptr<OutgoingCall>> start(std::string_view name, std::string_view payload,
                                                const CallTimes& times, bool is_from_handler);

    bool has_unsent_requests() const override { return has_unsent_requests_; }
    bool defers(const Tid& tid, std::function<void()> send_later) override;
    // Whether long payloads wait for the link, and it has taken a part within that time.
    bool is_sending(std::chrono::milliseconds patience);

    // --- For the session's reader ---

    // `is_known` says that the manager knows the session. Returns false if the part is malformed.
    bool on_response(const CallPart& part, bool is_known, Wakeups& sleepers);
    void wake(Wakeups& sleepers) const;
    // It answers a request that it refuses.
    Calls::Arrival on_request(const CallPart& part);
    void on_session_end(const std::string& why) override;

    // --- For the handlers ---

    // While many replies wait for the link, it returns true and posts the handler later.
    bool holds_back(const std::function<void(bool)>& handler);
    // Call it for a reply before respond(). Errors: as Calls::accept_reply.
    Result<void> accept_reply(const std::string& reply);
    void respond(uint64_t id, uint64_t request_bytes, Result<std::string> result,
                 std::optional<std::string_view> tag);

  private:
    friend class OutgoingCall;
    using Lock = std::unique_lock<std::mutex>;
    struct UnsentRequest {
        uint64_t id = 0;
        Tid tid;
        std::vector<std::function<void()>> messages = {};
    };

    Result<void> await_room(const OutgoingCall& call, uint64_t bytes, const CallTimes& times,
                            bool is_from_handler, Lock& lock);
    void send(const CallPart& part, Urgency urgency) const;
    void queue(const CallPart& head, std::string data, uint64_t request_bytes, Tid tid = {});
    void send_queued();
    void release_messages();
    void release_handlers();
    Error timed_out(bool at_deadline) const;

    const CallTags& tags_;
    Dispatcher& dispatcher_;  // It is not used once the session has ended.
    const uint64_t payload_bytes_max_;

    std::mutex mutex_;
    std::condition_variable has_room_;
    Calls calls_;
    std::vector<std::shared_ptr<OutgoingCall>> in_flight_;  // By id.
    std::optional<Error> end_;                              // It is set when the session has ended.
    bool is_sending_queued_ = false;                        // A task does, or waits for the link.
    // It is in the future unless that task waits for the link.
    std::atomic<OutgoingCall::Clock::time_point> full_since_ =
        OutgoingCall::Clock::time_point::max();
    std::atomic<bool> has_many_replies_ = false;
    std::vector<std::function<void(bool)>> held_back_;
    std::vector<UnsentRequest> unsent_requests_;  // Those with a transaction.
    std::atomic<bool> has_unsent_requests_ = false;
};

}  // namespace cinnabar::ipc
