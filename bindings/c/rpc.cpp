// Nodes that call each other.
#include "cinnabar/rpc.hpp"

#include "arguments.hpp"
#include "cinnabar_rpc.h"
#include "participant.hpp"
#include "rpc.hpp"

namespace cinnabar::c {

namespace {

static_assert(sizeof(cnb_rpc_options) == 160, "old programs state this size");

using std::chrono::milliseconds;

struct Request {
    const RpcRequest& in;
    std::string reply = {};
    bool dooms = false;
    std::thread::id thread = std::this_thread::get_id();
};
constexpr Kind kRequest{"request"};
using HeldRequest = Held<Request*, kRequest>;

// The request is on the stack of its handler's thread, which therefore needs no pin.
Request& own_request(cnb_request* request) {
    const Pin<HeldRequest> held(request);
    if (held->value->thread != std::this_thread::get_id())
        refuse(CNB_E_WRONG_THREAD, "the request belongs to another thread");
    return *held->value;
}

struct HeldCall final : Object {
    static constexpr Kind kKind{"call", Threads::one_at_a_time};
    explicit HeldCall(RpcCall started) : call(std::move(started)) {}
    ~HeldCall() override {
        outcome->is_closed = true;
        wait.cancel();
    }

    // A completion shares it. It sets the result before it tells the program.
    struct Outcome {
        std::optional<Result<std::string>> result;
        std::atomic<bool> is_awaited = false, is_closed = false;
    };
    RpcCall call;
    PendingWait wait;
    const std::shared_ptr<Outcome> outcome = std::make_shared<Outcome>();
};

std::string text_or_empty(const char* text) {
    return text != nullptr ? text : "";
}

Certificates certificates_of(const cnb_certificates& files) {
    return {text_or_empty(files.authority), text_or_empty(files.certificate),
            text_or_empty(files.key)};
}

std::optional<EarlyVote> early_vote_from(uint64_t when) {
    if (when > CNB_EARLY_VOTE_ALWAYS) refuse_argument("early_vote", "is not a valid constant");
    if (when == CNB_EARLY_VOTE_DEFAULT) return {};
    return static_cast<EarlyVote>(when - CNB_EARLY_VOTE_OFF);
}

RpcOptions rpc_options_of(const cnb_rpc_options& stated) {
    check_flags(stated.flags, CNB_RPC_PEERS_ONLY);
    RpcOptions options{.plain_text = (stated.flags & CNB_RPC_PLAIN_TEXT) != 0,
                       .can_coordinate = (stated.flags & CNB_RPC_CANNOT_COORDINATE) == 0,
                       .peers_only = (stated.flags & CNB_RPC_PEERS_ONLY) != 0,
                       .revocation_list = text_or_empty(stated.revocation_list),
                       .ucx_transports = text_or_empty(stated.ucx_transports)};
    for (const cnb_peer& peer : list_of(stated.peers, stated.peer_count, "peers")) {
        options.peers.emplace_back(given(peer.address, "address"));
        if (peer.identity != nullptr) options.peer_identities[peer.address] = peer.identity;
    }
    if (const auto& [authority, certificate, key] = stated.certificates;
        authority != nullptr || certificate != nullptr || key != nullptr)
        options.certificates = certificates_of(stated.certificates);
    options.early_vote = early_vote_from(stated.early_vote);
    for (const auto& one : list_of(stated.early_votes, stated.early_vote_count, "early_votes"))
        if (const std::optional<EarlyVote> when = early_vote_from(one.when))
            options.early_votes[given(one.handler, "handler")] = *when;
    take(options.payload_bytes_max, stated.payload_bytes_max);
    if (stated.etcd_endpoints == nullptr) return options;
    EtcdOptions& etcd = options.etcd.emplace();
    etcd.endpoints = {stated.etcd_endpoints};
    etcd.certificates = certificates_of(stated.etcd_certificates);
    take(etcd.prefix, stated.etcd_prefix);
    take(etcd.timeout, stated.etcd_timeout_ms);
    return options;
}

// A thrown Error dooms the transaction.
Result<std::string> run_handler(cnb_handler handler, void* context, const RpcRequest& in) {
    Request request{in};
    const uint64_t failed_before = count_failed_calls();
    const Lent<HeldRequest, cnb_request> lent(&request);
    const InCallback inside(InCallback::a_node);
    const int32_t result =
        handler(context, lent.get(), tid_for_c(in.tid), {in.payload.data(), in.payload.size()});
    if (result == CNB_OK) return std::move(request.reply);
    Error error = error_of_callback(result, failed_before);
    if (!request.reply.empty()) error.message = std::move(request.reply);
    if (request.dooms || code_of(errc_of(result)) != result) throw std::move(error);
    return fail(std::move(error));
}

// A wait pins its handle only for so long at a time, so that the handle can be closed.
constexpr uint64_t kSliceMs = 100;
milliseconds slice_of(uint32_t wait_ms, uint64_t waited) {
    return milliseconds(wait_ms == 0 ? kSliceMs : std::min(wait_ms - waited, kSliceMs));
}

// Returns false if there is no room within `wait_ms`, unless that is 0.
bool start_call(cnb_node* node, cnb_tid tid, const char* peer, const char* name, Bytes payload,
                uint32_t timeout_ms, uint32_t wait_ms, cnb_call*& place) {
    const std::string_view text = view_of(payload);
    for (uint64_t waited = 0; wait_ms == 0 || waited < wait_ms; waited += kSliceMs) {
        const Pin<HeldNode> held(node);
        const Attachment attached(tid_from(tid));
        RpcNode::Timeout timeout;
        if (timeout_ms != 0) timeout = milliseconds(timeout_ms) - milliseconds(waited);
        auto call = rpc_of(*held).start_call(given(peer, "peer"), given(name, "name"), text,
                                             timeout, slice_of(wait_ms, waited));
        if (!call && call.error().code == Errc::full) continue;
        make_handle<HeldCall>(place, node, must(std::move(call)));
        return true;
    }
    return false;
}

// Returns false if no reply arrives within `wait_ms`, unless that is 0.
template <class Use>
bool wait_for_reply(cnb_call* call, uint32_t wait_ms, const Use& use) {
    for (uint64_t waited = 0; wait_ms == 0 || waited < wait_ms; waited += kSliceMs) {
        const Pin<HeldCall> held(call);
        if (held->outcome->is_awaited) refuse(CNB_E_BUSY, "the call is being awaited");
        std::optional<Result<std::string>>& result = held->outcome->result;
        if (!result && held->call.wait_for(slice_of(wait_ms, waited))) result = held->call.wait();
        if (result) {
            if (!*result) throw Error(result->error());
            use(**result);
            return true;
        }
    }
    return false;
}

}  // namespace

extern "C" {

int32_t cnb_rpc_open(const char* path, const cnb_node_options* options, const cnb_rpc_options* rpc,
                     cnb_node** node) {
    return guarded([&] {
        cnb_node*& place = place_for(node);
        check_only_library();
        const cnb_rpc_options stated = grown_options_of(rpc, offsetof(cnb_rpc_options, early_vote));
        NodeOptions own;
        if (stated.on_notice != nullptr)
            own.on_notice = [stated](const std::string& what) {
                stated.on_notice(stated.context, what.c_str());
            };
        const RpcOptions calls = rpc_options_of(stated);
        open_node(options, own, place, [&](const NodeOptions& all, HeldNode& held) {
            const std::shared_ptr<RpcNode> opened =
                must(path != nullptr ? RpcNode::open(path, all, calls)
                                     : RpcNode::open_without_log(all, calls));
            held.value = {opened, &opened->node()};
            held.rpc = opened.get();
        });
    });
}

int32_t cnb_rpc_serve(cnb_node* node, const char* address, uint32_t* port) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        give(port, static_cast<uint32_t>(must(rpc_of(*held).serve(given(address, "address")))));
    });
}

int32_t cnb_rpc_wait_for(cnb_node* node, const char* peer, uint32_t timeout_ms) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(rpc_of(*held).wait_for(given(peer, "peer"), milliseconds(timeout_ms)));
    });
}

int32_t cnb_rpc_wait_for_async(cnb_node* node, const char* peer, uint32_t timeout_ms,
                               cnb_completion done, void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(held->waits.start(given(done, "done"), context, [&](const auto& report) {
            return rpc_of(*held).wait_for_async(given(peer, "peer"), milliseconds(timeout_ms),
                                                report);
        }));
    });
}

int32_t cnb_rpc_add_peer(cnb_node* node, const char* address, const char* identity) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(rpc_of(*held).add_peer(given(address, "address"), text_or_empty(identity)));
    });
}

int32_t cnb_rpc_remove_peer(cnb_node* node, const char* address) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        must(rpc_of(*held).remove_peer(given(address, "address")));
    });
}

int32_t cnb_rpc_run_round(cnb_node* node) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        return rpc_of(*held).run_round() ? CNB_OK : CNB_END;
    });
}

int32_t cnb_rpc_stop_leading(cnb_node* node) {
    return guarded([&] { rpc_of(*Pin<HeldNode>(node)).stop_leading(); });
}

int32_t cnb_rpc_get_descriptor(cnb_node* node, int32_t* descriptor) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        give(descriptor, rpc_of(*held).descriptor());
    });
}

int32_t cnb_rpc_handle(cnb_node* node, const char* name, cnb_handler handler, void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        given(handler, "handler");
        must(rpc_of(*held).handle(given(name, "name"), [=](const RpcRequest& in) {
            return run_handler(handler, context, in);
        }));
    });
}

int32_t cnb_request_reply(cnb_request* request, const void* data, size_t length) {
    return guarded([&] {
        own_request(request).reply.assign(
            reinterpret_cast<const char*>(bytes_of(data, length).data()), length);
    });
}

int32_t cnb_request_doom(cnb_request* request) {
    return guarded([&] { own_request(request).dooms = true; });
}

// The body runs without the pin, for which the handler's return would wait.
int32_t cnb_request_within(cnb_request* request, void (*body)(void* context), void* context) {
    return guarded([&] {
        given(body, "body");
        std::optional<Pin<HeldRequest>> held(request);
        const auto within = (*held)->value->in.within;
        within([&] {
            held.reset();
            body(context);
        });
    });
}

int32_t cnb_request_get_caller(cnb_request* request, uint64_t* node, uint32_t* incarnation) {
    return guarded([&] {
        const NodeLife caller = own_request(request).in.caller;
        give(node, caller.node.value);
        give(incarnation, caller.incarnation);
    });
}

int32_t cnb_request_client(cnb_request* request, cnb_tid* tid) {
    return guarded([&] { give(tid, tid_for_c(must(own_request(request).in.client()))); });
}

int32_t cnb_rpc_start_call(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                           const void* data, size_t length, uint32_t timeout_ms, uint32_t wait_ms,
                           cnb_call** call) {
    return guarded([&] {
        cnb_call*& place = place_for(call);
        return start_call(node, tid, peer, name, bytes_of(data, length), timeout_ms, wait_ms, place)
                   ? CNB_OK
                   : CNB_END;
    });
}

int32_t cnb_call_wait(cnb_call* call, uint32_t wait_ms, cnb_bytes* reply) {
    return guarded([&] {
        const auto lend = [&](const std::string& text) { give(reply, {text.data(), text.size()}); };
        return wait_for_reply(call, wait_ms, lend) ? CNB_OK : CNB_END;
    });
}

int32_t cnb_call_wait_async(cnb_call* call, cnb_completion done, void* context) {
    return guarded([&] {
        given(done, "done");
        const Pin<HeldNode> node(root_of<HeldCall>(call));
        const auto outcome = Pin<HeldCall>(call)->outcome;
        if (outcome->is_awaited) refuse(CNB_E_BUSY, "the call is being awaited");
        if (outcome->result) return done(context, cnb_call_wait(call, 0, nullptr));
        // The completion may use the handle, so it must not run before this call has let go of
        // that.
        const auto starting = std::make_shared<std::mutex>();
        const auto report = [=](int32_t code, Result<std::string> result) {
            { const std::lock_guard has_started(*starting); }
            outcome->result = std::move(result);
            outcome->is_awaited = false;
            done(context, outcome->is_closed
                              ? guarded([] { refuse(CNB_E_CLOSED, "the call is closed"); })
                              : code);
        };
        const std::lock_guard lock(*starting);
        const Pin<HeldCall> held(call);
        const auto begin = [&](const auto& with) {
            return held->call.wait_async(with).map(
                [&](const auto& wait) { return held->wait = wait; });
        };
        must(node->waits.start<std::string>(context, begin, report));
        outcome->is_awaited = true;
    });
}

int32_t cnb_rpc_call_async(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                           const void* data, size_t length, uint32_t timeout_ms,
                           cnb_reply_completion done, void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        given(done, "done");
        const Attachment attached(tid_from(tid));
        RpcNode::Timeout timeout;
        if (timeout_ms != 0) timeout = milliseconds(timeout_ms);
        const auto begin = [&](const auto& report) {
            return rpc_of(*held).call_async(given(peer, "peer"), given(name, "name"),
                                            view_of(bytes_of(data, length)), report, timeout);
        };
        const auto report = [=](int32_t code, const Result<std::string>& reply) {
            done(context, code, reply ? cnb_bytes{reply->data(), reply->size()} : cnb_bytes{"", 0});
        };
        must(held->waits.start<std::string>(context, begin, report));
    });
}

int32_t cnb_rpc_call(cnb_node* node, cnb_tid tid, const char* peer, const char* name,
                     const void* data, size_t length, uint32_t timeout_ms, char** reply,
                     size_t* reply_length) {
    cnb_call* call = nullptr;
    const int32_t result = guarded([&] {
        give(reply, nullptr);
        start_call(node, tid, peer, name, bytes_of(data, length), timeout_ms, 0, call);
        wait_for_reply(call, 0, [&](const std::string& text) {
            give_copy(reply, text);
            give(reply_length, text.size());
        });
    });
    retire(call);
    return result;
}

}  // extern "C"

}  // namespace cinnabar::c
