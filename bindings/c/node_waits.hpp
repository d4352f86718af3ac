// The pending waits of a node, by the context of their completions. Any thread may call it.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>

#include "cinnabar/wait.hpp"
#include "handles.hpp"

namespace cinnabar::c {

class NodeWaits {
  public:
    // `begin` passes its argument to a call whose name ends in _async. `report` receives the code
    // of the result, and then the result. Errors: as that call.
    template <class T, class Begin, class Report>
    Result<void> start(const void* context, const Begin& begin, Report report) {
        const auto entry = std::make_shared<Entry>();
        const auto done = [this, entry, report = std::move(report)](Result<T> result) {
            remove(*entry);
            if (!result && is_closing_ && result.error().code == Errc::unavailable)
                result = fail(errc_of(CNB_E_CLOSED), "the node is closed");
            const InCallback inside(InCallback::a_node);
            const int32_t code = note_result(result);
            report(code, std::move(result));
        };
        return begin(done).map([&](const PendingWait& wait) { add(*entry, context, wait); });
    }
    // The same for a cnb_completion.
    template <class Begin>
    Result<void> start(cnb_completion done, void* context, const Begin& begin) {
        return start<void>(context, begin, [=](int32_t code, const auto&) { done(context, code); });
    }

    // Returns false if there is no such wait.
    bool cancel(const void* context);
    void on_node_close() { is_closing_ = true; }

  private:
    using ByContext = std::multimap<const void*, PendingWait>;
    // A completion may run before its wait has been added.
    struct Entry {
        bool has_ended = false;
        std::optional<ByContext::iterator> place;
    };

    template <class T>
    static int32_t note_result(const Result<T>& result) {
        return result ? CNB_OK : note_error(result.error());
    }
    void add(Entry& entry, const void* context, const PendingWait& wait);
    void remove(Entry& entry);

    std::mutex mutex_;
    ByContext waits_;
    std::atomic<bool> is_closing_ = false;
};

}  // namespace cinnabar::c
