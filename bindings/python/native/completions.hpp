// Carries results and incoming calls from the library's threads to an event loop. Those threads
// never take the GIL for it.
#pragma once

#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>
#include <vector>

#include "border.hpp"
#include "cinnabar_kv.h"

namespace cinnabar::python {

// Each operation in flight shares it, so the descriptor stays open even if the loop is gone.
class Completions : public std::enable_shared_from_this<Completions> {
  public:
    Completions();
    Completions(const Completions&) = delete;
    Completions& operator=(const Completions&) = delete;
    ~Completions();

    // It is readable while there is something to take.
    int fileno() const { return event_; }

    // `begin` starts an operation whose completion is one of the reports below, with the context
    // that it is given. If it succeeds, take() will list the token once. But with
    // `may_end_at_once`, a result that comes within `begin` is raised here, or this returns true.
    bool start(uint64_t token, bool may_end_at_once,
               const std::function<int32_t(void* context)>& begin);
    // The same for a read that may end at once. It then returns a tuple of the value, and otherwise
    // None.
    py::object start_read(uint64_t token, const std::function<int32_t(void* context)>& begin);
    static void report(void* context, int32_t result);
    // After CNB_END the value is None.
    static void report_reply(void* context, int32_t result, cnb_bytes reply);
    static void report_rows(void* context, int32_t result, const cnb_kv_row* rows, size_t count);
    void cancel(uint64_t token, const Handle& node);

    // Gives the loop a call, and with it the responder. Returns false if the loop takes no more.
    bool add_call(uint64_t token, void* responder, cnb_tid tid, cnb_bytes payload);
    // The loop is gone. This ends the calls that it has not taken.
    void close();

    // Appends tuples of a token, the name of its error or None, and the message or the value. The
    // value of a call is a tuple of its responder, its Tid and its payload.
    void take(const py::object& queue);

  private:
    struct Operation {
        std::shared_ptr<Completions> owner;
        uint64_t token = 0;
    };
    struct Done {
        uint64_t token = 0;
        int32_t result = 0;
        std::optional<std::string> text = {};  // The message or the reply.
        std::optional<std::vector<std::pair<std::string, std::string>>> rows = {};
        void* responder = nullptr;
        cnb_tid tid = {};
        cnb_bytes payload = {};
    };
    // The operation that a thread is starting, if it may end at once.
    struct Starting {
        const void* operation = nullptr;
        std::optional<Done> done;
    };
    static inline thread_local Starting* starting = nullptr;

    // Returns the result if it has come at once.
    std::optional<Done> begin_operation(uint64_t token, bool may_end_at_once,
                                        const std::function<int32_t(void* context)>& begin);
    static py::object value_of(const Done& done);
    static void finish(void* context, Done done);
    void push(Done done);  // The caller holds the mutex.

    const int event_;
    std::mutex mutex_;
    std::vector<Done> done_;
    std::unordered_map<uint64_t, const Operation*> pending_;
    size_t calls_ = 0;  // So many of `done_` are calls.
    bool is_closed_ = false;
};

}  // namespace cinnabar::python
