#include "ipc/session/call_server.hpp"

#include <utility>

#include "base/crash_place.hpp"
#include "ipc/session/call_parts.hpp"
#include "ipc/session/message_arena.hpp"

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

bool CallServer::on_request(const std::shared_ptr<Caller>& caller, const v1::CallPart& part) {
    const auto known = caller->partial.find(part.id());
    std::shared_ptr<Incoming> call;
    if (!part.has_size()) {
        if (known == caller->partial.end()) return true;  // The request was refused.
        call = std::move(caller->partial.extract(known).mapped());
        *call->request.mutable_data() += part.data();
    } else if (known != caller->partial.end() || part.name().size() > kMethodNameBytesMax) {
        return false;
    } else if (const auto fits = check_size(*caller, part); !fits) {
        send_error(*caller->session, part.id(), fits.error());
        return true;
    } else {
        call = std::make_shared<Incoming>(Incoming{caller, part});
    }
    const uint64_t received = call->request.data().size();
    if (received < call->request.size()) caller->partial[part.id()] = call;
    if (received == call->request.size()) dispatch(call);
    return received <= call->request.size();
}

// After a success the request counts in the caller's window.
Result<void> CallServer::check_size(Caller& caller, const v1::CallPart& first) {
    if (first.size() > payload_bytes_max_)
        return fail(Errc::record_too_large,
                    "a request of " + std::to_string(first.size()) + " bytes; the limit of node " +
                        text_of(tags_.manager().life().node) + " is " +
                        std::to_string(payload_bytes_max_) + ": raise its payload_bytes_max");
    const std::lock_guard lock(mutex_);
    if (!caller.window.has_reserve_for(first.size()))
        return fail(Errc::over_limit, "the caller has too many calls in flight");
    caller.window.add(first.size());
    return {};
}

void CallServer::dispatch(const std::shared_ptr<Incoming>& call) {
    node::Manager& manager = tags_.manager();
    std::unique_lock lock(mutex_);
    const bool is_closed = is_closed_, is_full = running_++ >= kRunningHandlersMax;
    lock.unlock();
    const auto self = [&] { return "node " + text_of(manager.life().node); };
    const Result<void> admitted =
        is_closed ? fail(Errc::unavailable, self() + " is shutting down")
        : is_full
            ? manager.admission().refuse(node::Refused::limit, Errc::over_limit,
                                         self() + " runs " + std::to_string(kRunningHandlersMax) +
                                             " handlers, which is the limit: call it again later")
            : admit(*call);
    if (!admitted) {
        call->result = fail(admitted.error());
        respond(call);
        return end_handler();
    }
    run_soon_([this, call](bool has_thread) { run(call, has_thread); });
}

Result<void> CallServer::admit(Incoming& call) const {
    if (!call.request.has_tag()) return {};
    const auto tag = tags_.read(call.request.tag());
    if (!tag) return fail(tag.error());
    const Peer& peer = call.caller->peer;
    if (tag->call.tag.caller != peer.life || tag->session != peer.session)
        return tags_.manager().admission().refuse(
            node::Refused::identity, Errc::permission,
            "node " + text_of(peer.life.node) + " makes a call in the name of another session");
    return tags_.admit(*tag).map([&] { call.tag = *tag; });
}

// --- Handlers -----------------------------------------------------------------------------------

bool CallServer::is_in_handler() {
    return runs_handler;
}

void CallServer::run(const std::shared_ptr<Incoming>& call, bool has_thread) {
    node::Manager& manager = tags_.manager();
    runs_handler = true;
    call->result = has_thread ? run_handler(*call)
                              : manager.admission().refuse(
                                    node::Refused::limit, Errc::over_limit,
                                    "node " + text_of(manager.life().node) +
                                        " gets no thread for another handler: call it again later, "
                                        "or raise its limit (ulimit -u, pids.max)");
    runs_handler = false;
    if (!call->tag) {
        respond(call);
        return end_handler();
    }
    const commit::CallTag& tag = call->tag->call.tag;
    std::unique_lock lock(mutex_);
    const bool is_closed = is_closed_;
    if (!is_closed) awaiting_votes_[name_of(tag)] = call;
    lock.unlock();
    // After an error the caller will probably abort, so the vote is not worth a force.
    manager.leave(
        tag, call->result ? tags_.early_vote(tag, call->request.name()) : EarlyVote::off,
        has_thread ? node::Manager::Services::in_this_thread : node::Manager::Services::elsewhere);
    if (is_closed) respond(call);
    end_handler();
}

// A transaction is doomed if its handler may have stopped halfway, or if the reply is withheld.
Result<std::string> CallServer::run_handler(const Incoming& call) {
    node::Manager& manager = tags_.manager();
    const std::string& name = call.request.name();
    std::unique_lock lock(mutex_);
    const auto found = handlers_.find(name);
    const RpcHandler* const handler = found == handlers_.end() ? nullptr : &found->second;
    lock.unlock();
    if (handler == nullptr)
        return fail(Errc::not_found, "node " + text_of(manager.life().node) +
                                         " has no handler named " + quoted_method(name));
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
    } standing{tags_, call.caller->peer, {}};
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
        Result<std::string> result =
            (*handler)({call.request.data(), tid, call.caller->peer.life, client});
        if (!result || result->size() <= payload_bytes_max_) return result;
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
    const auto awaiting = awaiting_votes_.extract(name_of(call));
    lock.unlock();
    if (!awaiting) return false;
    crash_place("reply");
    respond(awaiting.mapped(), tags_.encode_reply(call.tid, tag));
    crash_place("replied");
    return true;
}

// A long response waits for the session, so it gets a task of its own: the caller may be a reader.
void CallServer::respond(const std::shared_ptr<Incoming>& call, std::optional<std::string> tag) {
    auto send = [this, call, tag = std::move(tag)]() mutable {
        const Result<std::string>& result = call->result;
        MessageArena arena;
        auto& packet = arena.make<v1::Packet>();
        v1::CallPart& response = *packet.mutable_response();
        response.set_id(call->request.id());
        if (tag) response.set_tag(std::move(*tag));
        if (!result) {
            const Errc code = result.error().code;
            response.set_error(static_cast<int32_t>(code == Errc{} ? Errc::failed : code));
        }
        const std::string_view data =
            result ? *result : std::string_view(result.error().message).substr(0, kPartBytesMax);
        send_in_parts(*call->caller->session, packet, data, [this, &call] {
            const std::lock_guard lock(mutex_);
            call->caller->window.remove(call->request.size());
        });
    };
    if (call->result && call->result->size() > kPartBytesMax)
        tags_.manager().executor().run_soon(std::move(send));
    else
        send();
}

void CallServer::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    const auto awaiting = std::exchange(awaiting_votes_, {});
    lock.unlock();
    for (const auto& [name, call] : awaiting) respond(call);
}

void CallServer::await_handlers() {
    std::unique_lock lock(mutex_);
    all_have_ended_.wait(lock, [this] { return running_ == 0; });
}

}  // namespace cinnabar::ipc
