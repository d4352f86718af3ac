// Finds the RPC handler for which a call of the library is made, so that it takes that one's turns.
//
// The Tid of a request names its handler until that returns. A context variable has the Tid of the
// handler whose task or thread is running. A request as an argument takes precedence over that. Its
// bare Tid does not within the same transaction, because programs keep Tids for later handlers.
//
// All of this but Handler::run needs the GIL.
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
        PyObject *tid_type, *attribute, *running_variable;
        decltype(&cnb_request_within) request_within;
        decltype(&cnb_responder_within) responder_within;
    };
    static inline Hooks hooks = {};

    struct Handler {
        void* handle;
        bool is_async;

        // Work may outlive its handler, whose handle is then closed.
        int32_t run(const std::function<int32_t()>& call) const {
            const std::optional<int32_t> result = try_run(call);
            return result ? *result : call();
        }
        // This makes no call in that case.
        std::optional<int32_t> try_run(const std::function<int32_t()>& call) const {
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
            return state.result;
        }
    };

    HandlerScope() = default;
    HandlerScope(HandlerScope&& other) noexcept : before_(std::exchange(other.before_, {})) {}
    ~HandlerScope() {
        if (before_) of_argument = *before_;
    }

    void enter_handler_of(pybind11::handle tid, bool is_bare) {
        const Handler named = handler_of(tid);
        if (named.handle == nullptr) return;
        if (const pybind11::object own = running_tid();
            is_bare && handler_of(own).handle != nullptr && own.equal(tid))
            return;
        if (!before_) before_ = of_argument;
        of_argument = named;
    }

    // Its handle is null if there is none.
    static Handler current() {
        if (hooks.tid_type == nullptr) return {};
        return of_argument.handle != nullptr ? of_argument : handler_of(running_tid());
    }

  private:
    static pybind11::object running_tid() {
        PyObject* value = nullptr;
        PyContextVar_Get(hooks.running_variable, nullptr, &value);
        return pybind11::reinterpret_steal<pybind11::object>(value);
    }
    // It raises nothing, because destructors call the library too, also during an exception.
    static Handler handler_of(pybind11::handle tid) {
        if (!tid || pybind11::type::handle_of(tid).ptr() != hooks.tid_type) return {};
        const pybind11::error_scope in_flight;
        const auto fields = pybind11::reinterpret_steal<pybind11::object>(
            PyObject_GetAttr(tid.ptr(), hooks.attribute));
        if (!fields) return {};
        return {PyLong_AsVoidPtr(PyTuple_GetItem(fields.ptr(), 0)),
                PyTuple_GetItem(fields.ptr(), 1) == Py_True};
    }

    static inline thread_local Handler of_argument = {};

    std::optional<Handler> before_;
};

}  // namespace cinnabar::python
