// KeyValueStore. The reads of a snapshot wait for nothing, so they keep the GIL.
#include <cstdlib>

#include "cinnabar_kv.h"
#include "completions.hpp"

namespace cinnabar::python {

namespace {

// The copy cannot change while the call waits for its lock. A str stands for its UTF-8 encoding.
std::string key_from(py::handle key) {
    if (py::isinstance<py::str>(key)) return py::reinterpret_borrow<py::str>(key);
    if (PyObject_CheckBuffer(key.ptr()) == 0)
        throw py::type_error(std::string("a key is a bytes-like object or a str, not ") +
                             Py_TYPE(key.ptr())->tp_name);
    const Buffer bytes(key);
    return {static_cast<const char*>(bytes.data()), bytes.size()};
}

py::handle checked_value(py::handle value) {
    if (PyObject_CheckBuffer(value.ptr()) != 0) return value;
    throw py::type_error(std::string("a value is a bytes-like object, not ") +
                         Py_TYPE(value.ptr())->tp_name + ": encode text and numbers first");
}

// It has the first key, the end, the limit or 0, the direction and the lock mode.
using StatedScan = std::tuple<std::string, std::optional<std::string>, uint64_t, bool, uint32_t>;

// It points into the tuple.
class ScanArguments {
  public:
    explicit ScanArguments(const StatedScan& stated) {
        const auto& [begin, end, limit, is_reverse, mode] = stated;
        keys_ = {{begin.data(), begin.size()}, {}, end ? CNB_KEYS_BETWEEN : CNB_KEYS_FROM};
        if (end) keys_.limit = {end->data(), end->size()};
        options_ = {sizeof options_, &keys_, limit, is_reverse ? 1U : 0U, mode};
    }
    ScanArguments(const ScanArguments&) = delete;
    ScanArguments& operator=(const ScanArguments&) = delete;

    const cnb_kv_scan_options* options() const { return &options_; }

  private:
    cnb_keys keys_ = {};
    cnb_kv_scan_options options_ = {};
};

// The result of a read. It is freed also if a signal handler raises after the call.
template <class T>
struct ReadResult {
    ReadResult() = default;
    ReadResult(const ReadResult&) = delete;
    ReadResult& operator=(const ReadResult&) = delete;
    ~ReadResult() { std::free(data); }

    T* data = nullptr;
    size_t count = 0;
};

py::object value_or_none(const ReadResult<char>& value) {
    if (value.data == nullptr) return py::none();
    return copy_of({value.data, value.count});
}

py::list list_of_rows(const ReadResult<cnb_kv_row>& found) {
    py::list rows;
    for (const cnb_kv_row& row : std::span(found.data, found.count))
        rows.append(py::make_tuple(bytes_of(row.key), copy_of(row.value)));
    return rows;
}

void add_store_calls(py::module_& module) {
    module.def("kv_open", [](const std::string& name) {
        cnb_participant* store = nullptr;
        check(cnb_kv_open(c_text(name), &store));
        return Handle::make(store);
    });
    module.def("kv_get", [](const Handle& store, const Tid& tid, py::handle key, uint32_t mode) {
        const std::string name = key_from(key);
        ReadResult<char> value;
        with_ctrl_c([&] {
            return cnb_kv_get(store, c_tid(tid), name.data(), name.size(), mode, &value.data,
                              &value.count);
        });
        return value_or_none(value);
    });
    module.def("kv_put", [](const Handle& store, const Tid& tid, py::handle key, py::handle value) {
        const std::string name = key_from(key);
        const Buffer bytes(checked_value(value));
        with_ctrl_c([&] {
            return cnb_kv_put(store, c_tid(tid), name.data(), name.size(), bytes.data(),
                              bytes.size());
        });
    });
    module.def("kv_erase", [](const Handle& store, const Tid& tid, py::handle key) {
        const std::string name = key_from(key);
        with_ctrl_c([&] { return cnb_kv_erase(store, c_tid(tid), name.data(), name.size()); });
    });
    module.def("kv_scan", [](const Handle& store, const Tid& tid, const StatedScan& stated) {
        const ScanArguments scan(stated);
        ReadResult<cnb_kv_row> rows;
        with_ctrl_c([&] {
            return cnb_kv_scan(store, c_tid(tid), scan.options(), &rows.data, &rows.count);
        });
        return list_of_rows(rows);
    });
    module.def("kv_checkpoint", [](const Handle& store) { blocking(cnb_kv_checkpoint, store); });
    module.def("kv_counters", [](const Handle& store) {
        char* json = nullptr;
        blocking(cnb_kv_counters, store, &json);
        return take_text(json);
    });
    module.def("kv_key", [](py::handle key) { return py::bytes(key_from(key)); });
}

void add_store_waits(py::module_& module) {
    module.def("kv_get_async", [](Completions& loop, uint64_t token, const Handle& store,
                                  const Tid& tid, py::handle key, uint32_t mode) {
        const std::string name = key_from(key);
        return loop.start_read(token, [&](void* context) {
            return without_gil([&] {
                return cnb_kv_get_async(store, c_tid(tid), name.data(), name.size(), mode,
                                        Completions::report_reply, context);
            });
        });
    });
    module.def("kv_put_async", [](Completions& loop, uint64_t token, const Handle& store,
                                  const Tid& tid, py::handle key, py::handle value) {
        const std::string name = key_from(key);
        const Buffer bytes(checked_value(value));
        return loop.start(token, true, [&](void* context) {
            return without_gil([&] {
                return cnb_kv_put_async(store, c_tid(tid), name.data(), name.size(), bytes.data(),
                                        bytes.size(), Completions::report, context);
            });
        });
    });
    module.def("kv_erase_async", [](Completions& loop, uint64_t token, const Handle& store,
                                    const Tid& tid, py::handle key) {
        const std::string name = key_from(key);
        return loop.start(token, true, [&](void* context) {
            return without_gil([&] {
                return cnb_kv_erase_async(store, c_tid(tid), name.data(), name.size(),
                                          Completions::report, context);
            });
        });
    });
    module.def("kv_scan_async", [](Completions& loop, uint64_t token, const Handle& store,
                                   const Tid& tid, const StatedScan& stated) {
        const ScanArguments scan(stated);
        return loop.start_read(token, [&](void* context) {
            return without_gil([&] {
                return cnb_kv_scan_async(store, c_tid(tid), scan.options(),
                                         Completions::report_rows, context);
            });
        });
    });
}

void add_store_snapshots(py::module_& module) {
    module.def("kv_snapshot_open", [](const Handle& store) {
        cnb_kv_snapshot* snapshot = nullptr;
        const int32_t result = without_gil([&] { return cnb_kv_snapshot_open(store, &snapshot); });
        // It has an owner before check() can raise what a signal handler has left.
        py::object handle = snapshot != nullptr ? Handle::make(snapshot) : py::none();
        check(result);
        return handle;
    });
    module.def("kv_snapshot_renew",
               [](const Handle& snapshot) { blocking(cnb_kv_snapshot_renew, snapshot); });
    module.def("kv_snapshot_get", [](const Handle& snapshot, py::handle key) {
        const std::string name = key_from(key);
        ReadResult<char> value;
        check(cnb_kv_snapshot_get(snapshot, name.data(), name.size(), &value.data, &value.count));
        return value_or_none(value);
    });
    module.def("kv_cursor_open", [](const Handle& snapshot, const StatedScan& stated) {
        const ScanArguments scan(stated);
        cnb_kv_cursor* cursor = nullptr;
        check(cnb_kv_cursor_open(snapshot, scan.options(), &cursor));
        return Handle::make(cursor, snapshot.self());
    });
    module.def("kv_cursor_next", [](const Handle& cursor) {
        ReadResult<cnb_kv_row> rows;
        check(cnb_kv_cursor_next(cursor, &rows.data, &rows.count));
        return list_of_rows(rows);
    });
}

}  // namespace

void add_key_value(py::module_& module) {
    add_store_calls(module);
    add_store_waits(module);
    add_store_snapshots(module);
}

}  // namespace cinnabar::python
