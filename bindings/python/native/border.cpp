#include "border.hpp"

#include <unistd.h>

#include <algorithm>
#include <cstring>

namespace cinnabar::python {

namespace {

thread_local PyObject* interruption = nullptr;

}  // namespace

void raise_object(const py::object& error) {
    PyErr_SetObject(py::type::handle_of(error).ptr(), error.ptr());
    throw py::error_already_set();
}

void keep_or_report(py::error_already_set& raised, Keep keep) {
    if (keep == Keep::none || (keep == Keep::exits && raised.matches(PyExc_Exception)) ||
        interruption != nullptr)
        return raised.discard_as_unraisable("a callback of cinnabar_log");
    if (raised.trace()) PyException_SetTraceback(raised.value().ptr(), raised.trace().ptr());
    interruption = raised.value().inc_ref().ptr();
}

py::object call_with(py::handle function, std::span<PyObject* const> arguments) {
    PyObject* result = nullptr;
    try {
        result = PyObject_Vectorcall(function.ptr(), arguments.data(), arguments.size(), nullptr);
    } catch (...) {
        sleep_for_ever();
    }
    if (result == nullptr) throw py::error_already_set();
    return py::reinterpret_steal<py::object>(result);
}

std::string name_of_error(int32_t result) {
    const int32_t own = CNB_PROGRAM_CODE(result);
    return cnb_error_name(result) + (own < 0 ? "" : " " + std::to_string(own));
}

int32_t check(int32_t result) {
    resume_signals();
    if (interruption != nullptr)
        raise_object(py::reinterpret_steal<py::object>(std::exchange(interruption, nullptr)));
    if (result >= 0) return result;
    uint64_t lsn = 0, offset = 0, length = 0;
    cnb_error_position(&lsn, &offset, &length);
    const py::str message = str_of(cnb_error_message());
    const py::object error =
        py::module_::import("cinnabar_log.errors")
            .attr("error_of")(name_of_error(result), message,
                              lsn == CNB_NO_LSN ? std::nullopt : std::optional(lsn), offset,
                              length);
    raise_object(error);
}

void sleep_for_ever() {
    for (;;) ::pause();
}

py::object Handle::make(void* handle, py::object needs) {
    return py::cast(std::make_unique<Handle>(handle, std::move(needs)));
}

py::object Handle::make_in_transaction(void* handle) {
    auto made = std::make_unique<Handle>(handle, py::object());
    made->calls_participants = true;
    return py::cast(std::move(made));
}

py::object Handle::make_lent(void* handle) {
    auto made = std::make_unique<Handle>(handle, py::object());
    made->is_lent_ = true;
    return py::cast(std::move(made));
}

// The library refuses with CNB_E_BUSY what a callback cannot close.
Handle::~Handle() {
    if (is_closed_ || is_lent_) return;
    const int32_t result =
        could_deadlock() ? CNB_E_BUSY : without_gil([&] { return cnb_close(handle_); });
    if (result == CNB_OK || result == CNB_E_CLOSED) return;
    const py::handle needs = needs_.release();  // It may be open still.
    if (result != CNB_E_BUSY || Py_IsInitialized() == 0) return;
    run_in_helper([handle = handle_, needs] {
        const Handle dropped(handle, py::reinterpret_steal<py::object>(needs));
    });
}

bool Handle::close() {
    if (is_closed_) return false;
    if (could_deadlock()) {
        run_in_helper([handle = self()] { handle.cast<Handle&>().close(); });
        return true;
    }
    const int32_t result = without_gil([&] { return cnb_close(handle_); });
    if (result == CNB_E_CLOSED) return false;
    check(result);
    is_closed_ = true;
    needs_ = py::object();
    return true;
}

const char* c_text(const std::string& text) {
    if (text.find('\0') != std::string::npos) throw py::value_error("embedded null character");
    return text.c_str();
}

py::str str_of(const char* text) {
    PyObject* const str =
        PyUnicode_DecodeUTF8(text, static_cast<ssize_t>(std::strlen(text)), "backslashreplace");
    if (str == nullptr) throw py::error_already_set();
    return py::reinterpret_steal<py::str>(str);
}

py::str take_text(char* text) {
    return str_of(std::unique_ptr<char, void (*)(void*)>(text, std::free).get());
}

py::bytes bytes_of(cnb_bytes bytes) {
    return {static_cast<const char*>(bytes.data), bytes.length};
}

py::bytes copy_of(cnb_bytes bytes) {
    PyObject* const copy = PyBytes_FromStringAndSize(nullptr, static_cast<ssize_t>(bytes.length));
    if (copy == nullptr) throw py::error_already_set();
    char* const to = PyBytes_AsString(copy);
    const auto* const from = static_cast<const char*>(bytes.data);
    const auto fill = [&] { return std::copy_n(from, bytes.length, to), CNB_OK; };
    if (bytes.length > kBytesWithGil)
        without_gil(fill);
    else
        fill();
    return py::reinterpret_steal<py::bytes>(copy);
}

PYBIND11_MODULE(_native, module) {
    py::class_<Handle>(module, "Handle").def("close", &Handle::close);
    module.def("version", cnb_version);
    for (const auto add :
         {add_signals,     add_reentry, add_notices,       add_log,         add_storage,
          add_backup,      add_stream,  add_record_writer, add_reader,      add_participant,
          add_checkpoint,  add_state,   add_key_value,     add_memory,      add_node,
          add_breadcrumbs, add_rpc,     add_postgres,      add_completions, add_crash})
        add(module);
#ifdef CINNABAR_WITH_CRASH_DIRECTORY
    add_crash_directory(module);
#endif
}

}  // namespace cinnabar::python
