// Finds the RPC handler for which a call of the library is made, so that it takes that one's turns.
//
// The Tid of a request names its handler. A call without such an argument belongs to the handler
// whose task makes it, which a context variable names. All of this but Handler::run needs the GIL.
#pragma once

#include <pybind11/pybind11.h>

#include <functional>
#include <optional>
#include <utility>

#include "cinnabar_rpc.h"

namespace cinnabar::python {

class HandlerScope {
  public:
    // rpc.cpp sets these before the first handler runs, and they never change again.
    struct Hooks {
        PyObject *tid_type, *responder_variable;
        decltype(&cnb_request_within) request_within;
        decltype(&cnb_responder_within) responder_within;
    };
    static inline Hooks hooks = {};

    struct Handler {
        void* handle;
        bool is_async;

        // Work may outlive its handler, whose handle is then closed.
        int32_t run(const std::function<int32_t()>& call) const {
            struct Run {
                const std::function<int32_t()>& call;
                std::optional<int32_t> result = {};
            } state{call};
            const auto body = [](void* context) {
                Run& own = *static_cast<Run*>(context);
                own.result = own.call();
            };
            is_async ? hooks.responder_within(static_cast<cnb_responder*>(handle), body, &state)
                     : hooks.request_within(static_cast<cnb_request*>(handle), body, &state);
            return state.result ? *state.result : call();
        }
    };

    HandlerScope() = default;
    HandlerScope(HandlerScope&& other) noexcept : before_(std::exchange(other.before_, {})) {}
    ~HandlerScope() {
        if (before_) of_argument = *before_;
    }

    void enter_handler_of(pybind11::handle tid) {
        if (pybind11::type::handle_of(tid).ptr() != hooks.tid_type) return;
        const pybind11::object stated = pybind11::getattr(tid, "_handler");
        const auto fields = stated.cast<pybind11::tuple>();
        if (!before_) before_ = of_argument;
        of_argument = {PyLong_AsVoidPtr(fields[0].ptr()), fields[1].cast<bool>()};
    }

    // Its handle is null if there is none.
    static Handler current() {
        if (hooks.tid_type == nullptr) return {};
        if (of_argument.handle != nullptr) return of_argument;
        PyObject* value = nullptr;
        if (PyContextVar_Get(hooks.responder_variable, nullptr, &value) != 0 || value == nullptr)
            return {};
        const auto owned = pybind11::reinterpret_steal<pybind11::object>(value);
        return {PyLong_CheckExact(value) ? PyLong_AsVoidPtr(value) : nullptr, true};
    }

  private:
    static inline thread_local Handler of_argument = {};

    std::optional<Handler> before_;
};

}  // namespace cinnabar::python
