#include "ipc/calls.hpp"

#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/crash_place.hpp"
#include "cinnabar/grpc.hpp"
#include "ipc/peers.hpp"
#include "ipc/trust.hpp"
#include "ipc/wire.hpp"

namespace cinnabar::ipc {

using grpc::experimental::ClientRpcInfo;
using grpc::experimental::InterceptionHookPoints;
using grpc::experimental::Interceptor;
using grpc::experimental::InterceptorBatchMethods;
using grpc::experimental::ServerRpcInfo;

using Services = node::Manager::Services;

namespace {

constexpr const char* kCallKey = "cinnabar-call-bin";
constexpr const char* kReplyKey = "cinnabar-reply-bin";

std::optional<std::string_view> value_at(
    const std::multimap<grpc::string_ref, grpc::string_ref>& metadata, const char* key) {
    const auto found = metadata.find(key);
    if (found == metadata.end()) return {};
    return std::string_view(found->second.data(), found->second.size());
}

}  // namespace

// --- where calls leave --------------------------------------------------------------------------

// What the calling thread works for says which transaction a call belongs to. It is counted before
// it leaves, and once more when its status has come, or never will.
class ClientCall final : public Interceptor {
  public:
    ClientCall(Calls& calls, const std::string& address) : calls_(calls), address_(address) {}
    ~ClientCall() override { has_returned({}); }

    void Intercept(InterceptorBatchMethods* methods) override {
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_INITIAL_METADATA))
            refusal_ = tag(*methods->GetSendInitialMetadata());
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::POST_RECV_STATUS)) {
            if (refusal_)
                *methods->GetRecvStatus() = *refusal_;
            else if (call_)
                has_returned(value_at(*methods->GetRecvTrailingMetadata(), kReplyKey));
        }
        if (refusal_) return refuse(methods);
        methods->Proceed();
    }

  private:
    // Why the call cannot be.
    std::optional<grpc::Status> tag(std::multimap<std::string, std::string>& metadata) {
        const Tid tid = current_tid();
        if (!tid) return {};
        const auto peer = calls_.peers_.find(address_);
        if (!peer)
            return grpc::Status(grpc::StatusCode::UNAVAILABLE, "no node answers at " + address_);
        const auto made = calls_.manager_->make_call(tid, peer->life, peer->can_coordinate);
        if (!made) return status_of(made.error());
        call_ = TaggedCall{*made, peer->session};
        metadata.emplace(kCallKey, encode(*call_));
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

    void has_returned(std::optional<std::string_view> stated) {
        const auto call = std::exchange(call_, std::nullopt);
        if (!call) return;
        const commit::CallTag& tag = call->call.tag;
        const auto reply = stated ? decode_reply(*stated) : std::nullopt;
        const auto tell = [&](const std::optional<commit::ReplyTag>& heard) {
            calls_.manager_->call_returned(tag, heard, Services::elsewhere);
        };
        if (!calls_.peers_.during(tag.callee, call->session, [&] { tell(reply); })) tell({});
    }

    Calls& calls_;
    const std::string& address_;
    std::optional<TaggedCall> call_;
    std::optional<grpc::Status> refusal_;
    bool is_hijacked_ = false;
};

// --- where they arrive --------------------------------------------------------------------------

// An interceptor cannot keep a handler from running. So a call that is refused runs, and finds no
// transaction; whatever it answers, its caller hears the refusal.
class ServerCall final : public Interceptor {
  public:
    ServerCall(Calls& calls, ServerRpcInfo& info)
        : calls_(calls), info_(info), context_(*info.server_context()) {}
    ~ServerCall() override {
        if (!is_handled_) return;
        {
            // gRPC may keep this longer than the context, in whose place there is another one then.
            std::lock_guard lock(calls_.mutex_);
            const auto handled = calls_.handled_.find(&context_);
            if (handled != calls_.handled_.end() && handled->second == this)
                calls_.handled_.erase(handled);
        }
        if (is_inside_) calls_.manager_->leave(call_.call.tag, EarlyVote::off, Services::elsewhere);
    }

    const Result<Tid>& tid() const { return tid_; }

    void Intercept(InterceptorBatchMethods* methods) override {
        if (methods->QueryInterceptionHookPoint(InterceptionHookPoints::POST_RECV_INITIAL_METADATA))
            if (const auto stated = value_at(*methods->GetRecvInitialMetadata(), kCallKey))
                admit(*stated);
        if (is_handled_ &&
            methods->QueryInterceptionHookPoint(InterceptionHookPoints::PRE_SEND_STATUS)) {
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
        const auto call = decode_call(stated);
        if (!call) return fail(Errc::invalid_argument, "the call's tag cannot be read");
        call_ = *call;
        const commit::CallTag& tag = call_.call.tag;
        if (!calls_.trust_.is(*context_.auth_context(), tag.caller.node))
            return fail(Errc::permission, "the certificate is not that of node " +
                                              text_of(tag.caller.node) + ", which calls");
        Result<void> admitted;
        if (!calls_.peers_.during(tag.caller, call_.session,
                                  [&] { admitted = calls_.manager_->admit(call_.call); }))
            return fail(Errc::ended, "the session with node " + text_of(tag.caller.node) +
                                         " in which the call was made has ended");
        if (!admitted) return fail(admitted.error());
        return tag.tid;
    }

    // The status waits until Calls::reply says what goes with it.
    void leave(InterceptorBatchMethods* methods) {
        is_inside_ = false;
        const commit::CallTag& tag = call_.call.tag;
        bool is_closed = false;
        {
            std::lock_guard lock(calls_.mutex_);
            is_closed = calls_.is_closed_;
            if (!is_closed) calls_.leaving_[Calls::name_of(tag)] = methods;
        }
        calls_.manager_->leave(tag, calls_.early_votes_(info_.method()), services_called());
        if (is_closed) methods->Proceed();
    }

    // A callback service ends its calls in threads of gRPC.
    Services services_called() const {
        const auto* callback = dynamic_cast<const grpc::CallbackServerContext*>(&context_);
        return callback != nullptr ? Services::elsewhere : Services::in_this_thread;
    }

    Calls& calls_;
    ServerRpcInfo& info_;
    const grpc::ServerContextBase& context_;
    TaggedCall call_;
    Result<Tid> tid_;
    bool is_handled_ = false;
    bool is_inside_ = false;  // counted in, and not out yet
};

void Calls::reply(const commit::CallTag& call, const commit::ReplyTag& tag) {
    InterceptorBatchMethods* methods = nullptr;
    {
        std::lock_guard lock(mutex_);
        const auto leaving = leaving_.extract(name_of(call));
        if (!leaving) return;  // its handler was given up
        methods = leaving.mapped();
    }
    std::string bytes = encode(tag);
    if (bytes.size() <= kTagBytesMax)
        methods->GetSendTrailingMetadata()->emplace(kReplyKey, std::move(bytes));
    crash_place("reply");
    methods->Proceed();
    crash_place("replied");
}

void Calls::close() {
    decltype(leaving_) leaving;
    {
        std::lock_guard lock(mutex_);
        is_closed_ = true;
        leaving.swap(leaving_);
    }
    for (const auto& [name, methods] : leaving) methods->Proceed();
}

Result<Tid> Calls::current(const grpc::ServerContextBase& context) const {
    std::lock_guard lock(mutex_);
    const auto call = handled_.find(&context);
    if (call == handled_.end())
        return fail(Errc::not_found,
                    "the call belongs to no transaction: its caller is attached "
                    "to none, or its channel is not a node's");
    return call->second->tid();
}

// --- factories ----------------------------------------------------------------------------------

std::unique_ptr<grpc::experimental::ClientInterceptorFactoryInterface> Calls::client_side(
    const std::string& address) {
    struct Factory final : grpc::experimental::ClientInterceptorFactoryInterface {
        Factory(Calls& calls_of, std::string to) : calls(calls_of), address(std::move(to)) {}
        Interceptor* CreateClientInterceptor(ClientRpcInfo*) override {
            return new ClientCall(calls, address);
        }
        Calls& calls;
        const std::string address;
    };
    return std::make_unique<Factory>(*this, address);
}

std::unique_ptr<grpc::experimental::ServerInterceptorFactoryInterface> Calls::server_side() {
    struct Factory final : grpc::experimental::ServerInterceptorFactoryInterface {
        explicit Factory(Calls& calls_of) : calls(calls_of) {}
        Interceptor* CreateServerInterceptor(ServerRpcInfo* info) override {
            return new ServerCall(calls, *info);
        }
        Calls& calls;
    };
    return std::make_unique<Factory>(*this);
}

}  // namespace cinnabar::ipc
