// Between Python and cinnabar.h: the GIL, errors, handles and buffers. The module is no more than
// the C ABI, which sees to lifetimes and threads; the package gives it the shape of Python.
#pragma once

#include <pybind11/pybind11.h>
#include <pybind11/stl.h>

#include <array>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <tuple>

#include "base/program_signals.hpp"
#include "cinnabar.h"
#include "handler_scope.hpp"
#include "reentry.hpp"
#include "signals.hpp"

namespace cinnabar::python {

namespace py = pybind11;

void add_signals(py::module_& module);
void add_reentry(py::module_& module);
void add_notices(py::module_& module);
void add_log(py::module_& module);
void add_storage(py::module_& module);
void add_backup(py::module_& module);
void add_stream(py::module_& module);
void add_record_writer(py::module_& module);
void add_reader(py::module_& module);
void add_participant(py::module_& module);
void add_checkpoint(py::module_& module);
void add_state(py::module_& module);
void add_key_value(py::module_& module);
void add_memory(py::module_& module);
void add_node(py::module_& module);
void add_breadcrumbs(py::module_& module);
void add_rpc(py::module_& module);
void add_postgres(py::module_& module);
void add_completions(py::module_& module);
void add_crash(py::module_& module);
void add_crash_directory(py::module_& module);

// A call that copies more than this releases the GIL.
inline constexpr size_t kBytesWithGil = size_t{1} << 20;

[[noreturn]] void raise_object(const py::object& error);
// The name of a program's own error ends in its number.
std::string name_of_error(int32_t result);
// Raises what is an error; and first what a callback of this thread has left.
int32_t check(int32_t result);

// An interpreter that ends unwinds the threads that want the GIL, which the library cannot bear.
[[noreturn]] void sleep_for_ever();

inline void take_gil_back(PyThreadState* state) {
    try {
        PyEval_RestoreThread(state);
    } catch (...) {
        sleep_for_ever();
    }
}

template <class Call>
int32_t without_gil(const Call& call) {
    const HandlerScope::Handler handler = HandlerScope::current();
    PyThreadState* const state = PyEval_SaveThread();
    const int32_t result = handler.handle == nullptr ? call() : handler.run(std::cref(call));
    take_gil_back(state);
    resume_signals();
    return result;
}

// For all that may block, or call back.
template <class... Parameters, class... Arguments>
int32_t blocking(int32_t (*function)(Parameters...), const Arguments&... arguments) {
    return check(without_gil([&] { return function(arguments...); }));
}

// The same for a call that may wait for a lock or for log space, which Ctrl-C ends.
template <class Call>
void with_ctrl_c(const Call& call) {
    check(interruptibly([&] { return without_gil(call); }));
}

// The same for a call whose callbacks no signal handler may interrupt.
template <class... Parameters, class... Arguments>
int32_t blocking_whole(Proxies afterwards, int32_t (*function)(Parameters...),
                       const Arguments&... arguments) {
    int32_t result = CNB_OK;
    {
        const DeferredSignals deferred(afterwards);
        result = without_gil([&] { return function(arguments...); });
    }
    return check(result);
}

template <class Value>
decltype(auto) object_of(const Value& value) {
    if constexpr (std::is_base_of_v<py::handle, Value>)
        return (value);
    else
        return py::cast(value);
}

// For callbacks: no object is dropped without the GIL if the interpreter ends meanwhile.
py::object call_with(py::handle function, std::span<PyObject* const> arguments);
template <class... Arguments>
py::object call_python(py::handle function, const Arguments&... arguments) {
    return [&](const auto&... objects) {
        return call_with(function, std::array<PyObject*, sizeof...(objects)>{objects.ptr()...});
    }(object_of(arguments)...);
}

// Which exceptions of a callback are kept for check(). The rest go to sys.unraisablehook.
enum class Keep : uint8_t { none, exits, all };
void keep_or_report(py::error_already_set& raised, Keep keep);

// The body of a callback, in any thread.
template <class Body>
int32_t called_back(const Body& body, Keep keep = Keep::exits) try {
    int32_t result = CNB_E_FAILED;
    const ProgramSignals for_its_children;
    const PyGILState_STATE state = PyGILState_Ensure();
    try {
        const py::error_scope in_flight;  // An exception may be what drops a transaction.
        result = body();
    } catch (py::error_already_set& raised) {
        keep_or_report(raised, keep);
    } catch (const std::exception&) {  // no memory for its arguments
    }
    PyGILState_Release(state);
    return result;
} catch (...) {
    sleep_for_ever();
}

// The same for a body that no signal handler may interrupt.
template <class Body>
int32_t called_back_whole(const Body& body) {
    return called_back([&] {
        const DeferredSignals deferred;
        return body();
    });
}

inline py::object object_at(void* context) {
    return py::reinterpret_borrow<py::object>(static_cast<PyObject*>(context));
}

class Handle {
  public:
    // `needs`: what lives as long as it is open: its parent, its callbacks, its memory.
    static py::object make(void* handle, py::object needs = {});
    // For a transaction, a work or an edit, whose close may call the transaction's participants.
    static py::object make_in_transaction(void* handle);
    // For one that the library closes after the callback.
    static py::object make_lent(void* handle);
    Handle(void* handle, py::object needs) : handle_(handle), needs_(std::move(needs)) {}
    Handle(const Handle&) = delete;
    ~Handle();

    // False: somebody has done so before.
    bool close();
    template <class T>
    operator T*() const {
        return static_cast<T*>(handle_);
    }
    py::object self() const { return py::cast(this, py::return_value_policy::reference); }

    // Tells whether closing it here may need a mutex that this thread holds (reentry.hpp).
    bool could_deadlock() const {
        if (!calls_participants) return false;
        const uint64_t period = current_period().number;
        return period != 0 && period != made_in_period_;
    }

    bool calls_participants = false;
    bool is_abandoned = false;  // It is a transaction that the helper thread aborts.

  private:
    void* const handle_;
    const uint64_t made_in_period_ = current_period().number;
    py::object needs_;
    bool is_lent_ = false;
    bool is_closed_ = false;  // A second cnb_close would cost an exception in the library.
};

// Returns commit(), which it calls without the GIL. It raises where that could deadlock.
int32_t commit_with(Handle& transaction, const std::function<int32_t()>& commit);

// The bytes of an object, where they are. It cannot be resized meanwhile.
class Buffer {
  public:
    explicit Buffer(py::handle object, int flags = PyBUF_SIMPLE) {
        if (PyObject_GetBuffer(object.ptr(), &view_, flags) != 0) throw py::error_already_set();
    }
    Buffer(const Buffer&) = delete;
    ~Buffer() { PyBuffer_Release(&view_); }

    void* data() const { return view_.buf; }
    size_t size() const { return static_cast<size_t>(view_.len); }

  private:
    Py_buffer view_ = {};
};

// Writes a buffer to a record writer or a checkpoint writer, and returns its length.
template <auto kWrite>
size_t write_to(const Handle& writer, py::handle data) {
    const Buffer bytes(data);
    blocking(kWrite, writer, bytes.data(), bytes.size());
    return bytes.size();
}

// As an argument it is a tuple, or an object such as a Transaction whose attribute `tid` is one.
using TidFields = std::tuple<uint64_t, uint64_t, uint64_t>;
struct Tid : TidFields {
    using TidFields::TidFields;
};
inline cnb_tid c_tid(const Tid& tid) {
    return {std::get<0>(tid), std::get<1>(tid), std::get<2>(tid)};
}
inline Tid tid_of(const cnb_tid& tid) {
    return {tid.node, tid.incarnation, tid.sequence};
}

// For cnb_node_options::on_notice. It does not block.
void log_notice(void* context, const char* what);

// The options of a node, from the tuple that the package makes, which outlives the node.
class NodeArguments {
  public:
    explicit NodeArguments(const py::tuple& stated);
    NodeArguments(const NodeArguments&) = delete;
    const cnb_node_options* options() const { return &options_; }

  private:
    const cnb_open_options log_;
    std::vector<cnb_participant*> participants_;
    cnb_node_options options_ = {};
};

// Raises where C would read less.
const char* c_text(const std::string& text);
py::str str_of(const char* text);
// Frees it.
py::str take_text(char* text);
py::bytes bytes_of(cnb_bytes bytes);
// The same for bytes that no other thread can invalidate. It releases the GIL for a long copy.
py::bytes copy_of(cnb_bytes bytes);
// Of the tuple that the package makes, which outlives them.
cnb_open_options open_options_of(const py::tuple& options);

}  // namespace cinnabar::python

template <>
struct pybind11::detail::type_caster<cinnabar::python::Tid> {
    using Fields = make_caster<cinnabar::python::TidFields>;
    PYBIND11_TYPE_CASTER(cinnabar::python::Tid, const_name("Tid"));
    cinnabar::python::HandlerScope scope;  // The caster of an argument lasts for the whole call.

    bool load(handle source, bool convert) {
        Fields fields;
        auto tid = reinterpret_borrow<object>(source);
        if (!fields.load(tid, convert)) {
            tid = getattr(source, "tid", none());
            if (!fields.load(tid, convert)) return false;
        }
        scope.enter_handler_of(tid, tid.is(source));
        static_cast<cinnabar::python::TidFields&>(value) =
            cast_op<cinnabar::python::TidFields>(fields);
        return true;
    }
    static handle cast(const cinnabar::python::TidFields& tid, return_value_policy policy,
                       handle parent) {
        return Fields::cast(tid, policy, parent);
    }
};
