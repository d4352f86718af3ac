#include "signals.hpp"

#include <unistd.h>

#include <array>
#include <bitset>
#include <chrono>
#include <csignal>
#include <map>
#include <optional>

#include "base/interruption.hpp"
#include "border.hpp"

namespace cinnabar::python {

namespace {

// A further Ctrl-C or SIGTERM after this time acts at once, because a callback may hang.
constexpr std::chrono::seconds kSecondInterruptAfter{2};

struct Signals {
    py::object get_handler = py::module_::import("_signal").attr("getsignal");
    py::object set_handler = py::module_::import("_signal").attr("signal");
    PyCFunction call_get_handler = PyObject_CallOneArg;
    PyObject* get_handler_self = get_handler.ptr();
    std::array<py::int_, NSIG> numbers;
    std::bitset<NSIG> with_proxy;
    Proxies afterwards = Proxies::removed;
    std::optional<struct sigaction> python_action;  // What signal.signal gives to the kernel.
    std::map<int, std::chrono::steady_clock::time_point> noted;
    std::optional<py::error_already_set> raised;  // By a handler that ran during a replacement.
};
Signals* signals = nullptr;  // It is never destroyed.
thread_local int deferring_objects = 0;
thread_local bool is_deferring = false;
thread_local std::optional<bool> known_as_main_thread;

bool is_main_thread() {
    if (!known_as_main_thread) known_as_main_thread = ::gettid() == ::getpid();
    return *known_as_main_thread;
}

// Each read asks for all 64 handlers, so this bypasses the interpreter's calling convention.
py::object handler_of(int number) {
    PyObject* const argument = signals->numbers[static_cast<size_t>(number)].ptr();
    PyObject* const handler = signals->call_get_handler(signals->get_handler_self, argument);
    if (handler == nullptr) throw py::error_already_set();
    return py::reinterpret_steal<py::object>(handler);
}

// signal.signal first runs the handlers that are due, and it also resets the kernel's flags. It
// raises ValueError without a traceback if an embedded interpreter has another main thread.
void replace_handler(int number, const py::handle& handler) {
    struct sigaction action = {};
    ::sigaction(number, nullptr, &action);
    for (;;) {
        try {
            signals->set_handler(number, handler);
            break;
        } catch (py::error_already_set& raised) {
            if (raised.matches(PyExc_Exception) && !raised.trace()) return;
            if (!signals->raised) signals->raised.emplace(raised);
        }
    }
    auto& usual = signals->python_action;
    if (!usual) ::sigaction(number, nullptr, &usual.emplace());
    if (action.sa_handler != usual->sa_handler || action.sa_flags != usual->sa_flags)
        ::sigaction(number, &action, nullptr);
}

// Returns whether the signal must wait.
bool note_signal(int number) {
    const auto now = std::chrono::steady_clock::now();
    const auto first = signals->noted.try_emplace(number, now).first->second;
    if ((number != SIGINT && number != SIGTERM) || now - first < kSecondInterruptAfter) return true;
    signals->noted.erase(number);
    return false;
}

// A proxy is this function, bound to the real handler. So it stays valid if the program gets it
// from signal.signal(), and later calls it or installs it again.
PyObject* call_proxy(PyObject* handler, PyObject* arguments) {
    int number = 0;
    PyObject* frame = nullptr;
    if (is_deferring) {
        if (PyArg_ParseTuple(arguments, "iO", &number, &frame) == 0) return nullptr;
        if (number > 0 && number < NSIG && note_signal(number)) Py_RETURN_NONE;
    }
    return PyObject_Call(handler, arguments, nullptr);
}
PyMethodDef proxy_definition = {"cinnabar_log_signal_proxy", call_proxy, METH_VARARGS, nullptr};

bool is_proxy(const py::object& handler) {
    return PyCFunction_CheckExact(handler.ptr()) &&
           PyCFunction_GET_FUNCTION(handler.ptr()) == call_proxy;
}

[[gnu::noinline]] void install_proxy(int number, const py::object& handler) {
    signals->with_proxy.set(static_cast<size_t>(number));
    if (is_proxy(handler)) return;
    PyObject* const proxy = PyCFunction_New(&proxy_definition, handler.ptr());
    if (proxy == nullptr) throw py::error_already_set();
    replace_handler(number, py::reinterpret_steal<py::object>(proxy));
}

[[gnu::flatten]] void install_proxies() {
    for (int number = 1; number < NSIG; ++number)
        if (const py::object handler = handler_of(number);
            Py_TYPE(handler.ptr())->tp_call != nullptr) [[unlikely]]
            install_proxy(number, handler);
}

// The interpreter calls this where it would run a handler.
int run_noted_handlers(void*) {
    if (is_deferring) return 0;
    try {
        if (signals->raised) throw *std::exchange(signals->raised, std::nullopt);
        while (!signals->noted.empty()) {
            const int number = signals->noted.extract(signals->noted.begin()).key();
            auto* const frame = reinterpret_cast<PyObject*>(PyEval_GetFrame());
            if (const py::object handler = handler_of(number); PyCallable_Check(handler.ptr()) != 0)
                handler(number, py::handle(frame != nullptr ? frame : Py_None));
        }
        return 0;
    } catch (py::error_already_set& raised) {
        if (!signals->noted.empty()) Py_AddPendingCall(run_noted_handlers, nullptr);
        raised.restore();
        return -1;
    }
}

// The program may have set another handler meanwhile.
void remove_proxies() {
    for (int number = 1; signals->with_proxy.any(); ++number) {
        if (!signals->with_proxy[static_cast<size_t>(number)]) continue;
        if (const py::object handler = handler_of(number); is_proxy(handler))
            replace_handler(number, PyCFunction_GET_SELF(handler.ptr()));
        signals->with_proxy.reset(static_cast<size_t>(number));
    }
}

void reset_in_child() {
    known_as_main_thread.reset();
    signals->noted.clear();
    signals->raised.reset();
    remove_proxies();
    is_deferring = false;
}

// The handler runs later. Raising the signal again would write to the wakeup descriptor twice.
bool has_interrupt_arrived() {
    const PyGILState_STATE state = PyGILState_Ensure();
    const bool has_arrived = PyOS_InterruptOccurred() != 0;
    if (has_arrived) {
        signals->noted.try_emplace(SIGINT, std::chrono::steady_clock::now());
        Py_AddPendingCall(run_noted_handlers, nullptr);
    }
    PyGILState_Release(state);
    return has_arrived;
}

// A wrapper that is written in Python could be interrupted before its first line.
struct Uninterrupted {
    py::object function;

    py::object call(const py::args& arguments, const py::kwargs& keywords) const {
        PyObject* result = nullptr;
        {
            const DeferredSignals deferred;
            try {
                result = PyObject_Call(function.ptr(), arguments.ptr(), keywords.ptr());
            } catch (...) {
                sleep_for_ever();
            }
        }
        resume_signals();
        if (result == nullptr) throw py::error_already_set();
        return py::reinterpret_steal<py::object>(result);
    }
};

}  // namespace

DeferredSignals::DeferredSignals(Proxies afterwards) {
    ++deferring_objects;
    if (is_deferring || Py_IsInitialized() == 0 || !is_main_thread()) return;
    const py::error_scope in_flight;
    is_deferring = true;
    signals->afterwards = afterwards;
    install_proxies();
}

DeferredSignals::~DeferredSignals() {
    --deferring_objects;
}

void resume_signals() noexcept {
    if (!is_deferring || deferring_objects != 0) return;
    const py::error_scope in_flight;
    try {
        if (signals->afterwards == Proxies::removed) remove_proxies();
    } catch (...) {
        return;  // There is no memory. The next call tries again.
    }
    is_deferring = false;
    if (signals->raised || !signals->noted.empty()) Py_AddPendingCall(run_noted_handlers, nullptr);
}

int32_t interruptibly(const std::function<int32_t()>& call) {
    struct Hook {
        Hook() {
            is_interrupted = !is_deferring && is_main_thread() ? has_interrupt_arrived : nullptr;
        }
        ~Hook() { is_interrupted = nullptr; }
    };
    for (;;) {
        const int32_t result = (Hook(), call());
        if (result != CNB_E_CANCELLED) return result;
        resume_signals();
        if (Py_MakePendingCalls() != 0) throw py::error_already_set();
    }
}

void stop_keeping_proxies() noexcept {
    if (is_deferring || signals->with_proxy.none() || !is_main_thread()) return;
    is_deferring = true;
    signals->afterwards = Proxies::removed;
}

void add_signals(py::module_& module) {
    signals = new Signals;
    if (PyObject* const get = signals->get_handler.ptr();
        PyCFunction_CheckExact(get) && PyCFunction_GET_FLAGS(get) == METH_O) {
        signals->call_get_handler = PyCFunction_GET_FUNCTION(get);
        signals->get_handler_self = PyCFunction_GET_SELF(get);
    }
    for (size_t number = 1; number < NSIG; ++number) signals->numbers[number] = number;
    py::module_::import("os").attr("register_at_fork")(py::arg("after_in_child") =
                                                           py::cpp_function(reset_in_child));
    py::class_<Uninterrupted>(module, "Uninterrupted", py::dynamic_attr())
        .def(py::init<py::object>())
        .def("__call__", &Uninterrupted::call)
        .def("as_method", [](const py::object& self) {
            return py::reinterpret_steal<py::object>(PyInstanceMethod_New(self.ptr()));
        });
}

}  // namespace cinnabar::python
