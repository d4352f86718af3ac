// The one mechanism behind every wait of a node (cinnabar/wait.hpp).
//
// The part that has something to wait for keeps a Wait, and finishes it once. A blocking call
// sleeps until then. Any other call subscribes a function, and the node's Waits then count the
// wait against the limit, and interrupt it at its deadline or at the close.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "base/fork_guard.hpp"
#include "base/recycling.hpp"
#include "base/spinning_mutex.hpp"
#include "cinnabar/result.hpp"
#include "cinnabar/wait.hpp"
#include "seam/executor.hpp"
#include "wait/completion.hpp"

namespace cinnabar::detail {

class Waiter : public std::enable_shared_from_this<Waiter> {
  public:
    using Time = std::chrono::steady_clock::time_point;
    enum class Why : uint8_t { cancelled, timed_out, closed };

    Waiter() = default;
    Waiter(const Waiter&) = delete;
    virtual ~Waiter() = default;

    // Implements PendingWait::cancel.
    void cancel();
    bool is_forked() const { return alive_word().load(std::memory_order_relaxed) != process_; }

  protected:
    // Ends the wait soon, unless it has ended. The node exists during the call, and no mutex of it
    // is held. It does not block.
    virtual void interrupt(Why why) = 0;
    static Error error_for(Why why);
    // Returns when the completion is set. The deadline, or a binding (interruption.hpp), interrupts
    // the wait before that.
    void sleep_on(Completion& completion, Time deadline);

  private:
    friend class Waits;
    using Watched = std::multimap<Time, std::shared_ptr<Waiter>, std::less<>,
                                  Recycling<std::pair<const Time, std::shared_ptr<Waiter>>>>;

    const uint32_t process_ = begin_life();
    std::optional<Watched::iterator> place_;  // The mutex of the Waits guards it.
    SpinningMutex cancelling_;                // It keeps the node from closing during cancel().
    bool is_reported_ = false;
};

// Any thread may call any method. The mutex is held during no call but those of the executor.
class Waits {
  public:
    using Time = Waiter::Time;
    using Alarm = std::function<void(const std::string&)>;

    Waits(Executor& executor, Alarm alarm) : executor_(executor), alarm_(std::move(alarm)) {}

    Time now() const { return executor_.now(); }
    Executor& executor() const { return executor_; }
    // A time that would overflow the clock is cut.
    Time deadline_after(std::optional<std::chrono::milliseconds> time) const;
    void run_at(Time when, std::function<void()> task) const {
        executor_.post_at(when, Lane::completion, std::move(task));
    }
    void run_soon(std::function<void()> task) const {
        executor_.post(Lane::completion, std::move(task));
    }
    // The program's event loop may run those two. This one is for a task that waits.
    void run_in_thread(std::function<void()> task) const { executor_.run_soon(std::move(task)); }
    // Runs a completion of the program. An exception raises an alarm.
    template <class Done, class Value>
    void complete(const Done& done, Value&& result) const {
        run_completion([&] { done(std::forward<Value>(result)); });
    }
    // The same for a result that needed no wait. A completion may begin the next operation, so a
    // task takes over from a long chain.
    using Done = std::function<void(Result<void>)>;
    void complete_at_once(const Done& done, Result<void> result);
    // A task runs it, unless close() has returned.
    void complete_later(Done done, Result<void> result);

    // A wait takes these steps in this order. After enter(), leave() may follow at once.
    // Errors: over_limit, unavailable.
    Result<void> enter();
    void watch(Waiter& waiter, Time deadline);
    // The wait has its result, and its place is free.
    void unwatch(Waiter& waiter);
    // After this call the wait does not use the node.
    void on_reported(Waiter& waiter);
    // The wait has not begun after all.
    void leave();

    // Interrupts all waits, and refuses new ones.
    void interrupt_all();
    // The same, and returns when all are reported.
    void close();

  private:
    void run_completion(const std::function<void()>& body) const;
    void interrupt_until(Time time, Waiter::Why why);
    void set_timer(Time when);  // The caller holds the mutex.
    void on_timer(Time when);

    Executor& executor_;
    const Alarm alarm_;
    SpinningMutex mutex_;
    std::condition_variable_any all_reported_;
    Waiter::Watched watched_;
    std::set<Time> timers_;
    size_t pending_ = 0;     // These have no result yet.
    size_t unreported_ = 0;  // These include the pending ones.
    bool is_closed_ = false;
    bool has_close_returned_ = false;
};

// A wait for a Result<T>. Make it with std::make_shared.
template <class T>
class Wait : public Waiter {
  public:
    using Done = std::function<void(Result<T>)>;

    // Only the first of those who could finish the wait gets true, and must then call finish().
    bool claim() { return !is_claimed_.exchange(true); }
    bool is_claimed() const { return is_claimed_; }
    // It does not block, and may be called under any mutex.
    void finish(Result<T> result, Wakeups& sleepers) {
        result_ = std::move(result);
        completion_.set(sleepers);
        meet();
    }
    void try_finish(Result<T> result) {
        Wakeups sleepers;
        if (claim()) finish(std::move(result), sleepers);
        sleepers.wake_all();
    }

    // A blocking call waits for the result like this, without any mutex of the node.
    Result<T> sleep(Time deadline = Time::max()) {
        sleep_on(completion_, deadline);
        return take_result();
    }
    // For a thread that has work to do until the end.
    Completion& completion() { return completion_; }
    Result<T> take_result() { return std::move(result_); }

    // Instead of that, a task calls `done`. Call it once, after Waits::enter.
    PendingWait subscribe(Waits& waits, Done done, Time deadline = Time::max()) {
        waits_ = &waits;
        done_ = std::move(done);
        PendingWait pending(self_ = shared_from_this());
        waits.watch(*this, deadline);
        meet();
        return pending;
    }

  protected:
    // Has report() called once, in a task that may block.
    virtual void schedule_report() {
        waits_->run_soon([this] { report(); });
    }
    void report() {
        const std::shared_ptr<Waiter> self = std::move(self_);
        waits_->complete(std::exchange(done_, nullptr), std::move(result_));
        waits_->on_reported(*this);
    }

  private:
    // The result and the subscription may come in either order.
    void meet() {
        if (!has_one_half_.exchange(true)) return;
        waits_->unwatch(*this);
        schedule_report();
    }

    std::atomic<bool> is_claimed_ = false, has_one_half_ = false;
    Result<T> result_;
    Completion completion_;
    Waits* waits_ = nullptr;
    Done done_;
    std::shared_ptr<Waiter> self_;  // It is set from the subscription until the report.
};

// A wait without a value, which may consist of steps such as a turn, a lock and log space.
class SteppedWait final : public Wait<void> {
  public:
    // A step calls this once, in a task of the node, when it has ended.
    using Next = std::function<void(Result<void>)>;
    // It makes a step end with this error, unless it has ended.
    using Withdraw = std::function<void(const Error&)>;

    explicit SteppedWait(std::function<Error()> timed_out = {})
        : timed_out_(std::move(timed_out)) {}

    // Calls `start`, unless the wait has been interrupted, which ends it.
    void begin_step(const std::function<Withdraw()>& start);
    // Only the first call counts.
    void end(Result<void> result);

  private:
    void interrupt(Why why) override;

    const std::function<Error()> timed_out_;
    SpinningMutex mutex_;
    Withdraw withdraw_;
    std::optional<Error> interruption_;
};

// Errors: invalid_argument.
template <class Function>
Result<void> check_completion(const Function& done) {
    if (!done) return fail(Errc::invalid_argument, "the function for the result is empty");
    return {};
}

}  // namespace cinnabar::detail
