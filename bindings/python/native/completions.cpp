// Carries the results of forces and commits from the library's threads to an event loop. Those
// threads never take the GIL for it.
#include <sys/eventfd.h>
#include <unistd.h>

#include <memory>
#include <mutex>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "border.hpp"

namespace cinnabar::python {

namespace {

// Each operation in flight shares it, so the descriptor stays open even if the loop is gone.
class Completions : public std::enable_shared_from_this<Completions> {
  public:
    Completions() {
        if (event_ >= 0) return;
        PyErr_SetFromErrno(PyExc_OSError);
        throw py::error_already_set();
    }
    Completions(const Completions&) = delete;
    Completions& operator=(const Completions&) = delete;
    ~Completions() { ::close(event_); }

    // It is readable while there is something to take.
    int fileno() const { return event_; }

    // `begin` gets a callback and its context. If it succeeds, take() will list the token once.
    template <class Begin>
    void start(uint64_t token, const Begin& begin) {
        std::unique_ptr<Operation> operation(new Operation{shared_from_this(), token});
        const int32_t result = begin(&Completions::report, operation.get());
        if (result >= 0) std::ignore = operation.release();  // report() owns it.
        check(result);
    }

    // Returns tuples of a token, the name of its error or None, and the message.
    py::list take() {
        std::unique_lock lock(mutex_);
        eventfd_t count = 0;
        ::eventfd_read(event_, &count);
        const std::vector<Done> done = std::exchange(done_, {});
        lock.unlock();
        py::list list;
        for (const Done& one : done)
            list.append(py::make_tuple(
                one.token,
                one.result < 0 ? py::object(py::str(cnb_error_name(one.result))) : py::none(),
                str_of(one.message.c_str())));
        return list;
    }

  private:
    struct Operation {
        std::shared_ptr<Completions> owner;
        uint64_t token = 0;
    };
    struct Done {
        uint64_t token = 0;
        int32_t result = 0;
        std::string message;
    };

    static void report(void* context, int32_t result) {
        const std::unique_ptr<Operation> operation(static_cast<Operation*>(context));
        Completions& self = *operation->owner;
        const std::lock_guard lock(self.mutex_);
        self.done_.push_back({operation->token, result, result < 0 ? cnb_error_message() : ""});
        if (self.done_.size() == 1) ::eventfd_write(self.event_, 1);
    }

    const int event_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    std::mutex mutex_;
    std::vector<Done> done_;
};

}  // namespace

void add_completions(py::module_& module) {
    py::class_<Completions, std::shared_ptr<Completions>>(module, "Completions")
        .def(py::init<>())
        .def("fileno", &Completions::fileno)
        .def("take", &Completions::take)
        .def("force",
             [](Completions& self, uint64_t token, const Handle& stream, uint64_t lsn) {
                 self.start(token, [&](cnb_completion done, void* context) {
                     return without_gil(
                         [&] { return cnb_stream_force_async(stream, lsn, done, context); });
                 });
             })
        .def("commit", [](Completions& self, uint64_t token, Handle& transaction) {
            self.start(token, [&](cnb_completion done, void* context) {
                const int32_t result = commit_with(transaction, [&] {
                    return cnb_transaction_commit_async(transaction, done, context);
                });
                stop_keeping_proxies();
                return result;
            });
        });
    module.def("stream_request_force", [](const Handle& stream, uint64_t lsn) {
        blocking(cnb_stream_request_force, stream, lsn);
    });
}

}  // namespace cinnabar::python
