// The crash kit. It keeps the GIL: its workers are copies of this process, in which no other thread
// may be in the middle of the interpreter.
#include "border.hpp"
#include "fork_notice.hpp"

namespace cinnabar::python {

namespace {

struct CrashTest {
    py::function workload, recover;
    py::object oracle;  // a function, or the number of a ready one
    ForkNotice fork_notice = {};
};

// Each function of the package gives a result and a text.
int32_t tell(const py::tuple& said, cnb_text* text) {
    const Buffer bytes(said[1]);
    const int32_t added = cnb_text_add(text, bytes.data(), bytes.size());
    return added != CNB_OK ? added : said[0].cast<int32_t>();
}

int32_t run_workload(void* context, cnb_history* history, cnb_text* why) {
    auto& test = *static_cast<CrashTest*>(context);
    test.fork_notice.give();
    return called_back(
        [&] { return tell(call_python(test.workload, Handle::make(history)), why); });
}

int32_t recover_image(void* context, void* image, size_t length, cnb_text* digest) {
    auto& test = *static_cast<CrashTest*>(context);
    test.fork_notice.give();
    return called_back([&] {
        return tell(call_python(test.recover,
                                py::memoryview::from_memory(image, static_cast<ssize_t>(length))),
                    digest);
    });
}

int32_t ask_oracle(void* context, cnb_bytes digest, const cnb_operation* operations, size_t count,
                   cnb_text* wrong) {
    const auto& test = *static_cast<CrashTest*>(context);
    return called_back([&] {
        py::list all;
        for (size_t i = 0; i < count; ++i)
            all.append(
                py::make_tuple(bytes_of(operations[i].what), operations[i].acknowledged != 0));
        return tell(call_python(test.oracle, bytes_of(digest), all), wrong);
    });
}

cnb_crash_test c_test(CrashTest& test) {
    cnb_crash_test stated = {};
    stated.size = sizeof stated;
    stated.workload = run_workload;
    stated.recover = recover_image;
    stated.context = &test;
    if (py::isinstance<py::int_>(test.oracle))
        stated.oracle = test.oracle.cast<uint32_t>();
    else
        stated.check = ask_oracle;
    return stated;
}

py::tuple run(const Handle& region, const py::tuple& functions, uint64_t seed, uint64_t images_max,
              uint64_t violations_max, uint32_t time_max_ms, const std::string& image_folder,
              const std::string& page_folder) {
    CrashTest test{functions[0], functions[1], functions[2]};
    cnb_crash_test stated = c_test(test);
    stated.seed = seed;
    stated.images_per_crash_point_max = images_max;
    stated.violations_max = violations_max;
    stated.recovery_time_max_ms = time_max_ms;
    stated.image_folder = c_text(image_folder);
    stated.page_folder = c_text(page_folder);
    char *text = nullptr, *json = nullptr;
    check(test.fork_notice.around(
        [&] { return cnb_crash_run(region, &stated, nullptr, &text, &json); }));
    return py::make_tuple(take_text(text), take_text(json));
}

// The kit looks whether it is within the region.
void* at(uintptr_t address) {
    return reinterpret_cast<void*>(address);
}

}  // namespace

void add_crash(py::module_& module) {
    // `memory` is a memoryview that nobody else can release.
    module.def("region_open", [](const py::object& memory, uint32_t domain) {
        const Buffer bytes(memory, PyBUF_WRITABLE);
        void* first = bytes.data();
        cnb_region* region = nullptr;
        check(cnb_region_open(&first, bytes.size(), domain, &region));
        return py::make_tuple(Handle::make(region, memory), reinterpret_cast<uintptr_t>(first));
    });
    module.def("region_store", [](const Handle& region, uint32_t how, uintptr_t to, py::handle data,
                                  const char* file, uint32_t line) {
        const Buffer bytes(data);
        check(cnb_region_store(region, how, at(to), bytes.data(), bytes.size(), file, line));
    });
    module.def("region_flush", [](const Handle& region, bool persist, uintptr_t from, size_t length,
                                  const char* file, uint32_t line) {
        check((persist ? cnb_region_persist : cnb_region_flush)(region, at(from), length, file,
                                                                line));
    });
    module.def("region_fence", [](const Handle& region, const char* file, uint32_t line) {
        check(cnb_region_fence(region, file, line));
    });
    module.def("history_begin", [](const Handle& history, const std::string& what) {
        size_t operation = 0;
        check(cnb_history_begin(history, what.data(), what.size(), &operation));
        return operation;
    });
    module.def("history_acknowledge", [](const Handle& history, size_t operation) {
        check(cnb_history_acknowledge(history, operation));
    });
    module.def("crash_run", run);
    module.def("crash_image", [](const Handle& region, const py::tuple& functions,
                                 const std::string& replay, size_t length) {
        CrashTest test{functions[0], functions[1], functions[2]};
        const cnb_crash_test stated = c_test(test);
        char* image = nullptr;
        const char* const place = c_text(replay);
        check(test.fork_notice.around(
            [&] { return cnb_crash_image(region, &stated, place, &image); }));
        return bytes_of({std::unique_ptr<char, void (*)(void*)>(image, std::free).get(), length});
    });
}

}  // namespace cinnabar::python
