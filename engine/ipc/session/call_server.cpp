#include "ipc/session/call_server.hpp"

#include <utility>

#include "base/crash_place.hpp"
#include "base/memory_shortage.hpp"

namespace cinnabar::ipc {

namespace {

// Each may need a thread.
constexpr size_t kRunningHandlersMax = 768;

thread_local bool runs_handler = false;

// A name comes from another process, and may end up on a terminal.
std::string quoted_method(std::string name) {
    for (char& letter : name)
        if (static_cast<unsigned char>(letter) < ' ' || letter == '\x7f') letter = '?';
    return "'" + name + "'";
}

}  // namespace

Result<void> CallServer::add_handler(const std::string& name, RpcHandler handler) {
    const std::lock_guard lock(mutex_);
    if (handlers_.contains(name))
        return fail(Errc::already_exists,
                    "there is a handler named " + quoted_method(name) + " already");
    handlers_[name] = std::move(handler);
    return {};
}

// --- Requests -----------------------------------------------------------------------------------

void CallServer::dispatch(CallChannel& channel, const CallPart& head, std::string payload,
                          bool is_known) {
    node::Manager& manager = tags_.manager();
    auto call = std::make_unique<Incoming>(
        Incoming{channel.shared_from_this(), head.id, std::move(payload)});
    std::unique_lock lock(mutex_);
    const bool is_closed = is_closed_, is_full = running_++ >= kRunningHandlersMax;
    if (const auto found = handlers_.find(head.name); found != handlers_.end())
        call->handler = &*found;
    lock.unlock();
    const auto self = [&] { return "node " + text_of(manager.life().node); };
    const Result<void> admitted =
        is_closed ? fail(Errc::unavailable, self() + " is shutting down")
        : is_full
            ? manager.admission().refuse(node::Refused::limit, Errc::over_limit,
                                         self() + " runs " + std::to_string(kRunningHandlersMax) +
                                             " handlers, which is the limit: call it again later")
            : admit(*call, head.tag, is_known);
    if (!admitted) {
        call->result = fail(admitted.error());
        respond(*call);
        return end_handler();
    }
    if (call->handler == nullptr)
        call->result = fail(Errc::not_found, self() + " has no handler named " +
                                                 quoted_method(std::string(head.name)));
    dispatcher_->post_handler(task_for(call.release()));
}

// The Dispatcher runs each task once. With a plain pointer, the function needs no memory.
std::function<void(bool)> CallServer::task_for(Incoming* call) {
    return [this, call](bool has_thread) {
        if (!call->channel->holds_back(task_for(call)))
            run(std::unique_ptr<Incoming>(call), has_thread);
    };
}

Result<void> CallServer::admit(Incoming& call, std::optional<std::string_view> stated,
                               bool is_known) const {
    if (!stated) return {};
    auto tag = tags_.read(*stated);
    if (!tag) return fail(tag.error());
    const Peer& peer = call.channel->peer();
    if (tag->call.tag.caller != peer.life || tag->session != peer.session)
        return tags_.manager().admission().refuse(
            node::Refused::identity, Errc::permission,
            "node " + text_of(peer.life.node) + " makes a call in the name of another session");
    if (!is_known) return CallTags::session_has_ended(peer.life);
    return tags_.manager().remote().admit(tag->call).map([&] { call.tag = std::move(*tag); });
}

// --- Handlers -----------------------------------------------------------------------------------

bool CallServer::is_in_handler() {
    return runs_handler;
}

void CallServer::run(std::unique_ptr<Incoming> call, bool has_thread) {
    node::Manager& manager = tags_.manager();
    runs_handler = true;
    if (call->handler != nullptr)
        call->result = has_thread
                           ? run_handler(*call)
                           : manager.admission().refuse(
                                 node::Refused::limit, Errc::over_limit,
                                 "node " + text_of(manager.life().node) +
                                     " gets no thread for another handler: call it again later, "
                                     "or raise its limit (ulimit -u, pids.max)");
    runs_handler = false;
    if (!call->tag) {
        respond(*call);
        return end_handler();
    }
    const commit::CallTag tag = call->tag->call.tag;
    // After an error the caller will probably abort, so the vote is not worth a force.
    const EarlyVote early =
        call->result ? tags_.early_vote(tag, call->handler->first) : EarlyVote::off;
    std::unique_lock lock(mutex_);
    if (!is_closed_) spare_.find_or_add(awaiting_votes_, name_of(tag)).swap(call);
    lock.unlock();
    has_thread ? runner_->run(manager.remote().end_call(tag, early))
               : manager.remote().leave(tag, early, node::Services::elsewhere);
    if (call) respond(*call);
    end_handler();
}

// A transaction is doomed if its handler may have stopped halfway, or if the reply is withheld.
Result<std::string> CallServer::run_handler(const Incoming& call) {
    node::Manager& manager = tags_.manager();
    const std::string& name = call.handler->first;
    const Tid tid = call.tag ? call.tag->call.tag.tid : Tid{};
    const auto doom = [&](Errc code, const std::string& what) {
        if (tid) manager.doom(tid);
        return fail(code, "the handler " + quoted_method(name) + " of node " +
                              text_of(manager.life().node) + " " + what);
    };
    struct {
        const CallTags& tags;
        const Peer& peer;
        std::optional<Result<Work>> work;  // It keeps the breadcrumbs while the handler runs.
    } standing{tags_, call.channel->peer(), {}};
    const auto client = [&standing]() -> Result<Tid> {
        if (!standing.work)
            standing.work.emplace(
                standing.tags.enter_standing(standing.peer.life, standing.peer.session));
        return standing.work->map(&Work::tid);
    };
    try {
        const Attachment attached(tid);
        std::optional<HandlerTurns::Handler> turns;
        if (tid) turns.emplace(tags_.turns(), CallTags::handler_of(*call.tag, name));
        if (auto begun = tid ? turns->attach() : Result<void>(); !begun)
            return fail(std::move(begun.error()));
        Result<std::string> result = [&] {
            const OnMemoryShortage throws(OnMemoryShortage::fail);
            return call.handler->second({call.payload, tid, call.channel->peer().life, client});
        }();
        if (!result) return result;
        if (result->size() <= payload_bytes_max_) {
            const Result<void> accepted = call.channel->accept_reply(*result);
            if (accepted) return result;
            return doom(accepted.error().code, "has lost its reply: " + accepted.error().message);
        }
        return doom(Errc::record_too_large,
                    "returned " + std::to_string(result->size()) + " bytes; the limit is " +
                        std::to_string(payload_bytes_max_) + ": raise payload_bytes_max");
    } catch (const Error& thrown) {
        if (tid) manager.doom(tid);
        return fail(thrown);
    } catch (const std::exception& thrown) {
        return doom(Errc::failed, std::string("threw: ") + thrown.what());
    } catch (...) {
        return doom(Errc::failed, "threw");
    }
}

void CallServer::end_handler() {
    const std::lock_guard lock(mutex_);
    if (--running_ == 0) all_have_ended_.notify_all();
}

// --- Responses ----------------------------------------------------------------------------------

bool CallServer::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    std::unique_lock lock(mutex_);
    const auto awaiting = awaiting_votes_.find(name_of(call));
    if (awaiting == awaiting_votes_.end()) return false;
    const std::unique_ptr<Incoming> incoming = std::move(awaiting->second);
    spare_.erase(awaiting_votes_, awaiting);
    lock.unlock();
    crash_place("reply");
    ProtoWriter bytes;
    const bool fits = tags_.encode_reply(call.tid, tag, bytes);
    respond(*incoming, fits ? std::optional(bytes.view()) : std::nullopt);
    crash_place("replied");
    return true;
}

void CallServer::respond(Incoming& call, std::optional<std::string_view> tag) {
    call.channel->respond(call.id, call.payload.size(), std::move(call.result), tag);
}

void CallServer::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    const auto awaiting = std::exchange(awaiting_votes_, {});
    lock.unlock();
    for (const auto& [name, call] : awaiting) respond(*call);
}

bool CallServer::has_handlers() {
    const std::lock_guard lock(mutex_);
    return running_ != 0;
}

void CallServer::await_handlers() {
    std::unique_lock lock(mutex_);
    all_have_ended_.wait(lock, [this] { return running_ == 0; });
}

}  // namespace cinnabar::ipc
