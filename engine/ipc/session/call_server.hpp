// The handlers of a node, and the calls that other nodes make to them within sessions.
//
// The session's reader admits a request to its transaction. A task runs the handler.
// The response of a transaction's call then waits for the manager, which may add a vote to it.
// Any thread may call any method. The mutex is never held during a call of another object.
#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "cinnabar/rpc.hpp"
#include "ipc/session/action_runner.hpp"
#include "ipc/session/call_channel.hpp"

namespace cinnabar::ipc {

class CallServer {
  public:
    CallServer(const CallTags& tags, uint64_t payload_bytes_max)
        : tags_(tags), payload_bytes_max_(payload_bytes_max) {}
    void open(Dispatcher& dispatcher, ActionRunner& runner) {
        dispatcher_ = &dispatcher;
        runner_ = &runner;
    }

    // True while the calling thread runs a handler.
    static bool is_in_handler();

    // Errors: already_exists.
    Result<void> add_handler(const std::string& name, RpcHandler handler);

    // The session's reader calls it. `is_known` says that the manager knows the session.
    void dispatch(CallChannel& channel, const CallPart& head, std::string payload, bool is_known);
    // As node::Transport. Returns false if the call is not one of this server's.
    bool reply(const commit::CallTag& call, const commit::ReplyTag& tag);

    // Refuses all further requests, and sends the responses that wait for a vote without it.
    void close();
    // After close(), waits until no handler runs.
    void await_handlers();
    bool has_handlers();

  private:
    using Handlers = std::map<std::string, RpcHandler, std::less<>>;
    struct Incoming {
        std::shared_ptr<CallChannel> channel;
        uint64_t id = 0;
        std::string payload;
        const Handlers::value_type* handler = nullptr;  // Without one, the result is set already.
        std::optional<TaggedCall> tag = {};
        Result<std::string> result = {};
    };

    Result<void> admit(Incoming& call, std::optional<std::string_view> stated, bool is_known) const;
    std::function<void(bool)> task_for(Incoming* call);
    void run(std::unique_ptr<Incoming> call, bool has_thread);
    Result<std::string> run_handler(const Incoming& call);
    static void respond(Incoming& call, std::optional<std::string_view> tag = {});
    void end_handler();

    const CallTags& tags_;
    const uint64_t payload_bytes_max_;
    Dispatcher* dispatcher_ = nullptr;
    ActionRunner* runner_ = nullptr;

    std::mutex mutex_;
    std::condition_variable all_have_ended_;
    Handlers handlers_;  // None is ever removed.
    std::map<CallName, std::unique_ptr<Incoming>> awaiting_votes_;
    SpareNodes<decltype(awaiting_votes_)> spare_;
    size_t running_ = 0;
    bool is_closed_ = false;
};

}  // namespace cinnabar::ipc
