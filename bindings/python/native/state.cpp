// LoggedState. Its calls may wait for a lock, or for a thread that is in a callback.
#include "../../c/completion_policy.hpp"
#include "completions.hpp"

namespace cinnabar::python {

namespace {

using StatedKeys = std::tuple<std::string, std::string, uint32_t>;

cnb_bytes view_of(const std::string& bytes) {
    return {bytes.data(), bytes.size()};
}

cnb_keys c_keys(const StatedKeys& keys) {
    return {view_of(std::get<0>(keys)), view_of(std::get<1>(keys)), std::get<2>(keys)};
}

std::vector<cnb_bytes> c_fields(const std::vector<std::string>& record) {
    std::vector<cnb_bytes> fields;
    fields.reserve(record.size());
    for (const std::string& field : record) fields.push_back(view_of(field));
    return fields;
}

py::tuple record_of(const cnb_bytes* fields, size_t count) {
    py::tuple record(count);
    for (size_t i = 0; i < count; ++i) record[i] = bytes_of(fields[i]);
    return record;
}

int32_t deliver(void* context, const char* method, const cnb_bytes* fields, size_t count) {
    const InStateCallback inside;
    return called_back([&] {
        // A recovery may be long, and can be repeated.
        std::optional<DeferredSignals> deferred;
        if (!object_at(context).attr("is_recovering").cast<bool>()) deferred.emplace();
        return call_python(object_at(context).attr("deliver"), method, record_of(fields, count))
            .cast<int32_t>();
    });
}
int32_t apply_record(void* context, const cnb_bytes* fields, size_t count) {
    return deliver(context, "apply", fields, count);
}
int32_t load_record(void* context, const cnb_bytes* fields, size_t count) {
    return deliver(context, "load", fields, count);
}
int32_t save_state(void* context, cnb_snapshot* snapshot) {
    const InStateCallback inside;
    return called_back_whole([&] {
        return call_python(object_at(context).attr("save"), Handle::make(snapshot)), CNB_OK;
    });
}

// The copy is a reference to the function that snapshot() has returned.
int32_t take_copy(void* context, void** copy) {
    const InStateCallback inside;
    return called_back_whole([&] {
        py::object records = call_python(object_at(context).attr("snapshot"));
        if (!records.is_none()) *copy = records.release().ptr();
        return CNB_OK;
    });
}
int32_t save_copy(void* context, void* copy, cnb_snapshot* snapshot) {
    return called_back_whole([&] {
        return call_python(object_at(context).attr("save"), Handle::make(snapshot),
                           object_at(copy)),
               CNB_OK;
    });
}
void release_copy(void*, void* copy) {
    called_back_whole([&] { return py::handle(static_cast<PyObject*>(copy)).dec_ref(), CNB_OK; });
}

// Converting fewer records again is cheaper than keeping their list (own_records.py).
constexpr size_t kReusedFrom = 64;

bool runs_later(const py::object& result) {
    return PyGen_CheckExact(result.ptr()) || PyCoro_CheckExact(result.ptr()) ||
           PyAsyncGen_CheckExact(result.ptr());
}

struct Read {
    const py::object &look, &hooks;
    size_t skipped = 0;
    size_t count = 0;
    py::object result = {};
};

void look_at_state(void* context, const cnb_fields* own, size_t count) {
    Read& read = *static_cast<Read*>(context);
    const InStateCallback inside;
    called_back(
        [&] {
            py::list records;
            for (size_t i = read.skipped; i < count; ++i)
                records.append(record_of(own[i].fields, own[i].count));
            read.count = count;
            read.result = call_python(read.look, records);
            if (runs_later(read.result))
                read.result = call_python(read.hooks.attr("finish"), read.result);
            return CNB_OK;
        },
        Keep::all);
}

// Most reads need neither of the two methods of `hooks`, so they call no Python but `look`.
template <bool kIsLookUp>
py::object read_state(const Handle& state, const py::object& hooks, const Tid& tid,
                      const StatedKeys& keys, uint32_t mode, size_t skipped,
                      const py::object& look) {
    const cnb_keys range = c_keys(keys);
    Read read{look, hooks, kIsLookUp ? skipped : 0};
    const auto call = [&] {
        if constexpr (kIsLookUp)
            return cnb_state_look_up(state, c_tid(tid), &range, mode, &look_at_state, &read);
        else
            return cnb_state_read_after(state, c_tid(tid), &range, mode, skipped, &look_at_state,
                                        &read);
    };
    check(interruptibly([&] {
        const DeferredSignals deferred(Proxies::kept);
        return without_gil(call);
    }));
    if (!read.result) throw std::bad_alloc();  // There was no memory for the callback's arguments.
    if (skipped == 0 && read.count >= kReusedFrom) hooks.attr("add")(tid);
    return read.result;
}

}  // namespace

void add_state(py::module_& module) {
    c::completes_within_call = true;
    module.def("state_open", [](const std::string& name, const py::object& callbacks) {
        const cnb_state_options options{.size = sizeof options,
                                        .name = c_text(name),
                                        .apply = apply_record,
                                        .save = save_state,
                                        .load = load_record,
                                        .context = callbacks.ptr()};
        cnb_participant* state = nullptr;
        check(cnb_state_open(&options, &state));
        return Handle::make(state, callbacks);
    });
    module.def("state_lock",
               [](const Handle& state, const Tid& tid, const StatedKeys& keys, uint32_t mode) {
                   const cnb_keys range = c_keys(keys);
                   with_ctrl_c([&] { return cnb_state_lock(state, c_tid(tid), &range, mode); });
               });
    module.def("state_use_snapshots", [](const Handle& state) {
        check(cnb_state_use_snapshots(state, take_copy, save_copy, release_copy));
    });
    module.attr("REUSED_FROM") = kReusedFrom;
    module.def("state_read_after", read_state<false>);
    module.def("state_look_up", read_state<true>);
    module.def("state_write", [](const Handle& state, const Tid& tid, const StatedKeys& keys,
                                 const std::vector<std::string>& record) {
        const cnb_keys range = c_keys(keys);
        const std::vector<cnb_bytes> fields = c_fields(record);
        with_ctrl_c([&] {
            return cnb_state_write(state, c_tid(tid), &range, fields.data(), fields.size());
        });
    });
    module.def("state_lock_async", [](Completions& loop, uint64_t token, const Handle& state,
                                      const Tid& tid, const StatedKeys& keys, uint32_t mode) {
        const cnb_keys range = c_keys(keys);
        return loop.start(token, true, [&](void* context) {
            return without_gil([&] {
                return cnb_state_lock_async(state, c_tid(tid), &range, mode, Completions::report,
                                            context);
            });
        });
    });
    module.def("state_write_async", [](Completions& loop, uint64_t token, const Handle& state,
                                       const Tid& tid, const StatedKeys& keys,
                                       const std::vector<std::string>& record) {
        const cnb_keys range = c_keys(keys);
        const std::vector<cnb_bytes> fields = c_fields(record);
        return loop.start(token, true, [&](void* context) {
            return without_gil([&] {
                return cnb_state_write_async(state, c_tid(tid), &range, fields.data(),
                                             fields.size(), Completions::report, context);
            });
        });
    });
    module.def("state_checkpoint", [](const Handle& state) {
        blocking_whole(Proxies::removed, cnb_state_checkpoint, state);
    });
    module.def("snapshot_add", [](const Handle& snapshot, const std::vector<std::string>& record) {
        const std::vector<cnb_bytes> fields = c_fields(record);
        check(cnb_snapshot_add(snapshot, fields.data(), fields.size()));
    });
}

}  // namespace cinnabar::python
