#include "ipc/grpc/calls.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/crash_place.hpp"
#include "cinnabar/grpc.hpp"
#include "ipc/grpc/credentials.hpp"
#include "locks/occupied_thread.hpp"

namespace cinnabar::ipc {

using grpc::experimental::ClientRpcInfo;
using grpc::experimental::InterceptionHookPoints;
using grpc::experimental::Interceptor;
using grpc::experimental::InterceptorBatchMethods;
using grpc::experimental::ServerRpcInfo;

using Services = node::Services;

namespace {

constexpr const char* kCallKey = "cinnabar-call-bin";
constexpr const char* kReplyKey = "cinnabar-reply-bin";
// It accompanies the reply of a handler that has written.
constexpr const char* kWrittenKey = "cinnabar-written";

std::optional<std::string_view> value_at(
    const std::multimap<grpc::string_ref, grpc::string_ref>& metadata, const char* key) {
    const auto found = metadata.find(key);
    if (found == metadata.end()) return {};
    return std::string_view(found->second.data(), found->second.size());
}

// An asynchronous server interleaves its handlers in one thread. The one that this thread has left
// unfinished could not go on while the thread waited for its turns.
Result<void> attach_thread(const std::shared_ptr<HandlerTurns::Handler>& handler) {
    thread_local std::shared_ptr<HandlerTurns::Handler> attached;
    if (attached && attached != handler) attached->give_up_turns();
    attached = handler;
    note_server_thread();
    return handler->attach();
}

}  // namespace

// --- where calls leave --------------------------------------------------------------------------

// What the calling thread works for says which transaction a call belongs to. It is counted when
// the stub makes it, and once more when its status has come, or never will.
class ClientCall final : public Interceptor {
  public:
    ClientCall(GrpcCalls& calls, const std::string& address) : calls_(calls) {
        refusal_ = count(address);
    }
    ~ClientCall() override { has_returned({}, true); }

    void Intercept(InterceptorBatchMethods* methods) override {
        if (methods->QueryInterceptionHookPoint(
                InterceptionHookPoints::PRE_SEND_INITIAL_METADATA) &&
            call_)
            methods->GetSendInitialMetadata()->emplace(kCallKey, call_->tag);
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::POST_RECV_STATUS)) {
            if (refusal_)
                *methods->GetRecvStatus() = *refusal_;
            else if (call_)
                on_status(*methods);
        }
        // A cancel comes from any thread, and cannot be hijacked.
        const bool is_cancel =
            methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_CANCEL);
        if (refusal_ && !is_cancel) return refuse(methods);
        methods->Proceed();
    }

  private:
    // Why the call cannot be.
    std::optional<grpc::Status> count(const std::string& address) {
        auto made = calls_.host_.begin_call(address);
        if (!made) return status_of(made.error());
        call_ = std::move(*made);
        return {};
    }

    // Nothing of it leaves this process. Of a stream nothing can be written, nor read.
    void refuse(InterceptorBatchMethods* methods) {
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_MESSAGE))
            methods->FailHijackedSendMessage();
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_RECV_MESSAGE))
            methods->FailHijackedRecvMessage();
        if (std::exchange(is_hijacked_, true))
            methods->Proceed();
        else
            methods->Hijack();
    }

    // The client may fail a call that has succeeded at the server, as for a reply that is too long.
    // That reply counts as lost.
    void on_status(InterceptorBatchMethods& methods) {
        const auto& metadata = *methods.GetRecvTrailingMetadata();
        const bool has_failed = !methods.GetRecvStatus()->ok();
        const bool is_lost = has_failed && value_at(metadata, kWrittenKey);
        has_returned(is_lost ? std::nullopt : value_at(metadata, kReplyKey), has_failed);
    }

    void has_returned(std::optional<std::string_view> stated, bool has_failed) {
        if (const auto call = std::exchange(call_, std::nullopt))
            calls_.host_.end_call(call->call, stated, has_failed);
    }

    GrpcCalls& calls_;
    std::optional<GrpcHost::Outgoing> call_;
    std::optional<grpc::Status> refusal_;
    bool is_hijacked_ = false;
};

// --- where they arrive --------------------------------------------------------------------------

// An interceptor cannot keep a handler from running. So a call that is refused runs, and finds no
// transaction; whatever it answers, its caller hears the refusal.
class ServerCall final : public Interceptor {
  public:
    ServerCall(GrpcCalls& calls, ServerRpcInfo& info)
        : calls_(calls), info_(info), context_(*info.server_context()) {}
    ~ServerCall() override {
        if (is_handled_) end_handling();
        if (!is_inside_) return;
        calls_.host_.check_writes(call_.call.tag.tid, turns_.get(), true);
        calls_.host_.leave(call_.call.tag, {}, Services::elsewhere);
    }

    const Result<Tid>& tid() const { return tid_; }
    const std::shared_ptr<HandlerTurns::Handler>& turns() const { return turns_; }
    Result<Tid> client() {
        if (!tid_) return tid_;
        if (!standing_) standing_.emplace(calls_.host_.enter_standing(call_));
        return standing_->map([](const auto& work) { return work->tid(); });
    }

    void Intercept(InterceptorBatchMethods* methods) override {
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::POST_RECV_INITIAL_METADATA))
            if (const auto stated = value_at(*methods->GetRecvInitialMetadata(), kCallKey))
                admit(*stated);
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_STATUS) &&
            is_handled_) {
            end_handling();
            if (!tid_) methods->ModifySendStatus(status_of(tid_.error()));
            if (is_inside_) return leave(methods);
        }
        methods->Proceed();
    }

  private:
    void admit(std::string_view stated) {
        tid_ = try_to_admit(stated);
        is_inside_ = tid_.has_value();
        is_handled_ = true;
        std::lock_guard lock(calls_.mutex_);
        calls_.handled_[&context_] = this;
    }
    Result<Tid> try_to_admit(std::string_view stated) {
        const auto other = calls_.trust_.is_plain() ? nullptr : context_.auth_context();
        const auto call = calls_.host_.read_tag(stated, identity_of(other.get()));
        if (!call) return fail(call.error());
        call_ = *call;
        // gRPC carries a call's timeout by itself.
        if (const auto end = context_.deadline();
            end != std::chrono::system_clock::time_point::max())
            call_.call.timeout = node::timeout_of(end - std::chrono::system_clock::now());
        // The client of a stream may wait for another call before it lets the stream end.
        const bool takes_turns = info_.type() == ServerRpcInfo::Type::UNARY;
        return calls_.host_.admit(call_, method(), takes_turns).map([&](auto handler) {
            turns_ = std::move(handler);
            return call_.call.tag.tid;
        });
    }
    const char* method() const { return info_.method() == nullptr ? "" : info_.method(); }

    // gRPC may keep this longer than the context, in whose place there is another one then.
    void end_handling() {
        is_handled_ = false;
        standing_.reset();
        if (turns_) turns_->end();
        std::lock_guard lock(calls_.mutex_);
        const auto handled = calls_.handled_.find(&context_);
        if (handled != calls_.handled_.end() && handled->second == this)
            calls_.handled_.erase(handled);
    }

    // The status waits until GrpcCalls::reply says what goes with it.
    void leave(InterceptorBatchMethods* methods) {
        is_inside_ = false;
        // Once it is among those that leave, another thread may let it go, and this object with it.
        const commit::CallTag tag = call_.call.tag;
        const std::string name = method();
        const Services called = services_called();
        GrpcHost& host = calls_.host_;
        const bool has_written =
            host.check_writes(tag.tid, turns_.get(), !methods->GetSendStatus().ok());
        bool is_closed = false;
        {
            std::lock_guard lock(calls_.mutex_);
            is_closed = calls_.is_closed_;
            if (!is_closed) calls_.leaving_[name_of(tag)] = {methods, has_written};
        }
        host.leave(tag, name, called);
        if (is_closed) methods->Proceed();
    }

    // A callback service ends its calls in threads of gRPC.
    Services services_called() const {
        const auto* callback = dynamic_cast<const grpc::CallbackServerContext*>(&context_);
        return callback != nullptr ? Services::elsewhere : Services::in_this_thread;
    }

    GrpcCalls& calls_;
    ServerRpcInfo& info_;
    const grpc::ServerContextBase& context_;
    TaggedCall call_;
    Result<Tid> tid_;
    // It keeps the client's breadcrumbs while the handler runs.
    std::optional<Result<std::shared_ptr<Work>>> standing_;
    std::shared_ptr<HandlerTurns::Handler> turns_;
    bool is_handled_ = false;
    bool is_inside_ = false;  // counted in, and not out yet
};

void GrpcCalls::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    Leaving status;
    {
        std::lock_guard lock(mutex_);
        const auto leaving = leaving_.extract(name_of(call));
        if (!leaving) return;  // its handler was given up
        status = leaving.mapped();
    }
    if (auto bytes = host_.encode_reply(call.tid, tag, status.has_written))
        status.methods->GetSendTrailingMetadata()->emplace(kReplyKey, std::move(*bytes));
    if (status.has_written && !tag.doom)
        status.methods->GetSendTrailingMetadata()->emplace(kWrittenKey, "1");
    crash_place("reply");
    status.methods->Proceed();
    crash_place("replied");
}

void GrpcCalls::close() {
    decltype(leaving_) leaving;
    {
        std::lock_guard lock(mutex_);
        is_closed_ = true;
        leaving.swap(leaving_);
    }
    for (const auto& [name, status] : leaving) status.methods->Proceed();
}

Result<ServerCall*> GrpcCalls::handled_in(const grpc::ServerContextBase& context) const {
    std::lock_guard lock(mutex_);
    const auto call = handled_.find(&context);
    if (call == handled_.end())
        return fail(Errc::not_found,
                    "the call belongs to no transaction: the caller is not attached to one, or "
                    "does not use a node's channel");
    return call->second;
}

Result<Tid> GrpcCalls::current(const grpc::ServerContextBase& context) const {
    return handled_in(context).and_then([](ServerCall* call) {
        return call->tid().and_then(
            [&](const Tid& tid) { return attach_thread(call->turns()).map([&] { return tid; }); });
    });
}
Result<Tid> GrpcCalls::client(const grpc::ServerContextBase& context) const {
    return handled_in(context).and_then([](ServerCall* call) { return call->client(); });
}

// --- factories ----------------------------------------------------------------------------------

std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface> GrpcCalls::client_side(
    const std::string& address) {
    struct Factory final : grpc::experimental::ClientInterceptorFactoryInterface {
        Factory(GrpcCalls& calls_of, std::string to) : calls(calls_of), address(std::move(to)) {}
        Interceptor* CreateClientInterceptor(ClientRpcInfo*) override {
            return new ClientCall(calls, address);
        }
        GrpcCalls& calls;
        const std::string address;
    };
    return std::make_unique<Factory>(*this, address);
}

std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> GrpcCalls::server_side() {
    struct Factory final : grpc::experimental::ServerInterceptorFactoryInterface {
        explicit Factory(GrpcCalls& calls_of) : calls(calls_of) {}
        Interceptor* CreateServerInterceptor(ServerRpcInfo* info) override {
            return new ServerCall(calls, *info);
        }
        GrpcCalls& calls;
    };
    return std::make_unique<Factory>(*this);
}

std::shared_ptr<grpc::AuthMetadataProcessor> GrpcCalls::doorkeeper() {
    struct Doorkeeper final : grpc::AuthMetadataProcessor {
        explicit Doorkeeper(GrpcCalls& calls_of) : calls(calls_of) {}
        bool IsBlocking() const override { return false; }
        grpc::Status Process(const InputMetadata& metadata, grpc::AuthContext* other,
                             OutputMetadata*, OutputMetadata*) override {
            const auto stated = value_at(metadata, kCallKey);
            if (!stated) return grpc::Status::OK;
            const auto call = calls.host_.read_tag(*stated, identity_of(other));
            return call ? grpc::Status::OK : status_of(call.error());
        }
        GrpcCalls& calls;
    };
    return std::make_shared<Doorkeeper>(*this);
}

}  // namespace cinnabar::ipc
