#include "signals.hpp"

#include <unistd.h>

#include <chrono>
#include <csignal>
#include <map>
#include <optional>

#include "border.hpp"

namespace cinnabar::python {

namespace {

// A further Ctrl-C or SIGTERM after this time acts at once, because a callback may hang.
constexpr std::chrono::seconds kSecondInterruptAfter{2};

struct Signals {
    py::object get_handler = py::module_::import("_signal").attr("getsignal");
    py::object set_handler = py::module_::import("_signal").attr("signal");
    py::object recorder;
    std::map<int, py::object> replaced;
    std::map<int, std::chrono::steady_clock::time_point> noted;
    std::optional<py::error_already_set> raised;  // By a handler that ran during a replacement.
};
Signals* signals = nullptr;  // It is never destroyed.
thread_local int deferring_objects = 0;
thread_local bool is_deferring = false;

py::object handler_of(int number) {
    PyObject* const handler =
        PyObject_CallOneArg(signals->get_handler.ptr(), py::int_(number).ptr());
    if (handler == nullptr) throw py::error_already_set();
    return py::reinterpret_steal<py::object>(handler);
}

// signal.signal first runs the handlers that are due, and it also resets the kernel's flags. It
// raises ValueError without a traceback if an embedded interpreter has another main thread.
void replace_handler(int number, const py::object& handler) {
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
    ::sigaction(number, &action, nullptr);
}

void note_signal(int number, const py::object& frame) {
    const auto now = std::chrono::steady_clock::now();
    const auto first = signals->noted.try_emplace(number, now).first->second;
    if (is_deferring &&
        ((number != SIGINT && number != SIGTERM) || now - first < kSecondInterruptAfter))
        return;
    signals->noted.erase(number);
    if (signals->replaced.contains(number)) py::object(signals->replaced[number])(number, frame);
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

// A callback may have set a handler of its own.
void restore_handlers() {
    while (!signals->replaced.empty()) {
        const auto [number, handler] = *signals->replaced.begin();
        if (handler_of(number).is(signals->recorder)) replace_handler(number, handler);
        signals->replaced.erase(number);
    }
    is_deferring = false;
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

DeferredSignals::DeferredSignals() {
    ++deferring_objects;
    if (is_deferring || Py_IsInitialized() == 0 || ::gettid() != ::getpid()) return;
    const py::error_scope in_flight;
    is_deferring = true;
    for (int number = 1; number < NSIG; ++number) {
        const py::object handler = handler_of(number);
        if (PyCallable_Check(handler.ptr()) == 0 || handler.is(signals->recorder)) continue;
        signals->replaced[number] = handler;
        replace_handler(number, signals->recorder);
    }
}

DeferredSignals::~DeferredSignals() {
    --deferring_objects;
}

void resume_signals() noexcept {
    if (!is_deferring || deferring_objects != 0) return;
    const py::error_scope in_flight;
    try {
        restore_handlers();
    } catch (...) {
        return;  // There is no memory. The next call tries again.
    }
    if (signals->raised || !signals->noted.empty()) Py_AddPendingCall(run_noted_handlers, nullptr);
}

void add_signals(py::module_& module) {
    signals = new Signals;
    signals->recorder = py::cpp_function(note_signal);
    py::module_::import("os").attr("register_at_fork")(py::arg("after_in_child") =
                                                           py::cpp_function([] {
                                                               signals->noted.clear();
                                                               signals->raised.reset();
                                                               restore_handlers();
                                                           }));
    py::class_<Uninterrupted>(module, "Uninterrupted", py::dynamic_attr())
        .def(py::init<py::object>())
        .def("__call__", &Uninterrupted::call)
        .def("as_method", [](const py::object& self) {
            return py::reinterpret_steal<py::object>(PyInstanceMethod_New(self.ptr()));
        });
}

}  // namespace cinnabar::python
