// What the calls of a LoggedState and of a KeyValueStore share: their keys, modes and waits.
#pragma once

#include <string>
#include <string_view>
#include <utility>

#include "arguments.hpp"
#include "base/memory_shortage.hpp"
#include "cinnabar/logged_state.hpp"
#include "completion_policy.hpp"
#include "node/manager.hpp"
#include "participant.hpp"

namespace cinnabar::c {

static_assert(CNB_LOCK_SHARED == static_cast<int>(LockMode::shared) &&
              CNB_LOCK_EXCLUSIVE == static_cast<int>(LockMode::exclusive));

inline std::string string_from(const cnb_bytes& bytes) {
    return std::string(view_from(bytes.data, bytes.length, "data"));
}

inline KeyRange keys_from(const cnb_keys* keys) {
    std::string first = string_from(given(keys, "keys")->first);
    switch (keys->extent) {
        case CNB_KEYS_ONE: return first;
        case CNB_KEYS_BETWEEN: return {std::move(first), string_from(keys->limit)};
        case CNB_KEYS_FROM: return {std::move(first), std::nullopt};
        case CNB_KEYS_PREFIX: return KeyRange::with_prefix(first);
        default: refuse_argument("extent", "is not a valid constant");
    }
}

inline LockMode lock_mode_from(uint32_t mode) {
    return choice_of(mode, LockMode::exclusive, "mode");
}

// While it exists, the completions that this thread would run are left to a thread of the node,
// unless completion_policy.hpp says otherwise.
class StartingWait {
  public:
    StartingWait() = default;
    StartingWait(const StartingWait&) = delete;
    StartingWait& operator=(const StartingWait&) = delete;
    ~StartingWait() { is_active = outer_; }

    static bool defers_completions() { return is_active; }

  private:
    static inline thread_local bool is_active = false;
    const bool outer_ = std::exchange(is_active, !completes_within_call);
};

// As NodeWaits::start, but what the blocking call would have returned goes to `report`, also if it
// needs no wait.
template <class T, class Type, class Begin, class Report>
void start_wait_for(const InNode<Type>& held, const void* context, const Begin& begin,
                    Report report) {
    detail::Waits& waits = node::Manager::behind(held.node()).waits();
    const auto begin_or_report = [&](const auto& done) {
        const auto done_outside = [&waits, done](Result<T> result) {
            if (!StartingWait::defers_completions()) return done(std::move(result));
            const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
            auto later = [done, kept = std::move(result)](const Result<void>&) mutable {
                done(std::move(kept));
            };
            waits.complete_later(std::move(later), {});
        };
        Result<PendingWait> wait = begin(done_outside);
        if (wait || wait.error().code == Errc::over_limit) return wait;
        done_outside(fail(std::move(wait.error())));
        return Result<PendingWait>();
    };
    const StartingWait starting;
    must(held.waits().template start<T>(context, begin_or_report, std::move(report)));
}

// The same for a cnb_completion.
template <class Type, class Begin>
void start_wait(const InNode<Type>& held, cnb_completion done, void* context, const Begin& begin) {
    given(done, "done");
    start_wait_for<void>(held, context, begin,
                         [=](int32_t code, const auto&) { done(context, code); });
}

}  // namespace cinnabar::c
