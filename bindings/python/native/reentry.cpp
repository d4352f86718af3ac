#include "reentry.hpp"

#include <atomic>
#include <chrono>
#include <deque>
#include <thread>
#include <utility>

#include "border.hpp"

namespace cinnabar::python {

namespace {

constexpr std::chrono::seconds kHelperWaitMax{1};

struct Helper {
    std::deque<std::function<void()>> tasks;
    bool is_running = false;
    uint64_t given = 0;
    std::atomic<uint64_t> finished = 0;
};
Helper* helper = nullptr;  // It is never destroyed.
thread_local bool is_helper = false;

std::atomic<uint64_t> periods = 0;
thread_local LockedPeriod period, period_before_collection;
thread_local uint64_t given_before_collection = 0;

void run_tasks(void*) {
    is_helper = true;
    called_back([] {
        for (; !helper->tasks.empty(); ++helper->finished) {
            const std::function<void()> task = std::move(helper->tasks.front());
            helper->tasks.pop_front();
            called_back([&] { return task(), CNB_OK; }, Keep::none);
        }
        helper->is_running = false;
        return CNB_OK;
    });
}

// Unless a mutex is in the way, a collection has aborted its transactions when it returns.
void note_collection(const py::str& phase, const py::handle&) {
    if (PyUnicode_CompareWithASCIIString(phase.ptr(), "start") == 0) {
        period_before_collection = period;
        period.number = ++periods;
        given_before_collection = helper->given;
        return;
    }
    period = period_before_collection;
    if (helper->given != given_before_collection) wait_for_helper();
}

}  // namespace

// An interpreter that ends runs no other thread.
LockedPeriod current_period() {
    return period.number != 0 && Py_IsInitialized() != 0 ? period : LockedPeriod();
}

InStateCallback::InStateCallback() : outer_(std::exchange(period, {++periods, true})) {}

InStateCallback::~InStateCallback() {
    period = outer_;
}

// If no thread can be started, the next task tries again, and a deadline aborts the transaction.
void run_in_helper(std::function<void()> task) {
    helper->tasks.push_back(std::move(task));
    ++helper->given;
    if (!helper->is_running)
        helper->is_running =
            PyThread_start_new_thread(run_tasks, nullptr) != PYTHREAD_INVALID_THREAD_ID;
}

void wait_for_helper() {
    if (!helper->is_running || is_helper || period.holds_state_mutex) return;
    const auto until = std::chrono::steady_clock::now() + kHelperWaitMax;
    const uint64_t given = helper->given;
    PyThreadState* const state = PyEval_SaveThread();
    while (helper->finished < given && std::chrono::steady_clock::now() < until)
        std::this_thread::sleep_for(std::chrono::microseconds(100));
    take_gil_back(state);
}

void add_reentry(py::module_& module) {
    helper = new Helper;
    py::module_::import("gc").attr("callbacks").attr("append")(py::cpp_function(note_collection));
    py::module_::import("atexit").attr("register")(py::cpp_function(wait_for_helper));
    py::module_::import("os").attr("register_at_fork")(
        py::arg("after_in_child") = py::cpp_function([] { helper = new Helper; }));
    module.def("run_in_helper",
               [](const py::object& task) { run_in_helper([task] { call_python(task); }); });
}

}  // namespace cinnabar::python
