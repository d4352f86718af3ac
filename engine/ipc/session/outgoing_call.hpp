// One call of this node, until its response has arrived, its caller has given up, or its session
// has ended. The CallChannel takes it through its stages.
#pragma once

#include <chrono>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "ipc/core/wire.hpp"
#include "wait/waits.hpp"

namespace cinnabar::ipc {

class CallChannel;

// As the arguments of RpcNode::start_call.
struct CallRequest {
    // A worker is a thread of the program that is within a handler (RpcRequest::within).
    enum class Caller : uint8_t { program, worker, handler };

    std::string_view name, payload;
    std::optional<std::chrono::milliseconds> timeout = {}, time_for_room = {};
    bool may_block = true;  // Otherwise a copy of it waits for room.
    Caller caller = Caller::program;
};

class OutgoingCall final : public detail::Wait<std::string> {
  public:
    OutgoingCall(std::shared_ptr<CallChannel> channel, const Tid& tid, Time began, Time deadline)
        : channel_(std::move(channel)), tid_(tid), began_(began), deadline_(deadline) {}

    // As RpcCall. Call one of the first three, once.
    Result<std::string> wait();
    // Call Waits::enter first.
    PendingWait wait_async(Done done);
    void abandon();
    bool wait_for(std::chrono::milliseconds time);
    detail::Waits& waits() const;

  private:
    friend class CallChannel;
    using Queue = std::list<std::shared_ptr<OutgoingCall>>;
    enum class Stage : uint8_t { queued, sending, in_flight, over };

    // What a call needs while it waits for room in the window. Its transaction is held meanwhile
    // (Remote::hold), and knows nothing of the call, so it can end without the callee.
    struct Unsent {
        std::string name, copy;
        std::string_view payload;
        Lineage lineage = {};
        Queue* queue = nullptr;
        Queue::iterator place = {};
        Result<void> sent = {};
        Completion has_left = {};  // It has been sent, or `sent` says why not.
    };

    void interrupt(Why why) override;
    void schedule_report() override;
    Error timed_out() const;
    void time_out();
    bool wait_until(Time end);
    bool sleep_until(Time end);
    // Only the first call counts. It tells the manager, and then the caller.
    // A reply's tag is given only while the manager knows the session.
    void end(Wakeups& sleepers, Result<std::string> result,
             std::optional<std::string_view> reply_tag = {});
    void end(const Error& error);

    const std::shared_ptr<CallChannel> channel_;
    const Tid tid_;
    // These do not change once the call has been returned to its caller.
    const Time began_;
    std::optional<OccupiedThread> waiting_thread_;
    Time deadline_;
    bool ends_with_transaction_ = false;  // The deadline is that of the transaction.
    std::unique_ptr<Unsent> unsent_;
    bool is_known_to_have_ended_ = false;  // wait_for() has told the caller so.

    // The channel's mutex guards these. The thread that sends the call sets the tag.
    Stage stage_ = Stage::sending;
    uint64_t id_ = 0;
    std::unique_ptr<Error> interruption_;  // It has come while the call was being sent.
    std::optional<TaggedCall> tag_;
};

}  // namespace cinnabar::ipc
