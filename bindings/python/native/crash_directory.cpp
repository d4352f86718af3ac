// The directory crash tester. It binds the C++ functions, because the C library must not depend on
// libseccomp. As in crash.cpp, the caller keeps the GIL, so no other thread is inside the
// interpreter when the tester forks.
#include "cinnabar/crash_directory.hpp"

#include <unistd.h>

#include <array>
#include <stdexcept>

#include "border.hpp"
#include "fork_notice.hpp"

namespace cinnabar::python {

namespace {

// Calls the functions of a test in the forked processes that run them.
class ForkedCaller : public ForkNotice {
  public:
    // Each function returns a status and a text. A negative status means that it raised.
    template <class... Arguments>
    std::string call(py::handle function, const Arguments&... arguments) {
        const py::tuple said = call_python(function, arguments...);
        auto text = said[1].cast<std::string>();
        if (said[0].cast<int>() < 0) throw std::runtime_error(text);
        return text;
    }
};

[[noreturn]] void raise_error(const Error& error) {
    const py::object raised =
        py::module_::import("cinnabar_log.errors")
            .attr("error_of")(name_of(error.code), str_of(error.message.c_str()), py::none(), 0, 0);
    PyErr_SetObject(py::type::handle_of(raised).ptr(), raised.ptr());
    throw py::error_already_set();
}

crash::Oracle directory_oracle(const py::object& oracle, ForkedCaller& caller) {
    constexpr std::array kReady = {crash::prefix_of_appends, crash::acknowledged_subset,
                                   crash::atomic_records};
    if (py::isinstance<py::int_>(oracle)) return kReady.at(oracle.cast<size_t>())();
    return [oracle, &caller](std::string_view digest, const crash::History& history) {
        caller.give();
        py::list operations;
        for (const crash::History::Operation& operation : history.operations())
            operations.append(py::make_tuple(py::bytes(operation.what), operation.acknowledged));
        return caller.call(oracle, py::bytes(digest), operations);
    };
}

crash::Test directory_test(const py::tuple& functions, ForkedCaller& caller) {
    crash::Test test;
    test.workload = [&](crash::History& history) {
        caller.give();
        const py::cpp_function begin([&](const std::string& what) { return history.begin(what); });
        const py::cpp_function acknowledge([&](size_t number) { history.acknowledge(number); });
        caller.call(functions[0], begin, acknowledge);
    };
    test.recover_file = [&](const std::string& path) {
        caller.give();
        return caller.call(functions[1], py::bytes(path));
    };
    test.check = directory_oracle(functions[2], caller);
    return test;
}

py::tuple run_in_directory(const std::string& directory, const py::tuple& functions, uint8_t model,
                           uint64_t sector_bytes, uint32_t search_ms, uint32_t workload_ms,
                           uint64_t seed, uint64_t images_max, uint64_t violations_max,
                           uint32_t recovery_ms, const std::string& image_folder,
                           const std::string& page_folder, uint32_t jobs,
                           uint64_t recovery_crashes_max, const py::tuple& failing,
                           bool replies_acknowledge, bool uses_recording, bool completes_rounds,
                           const py::tuple& accepted) {
    crash::DirectoryOptions options;
    options.model = static_cast<crash::FileModel>(model);
    options.sector_bytes = sector_bytes;
    options.search_time_max = std::chrono::milliseconds(search_ms);
    options.workload_time_max = std::chrono::milliseconds(workload_ms);
    options.search.seed = seed;
    options.search.images_per_crash_point_max = images_max;
    options.search.violations_max = violations_max;
    options.search.recovery_time_max = std::chrono::milliseconds(recovery_ms);
    options.search.image_folder = c_text(image_folder);
    options.search.page_folder = c_text(page_folder);
    options.search.recovery_crashes_max = recovery_crashes_max;
    options.jobs = jobs;
    options.failing_calls = {.syncs = failing[0].cast<bool>(),
                             .writes = failing[1].cast<bool>(),
                             .renames = failing[2].cast<bool>(),
                             .runs_max = failing[4].cast<uint64_t>(),
                             .kills = failing[3].cast<bool>(),
                             .restarts = failing[5].cast<bool>(),
                             .keeps_going = failing[6].cast<bool>()};
    options.completes_rounds = completes_rounds;
    for (const py::handle entry : accepted) options.accepted.push_back(entry.cast<std::string>());
    options.replies_acknowledge = replies_acknowledge;
    options.uses_recording = uses_recording;
    ForkedCaller caller;
    // The exception of a signal handler stays set until the run has ended.
    options.on_progress = [&](const std::string&) {
        caller.give();
        return PyErr_Occurred() == nullptr && Py_MakePendingCalls() == 0 &&
               PyErr_CheckSignals() == 0;
    };
    const std::string path = c_text(directory);
    const crash::Test test = directory_test(functions, caller);
    const auto report = caller.around([&] { return crash::run_directory(path, test, options); });
    if (PyErr_Occurred() != nullptr) throw py::error_already_set();
    if (!report) raise_error(report.error());
    return py::make_tuple(str_of(report->text().c_str()), report->json(),
                          str_of(report->workload_end.c_str()));
}

}  // namespace

void add_crash_directory(py::module_& module) {
    module.def("crash_run_directory", run_in_directory);
    module.def("crash_restore_directory",
               [](const std::string& image_folder, const std::string& replay,
                  const std::string& destination) {
                   const auto done =
                       crash::restore_directory(c_text(image_folder), replay, c_text(destination));
                   if (!done) raise_error(done.error());
               });
}

}  // namespace cinnabar::python
