// Handlers that answer later.
#include "cinnabar_rpc.h"
#include "rpc.hpp"

namespace cinnabar::c {

namespace {

constexpr Kind kResponder{"responder"};
using HeldResponder = Held<RpcResponder, kResponder>;

// The handle is not pinned during the use, so a callback within it may close the handle.
RpcResponder responder_of(cnb_responder* responder) {
    return Pin<HeldResponder>(responder)->value;
}

}  // namespace

extern "C" {

int32_t cnb_rpc_handle_async(cnb_node* node, const char* name, cnb_async_handler handler,
                             void* context) {
    return guarded([&] {
        const Pin<HeldNode> held(node);
        given(handler, "handler");
        must(rpc_of(*held).handle_async(given(name, "name"), [=](const RpcResponder& call) {
            cnb_responder* responder = nullptr;
            make_handle<HeldResponder>(responder, nullptr, call);
            const InCallback inside(InCallback::a_node);
            handler(context, responder, tid_for_c(call.tid()),
                    {call.payload().data(), call.payload().size()});
        }));
    });
}

int32_t cnb_responder_respond(cnb_responder* responder, int32_t result, const void* data,
                              size_t length, uint32_t flags) {
    return guarded([&] {
        const RpcResponder call = responder_of(responder);
        check_flags(flags, CNB_RESPOND_DOOM);
        std::string text(view_of(bytes_of(data, length)));
        if (result == CNB_OK && flags != 0)
            refuse_argument("flags", "needs an error as the result");
        if (result == CNB_OK) return must(call.respond(std::move(text)));
        if (text.empty()) text = "a handler answered " + std::to_string(result);
        Error error{errc_of(result), std::move(text), {}, {}};
        const bool dooms = flags != 0 || code_of(error.code) != result;
        must(dooms ? call.doom(std::move(error)) : call.respond(fail(std::move(error))));
    });
}

int32_t cnb_responder_get_state(cnb_responder* responder, uint64_t* time_left_ms,
                                uint32_t* is_caller_gone) {
    return guarded([&] {
        const RpcResponder call = responder_of(responder);
        if (time_left_ms != nullptr)
            *time_left_ms = static_cast<uint64_t>(call.time_left().count());
        if (is_caller_gone != nullptr) *is_caller_gone = call.is_caller_gone() ? 1 : 0;
    });
}

int32_t cnb_responder_get_caller(cnb_responder* responder, uint64_t* node, uint32_t* incarnation) {
    return guarded([&] {
        const NodeLife caller = responder_of(responder).caller();
        give(node, caller.node.value);
        give(incarnation, caller.incarnation);
    });
}

int32_t cnb_responder_client(cnb_responder* responder, cnb_tid* tid) {
    return guarded([&] { give(tid, tid_for_c(must(responder_of(responder).client()))); });
}

int32_t cnb_responder_within(cnb_responder* responder, void (*body)(void* context), void* context) {
    return guarded([&] {
        const RpcResponder call = responder_of(responder);
        given(body, "body");
        call.within([&] { body(context); });
    });
}

}  // extern "C"

}  // namespace cinnabar::c
