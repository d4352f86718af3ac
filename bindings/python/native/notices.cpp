// Passes the notices of nodes to the logger. The library gives a notice in a thread that must not
// wait for the GIL, so another thread logs it. That one starts on demand, and ends when it is idle.
#include <chrono>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <string>
#include <thread>
#include <utility>

#include "border.hpp"
#include "os/thread.hpp"

namespace cinnabar::python {

namespace {

// Further notices are dropped while the logger is so far behind.
constexpr size_t kNoticesMax = 4096;
// The caller may hold a lock that the logger needs.
constexpr std::chrono::seconds kNoticesWaitMax{1};

class Notices {
  public:
    void add(const char* text) {
        const std::lock_guard lock(mutex_);
        if (is_closed_ || texts_.size() >= kNoticesMax) return;
        texts_.emplace_back(text);
        if (!is_running_) os::new_thread([this] { log_all(); }).detach();
        is_running_ = true;
    }

    // The caller holds the GIL.
    void await(bool closes) {
        PyThreadState* const state = PyEval_SaveThread();
        {
            std::unique_lock lock(mutex_);
            is_idle_.wait_for(lock, kNoticesWaitMax, [this] { return !is_running_; });
            is_closed_ |= closes;
        }
        take_gil_back(state);
    }

  private:
    void log_all() {
        std::unique_lock lock(mutex_);
        while (!texts_.empty() && !is_closed_) {
            const std::deque<std::string> texts = std::exchange(texts_, {});
            lock.unlock();
            const auto log = [&] {
                const py::object logger =
                    py::module_::import("logging").attr("getLogger")("cinnabar_log");
                for (const std::string& text : texts)
                    call_python(logger.attr("info"), str_of(text.c_str()));
                return CNB_OK;
            };
            called_back(log, Keep::none);
            lock.lock();
        }
        is_running_ = false;
        is_idle_.notify_all();
    }

    std::mutex mutex_;
    std::condition_variable is_idle_;
    std::deque<std::string> texts_;
    bool is_running_ = false;
    bool is_closed_ = false;  // The interpreter is ending.
};

// It is never freed. A forked child gets its own, because the thread is not there.
Notices* notices = nullptr;

}  // namespace

void log_notice(void* /*context*/, const char* what) try {
    notices->add(what);
} catch (const std::exception&) {  // NOLINT(bugprone-empty-catch): the next notice tries again.
}

void add_notices(py::module_& module) {
    notices = new Notices;
    py::module_::import("atexit").attr("register")(py::cpp_function([] { notices->await(true); }));
    py::module_::import("os").attr("register_at_fork")(
        py::arg("after_in_child") = py::cpp_function([] { notices = new Notices; }));
    module.def("await_notices", [] { notices->await(false); });
}

}  // namespace cinnabar::python
