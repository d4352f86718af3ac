#include "completions.hpp"

#include <sys/eventfd.h>
#include <unistd.h>

#include <utility>

#include "base/memory_shortage.hpp"
#include "os/file.hpp"

namespace cinnabar::python {

namespace {

constexpr size_t kUntakenCallsMax = 65536;

std::string string_of(cnb_bytes bytes) {
    return {static_cast<const char*>(bytes.data), bytes.length};
}

}  // namespace

Completions::Completions()
    : event_(os::Descriptor::adopt(::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)).release()) {
    if (event_ >= 0) return;
    PyErr_SetFromErrno(PyExc_OSError);
    throw py::error_already_set();
}

Completions::~Completions() {
    ::close(event_);
}

bool Completions::start(uint64_t token, bool may_end_at_once,
                        const std::function<int32_t(void* context)>& begin) {
    return begin_operation(token, may_end_at_once, begin).has_value();
}

py::object Completions::start_read(uint64_t token,
                                   const std::function<int32_t(void* context)>& begin) {
    const std::optional<Done> done = begin_operation(token, true, begin);
    if (!done) return py::none();
    return py::make_tuple(value_of(*done));
}

std::optional<Completions::Done> Completions::begin_operation(
    uint64_t token, bool may_end_at_once, const std::function<int32_t(void* context)>& begin) {
    std::unique_ptr<Operation> operation(new Operation{shared_from_this(), token});
    const auto forget = [&] {
        const std::lock_guard lock(mutex_);
        pending_.erase(token);
    };
    {
        const std::lock_guard lock(mutex_);
        pending_.emplace(token, operation.get());
    }
    Starting own{may_end_at_once ? operation.get() : nullptr, {}};
    Starting* const outer = std::exchange(starting, &own);
    int32_t result = CNB_E_FAILED;
    try {
        result = begin(operation.get());
    } catch (...) {
        starting = outer;
        forget();
        throw;
    }
    starting = outer;
    if (result >= 0 && !own.done)
        std::ignore = operation.release();  // finish() owns it.
    else
        forget();
    if (own.done && own.done->result == CNB_E_NO_MEMORY) throw std::bad_alloc();
    check(own.done ? own.done->result : result);
    return std::move(own.done);
}

void Completions::report(void* context, int32_t result) {
    finish(context, {.result = result});
}

void Completions::report_reply(void* context, int32_t result, cnb_bytes reply) {
    Done done{.result = result};
    try {
        if (result == CNB_OK) done.text = string_of(reply);
    } catch (const std::bad_alloc&) {
        done = {.result = CNB_E_NO_MEMORY, .text = "out of memory"};
    }
    finish(context, std::move(done));
}

void Completions::report_rows(void* context, int32_t result, const cnb_kv_row* rows, size_t count) {
    Done done{.result = result};
    try {
        if (result == CNB_OK) {
            done.rows.emplace().reserve(count);
            for (const cnb_kv_row& row : std::span(rows, count))
                done.rows->emplace_back(string_of(row.key), string_of(row.value));
        }
    } catch (const std::bad_alloc&) {
        done = {.result = CNB_E_NO_MEMORY, .text = "out of memory"};
    }
    finish(context, std::move(done));
}

py::object Completions::value_of(const Done& done) {
    if (done.text) return py::bytes(*done.text);
    if (!done.rows) return py::none();
    py::list rows;
    for (const auto& [key, value] : *done.rows)
        rows.append(py::make_tuple(py::bytes(key), py::bytes(value)));
    return rows;
}

void Completions::finish(void* context, Done done) {
    if (starting != nullptr && starting->operation == context) {
        starting->done = std::move(done);
        return;
    }
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const std::unique_ptr<Operation> operation(static_cast<Operation*>(context));
    Completions& self = *operation->owner;
    done.token = operation->token;
    if (done.result < 0 && !done.text) done.text = cnb_error_message();
    const std::lock_guard lock(self.mutex_);
    self.pending_.erase(done.token);
    if (!self.is_closed_) self.push(std::move(done));
}

void Completions::push(Done done) {
    done_.push_back(std::move(done));
    if (done_.size() == 1) ::eventfd_write(event_, 1);
}

// The mutex keeps the context from being freed, and so from naming another operation.
void Completions::cancel(uint64_t token, const Handle& node) {
    without_gil([&] {
        const std::lock_guard lock(mutex_);
        const auto operation = pending_.find(token);
        return operation == pending_.end() ? CNB_END : cnb_node_cancel(node, operation->second);
    });
}

bool Completions::add_call(uint64_t token, void* responder, cnb_tid tid, cnb_bytes payload) {
    const OnMemoryShortage waits(OnMemoryShortage::wait);
    const std::lock_guard lock(mutex_);
    if (is_closed_ || calls_ == kUntakenCallsMax) return false;
    ++calls_;
    push({.token = token, .responder = responder, .tid = tid, .payload = payload});
    return true;
}

void Completions::close() {
    std::unique_lock lock(mutex_);
    is_closed_ = true;
    const std::vector<Done> untaken = std::exchange(done_, {});
    lock.unlock();
    for (const Done& one : untaken) without_gil([&] { return cnb_close(one.responder); });
}

void Completions::take(const py::object& queue) {
    std::unique_lock lock(mutex_);
    eventfd_t count = 0;
    ::eventfd_read(event_, &count);
    const std::vector<Done> done = std::exchange(done_, {});
    calls_ = 0;
    lock.unlock();
    const py::object append = queue.attr("append");
    for (const Done& one : done) {
        py::object error = py::none(), value = py::none();
        try {
            if (one.responder != nullptr) {
                const py::object responder = Handle::make(one.responder);
                value = py::make_tuple(responder, tid_of(one.tid), bytes_of(one.payload));
            } else if (one.result < 0) {
                error = py::str(name_of_error(one.result));
                value = str_of(one.text.value_or("").c_str());
            } else {
                value = value_of(one);
            }
        } catch (const std::exception&) {  // There is no memory for a payload.
            PyErr_Clear();
            error = py::str("no_memory");
            value = py::str("out of memory");
        }
        append(py::make_tuple(one.token, error, value));
    }
}

void add_completions(py::module_& module) {
    py::class_<Completions, std::shared_ptr<Completions>>(module, "Completions")
        .def(py::init<>())
        .def("fileno", &Completions::fileno)
        .def("take", &Completions::take)
        .def("cancel", &Completions::cancel)
        .def("close", &Completions::close)
        .def("force",
             [](Completions& self, uint64_t token, const Handle& stream, uint64_t lsn) {
                 self.start(token, false, [&](void* context) {
                     return without_gil([&] {
                         return cnb_stream_force_async(stream, lsn, Completions::report, context);
                     });
                 });
             })
        .def("record",
             [](Completions& self, uint64_t token, const Handle& reader, int64_t timeout_ns) {
                 self.start(token, false, [&](void* context) {
                     return without_gil([&] {
                         return cnb_reader_wait_async(reader, timeout_ns, Completions::report,
                                                      context);
                     });
                 });
             })
        .def("drain",
             [](Completions& self, uint64_t token, const Handle& node, uint32_t time_ms) {
                 self.start(token, false, [&](void* context) {
                     return without_gil([&] {
                         return cnb_node_drain_async(node, time_ms, Completions::report, context);
                     });
                 });
             })
        .def("commit", [](Completions& self, uint64_t token, Handle& transaction) {
            self.start(token, false, [&](void* context) {
                const int32_t result = commit_with(transaction, [&] {
                    return cnb_transaction_commit_async(transaction, Completions::report, context);
                });
                stop_keeping_proxies();
                return result;
            });
        });
    module.def("stream_request_force", [](const Handle& stream, uint64_t lsn) {
        blocking(cnb_stream_request_force, stream, lsn);
    });
    module.def("reader_cancel_wait", [](const Handle& reader) {
        without_gil([&] { return cnb_reader_cancel_wait(reader); });  // It may be closed.
    });
    module.def("node_metrics", [](const Handle& node) {
        char* text = nullptr;
        blocking(cnb_node_metrics, node, &text);
        return take_text(text);
    });
    module.def("node_counters", [](const Handle& node) {
        char* json = nullptr;
        blocking(cnb_node_counters, node, &json);
        return take_text(json);
    });
}

}  // namespace cinnabar::python
