// The calls that this node makes within one session. Any thread may call any method. The mutex is
// never held during a call of another object.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>

#include "ipc/session/call_tags.hpp"
#include "ipc/session/call_window.hpp"

namespace cinnabar::ipc {

class CallClient;

// As the arguments of RpcNode::start_call.
struct CallTimes {
    std::optional<std::chrono::milliseconds> timeout = {}, for_room = {};
};

// One call, until its response has arrived or its session has ended.
class OutgoingCall {
  public:
    using Clock = std::chrono::steady_clock;

    explicit OutgoingCall(std::shared_ptr<CallClient> client) : client_(std::move(client)) {}

    // As RpcCall::wait. Call this or abandon(), once.
    Result<std::string> wait();
    void abandon();
    bool wait_for(std::chrono::milliseconds time);

  private:
    friend class CallClient;

    bool wait_until(Clock::time_point end);
    // Only the first call counts. It tells the manager, and then wakes the caller.
    void finish(Result<std::string> result, std::optional<std::string_view> reply_tag = {});

    const std::shared_ptr<CallClient> client_;
    std::optional<TaggedCall> tag_;
    Clock::time_point deadline_;
    bool ends_with_transaction_ = false;  // The deadline is that of the transaction.
    uint64_t request_bytes_ = 0;

    // Only the session's reader uses these.
    std::optional<v1::CallPart> response_;  // Its first part, with the data so far.
    uint64_t missing_bytes_ = 0;

    std::atomic<bool> is_finishing_ = false, is_done_ = false;
    std::mutex mutex_;
    std::condition_variable done_;
    bool is_sleeping_ = false;  // The caller is in wait_until().
    Result<std::string> result_;
};

class CallClient : public std::enable_shared_from_this<CallClient> {
  public:
    CallClient(std::shared_ptr<Session> session, const Peer& peer, const CallTags& tags,
               uint64_t payload_bytes_max)
        : session_(std::move(session)),
          peer_(peer),
          tags_(tags),
          payload_bytes_max_(payload_bytes_max) {}

    // As RpcNode::start_call.
    Result<std::shared_ptr<OutgoingCall>> start(std::string_view name, std::string_view payload,
                                                const CallTimes& times, bool is_from_handler);

    // The session's reader calls these. The first returns false if the part is malformed.
    bool on_response(const v1::CallPart& part);
    void on_session_end(const std::string& why);

  private:
    friend class OutgoingCall;

    Result<void> await_room(const OutgoingCall& call, const Tid& tid, const CallTimes& times,
                            bool is_from_handler);
    void free_room(uint64_t request_bytes);
    Error timed_out(bool at_deadline) const;

    const std::shared_ptr<Session> session_;
    const Peer peer_;
    const CallTags& tags_;
    const uint64_t payload_bytes_max_;

    std::mutex mutex_;
    std::condition_variable has_room_;
    CallWindow window_;
    std::map<uint64_t, std::shared_ptr<OutgoingCall>> in_flight_;
    uint64_t last_id_ = 0;
    std::optional<Error> end_;  // It is set when the session has ended.
};

}  // namespace cinnabar::ipc
