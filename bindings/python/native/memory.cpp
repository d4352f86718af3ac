// RecoverableMemory. Bytes are copied in and out, so Python never holds an address in a region.
#include "border.hpp"

namespace cinnabar::python {

namespace {

py::object open_memory(const std::string& name,
                       const std::vector<std::pair<std::string, uint64_t>>& regions, uint32_t flags,
                       uint32_t emulate) {
    std::vector<cnb_memory_region> stated;
    stated.reserve(regions.size());
    for (const auto& [path, bytes] : regions) stated.push_back({c_text(path), bytes});
    const cnb_memory_options options{sizeof options, c_text(name), stated.data(),
                                     stated.size(),  flags,        emulate};
    cnb_participant* memory = nullptr;
    check(cnb_memory_open(&options, &memory));
    return Handle::make(memory);
}

struct LazyBody {
    const py::object &run, &body;
};

int32_t run_lazy_body(void* context, cnb_edit* edit) {
    const LazyBody& lazy = *static_cast<LazyBody*>(context);
    return called_back(
        [&] { return call_python(lazy.run, lazy.body, Handle::make_lent(edit)), CNB_OK; },
        Keep::all);
}

template <auto kFind>
uint64_t find_block(const Handle& edit, uint32_t region, size_t length) {
    uint64_t offset = 0;
    with_ctrl_c([&] { return kFind(edit, region, length, &offset); });
    return offset;
}

}  // namespace

void add_memory(py::module_& module) {
    module.def("memory_open", open_memory);
    module.def("memory_edit", [](const Handle& memory, const Tid& tid, uint32_t flags) {
        cnb_edit* edit = nullptr;
        const cnb_tid of = c_tid(tid);
        with_ctrl_c([&] { return cnb_memory_edit(memory, of, flags, &edit); });
        return Handle::make_in_transaction(edit);
    });
    module.def("memory_commit_lazily", [](const Handle& memory, uint32_t flags,
                                          const py::object& run, const py::object& body) {
        LazyBody lazy{run, body};
        blocking_whole(Proxies::kept, cnb_memory_commit_lazily, memory, flags, &run_lazy_body,
                       &lazy);
    });
    module.def("memory_flush", [](const Handle& memory) {
        stop_keeping_proxies();
        blocking(cnb_memory_flush, memory);
    });
    module.def("memory_truncate",
               [](const Handle& memory) { blocking(cnb_memory_truncate, memory); });
    module.def(
        "edit_write", [](const Handle& edit, uint32_t region, uint64_t offset, py::handle data) {
            const Buffer bytes(data);
            with_ctrl_c(
                [&] { return cnb_edit_write(edit, region, offset, bytes.data(), bytes.size()); });
        });
    module.def(
        "edit_read", [](const Handle& edit, uint32_t region, uint64_t offset, py::handle into) {
            const Buffer bytes(into, PyBUF_WRITABLE);
            with_ctrl_c(
                [&] { return cnb_edit_read(edit, region, offset, bytes.data(), bytes.size()); });
        });
    module.def("edit_finish", [](const Handle& edit) { blocking(cnb_edit_finish, edit); });
    module.def("edit_root", find_block<cnb_edit_root>);
    module.def("edit_allocate", find_block<cnb_edit_allocate>);
    module.def("edit_free", [](const Handle& edit, uint32_t region, uint64_t offset) {
        with_ctrl_c([&] { return cnb_edit_free(edit, region, offset); });
    });
}

}  // namespace cinnabar::python
