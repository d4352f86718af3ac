// The handlers of a node, and the calls that other nodes make to them within sessions.
//
// The session's reader gathers a request and admits it to its transaction. A task runs the handler.
// The response of a transaction's call then waits for the manager, which may add a vote to it.
// Any thread may call any method. The mutex is never held during a call of another object.
#pragma once

#include <condition_variable>
#include <map>
#include <memory>
#include <mutex>
#include <string>

#include "cinnabar/rpc.hpp"
#include "ipc/session/call_tags.hpp"
#include "ipc/session/call_window.hpp"

namespace cinnabar::ipc {

class CallServer {
    struct Incoming;

  public:
    // What the server keeps for one session.
    struct Caller {
        const std::shared_ptr<Session> session;
        const Peer peer;
        CallWindow window = {};  // The server's mutex guards it.
        // Only the session's reader uses these requests, of which parts are missing.
        std::map<uint64_t, std::shared_ptr<Incoming>> partial = {};
    };

    // It calls its argument soon, with true in a thread that may block, or else with false.
    using RunHandler = std::function<void(std::function<void(bool has_thread)>)>;

    CallServer(const CallTags& tags, uint64_t payload_bytes_max, RunHandler run_soon)
        : tags_(tags), payload_bytes_max_(payload_bytes_max), run_soon_(std::move(run_soon)) {}

    // True while the calling thread runs a handler.
    static bool is_in_handler();

    // Errors: already_exists.
    Result<void> add_handler(const std::string& name, RpcHandler handler);

    // The session's reader calls these. The first returns false if the part is malformed.
    bool on_request(const std::shared_ptr<Caller>& caller, const v1::CallPart& part);
    static void on_session_end(Caller& caller) { caller.partial.clear(); }
    // As node::Transport. Returns false if the call is not one of this server's.
    bool reply(const commit::CallTag& call, const commit::ReplyTag& tag);

    // Refuses all further requests, and sends the responses that wait for a vote without it.
    void close();
    // After close(), waits until no handler runs.
    void await_handlers();

  private:
    struct Incoming {
        std::shared_ptr<Caller> caller;
        v1::CallPart request;  // Its first part, with the data so far.
        std::optional<TaggedCall> tag = {};
        Result<std::string> result = {};
    };

    Result<void> check_size(Caller& caller, const v1::CallPart& first);
    void dispatch(const std::shared_ptr<Incoming>& call);
    Result<void> admit(Incoming& call) const;
    void run(const std::shared_ptr<Incoming>& call, bool has_thread);
    Result<std::string> run_handler(const Incoming& call);
    void respond(const std::shared_ptr<Incoming>& call, std::optional<std::string> tag = {});
    void end_handler();

    const CallTags& tags_;
    const uint64_t payload_bytes_max_;
    const RunHandler run_soon_;

    std::mutex mutex_;
    std::condition_variable all_have_ended_;
    std::map<std::string, RpcHandler, std::less<>> handlers_;  // None is ever removed.
    std::map<CallName, std::shared_ptr<Incoming>> awaiting_votes_;
    size_t running_ = 0;
    bool is_closed_ = false;
};

}  // namespace cinnabar::ipc
