// run_transaction_async. Attempts, commits and pauses follow one another, and each attempt and each
// pause is a wait of the node. So the node's close ends them, and a cancellation goes to the
// current one. A commit is no wait: the node reports it by itself.
#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <utility>

#include "base/check.hpp"
#include "base/memory_shortage.hpp"
#include "cinnabar/retry.hpp"
#include "node/participants/waits_of_node.hpp"
#include "wait/waits.hpp"

namespace cinnabar {

namespace {

// Make it with std::make_shared.
class RetriedTransaction final : public detail::Waiter {
  public:
    using Done = std::function<void(Result<void>)>;

    RetriedTransaction(Node& node, detail::Waits& waits, AsyncTransactionBody body, Done done,
                       std::chrono::milliseconds patience)
        : node_(node),
          waits_(waits),
          body_(std::move(body)),
          done_(std::move(done)),
          schedule_(patience) {}

    // Errors: as Waits::enter. Then the body has not been called.
    Result<void> begin_attempt();

  private:
    class Finisher;
    using Step = void (RetriedTransaction::*)(Result<void>);

    void interrupt(Why why) override;
    Result<std::shared_ptr<detail::SteppedWait>> begin_wait();
    Done then(Step step);

    void call_body(Done finish);
    void on_body_finished(Result<void> result);
    void on_attempt_ended(Result<void> woken);
    void abandon_attempt(Error why);
    void retry_or_report(Result<void> result);
    void on_aborted(Result<void> confirmed);
    void on_pause_ended(Result<void> woken);
    void report(Result<void> result);

    // One step at a time uses these.
    Node& node_;
    detail::Waits& waits_;
    const AsyncTransactionBody body_;
    Done done_;
    RetrySchedule schedule_;
    std::optional<Transaction> transaction_;
    std::optional<Error> thrown_by_body_;
    Result<void> failure_;  // Of the last attempt.

    std::mutex mutex_;
    std::atomic<bool> is_cancelled_ = false;  // It changes under the mutex.
    PendingWait current_wait_;
    // The report of an abandoned attempt follows the later one of these two.
    std::optional<Result<void>> result_of_body_;
    std::optional<Error> abandoned_for_;
};

// The copies of one attempt's `finish` share it.
class RetriedTransaction::Finisher {
  public:
    explicit Finisher(Done on_finished) : on_finished_(std::move(on_finished)) {}
    Finisher(const Finisher&) = delete;
    ~Finisher() {
        if (has_finished_) return;
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        finish(fail(Errc::failed, "the body of a transaction has ended without a result"));
    }

    void finish(Result<void> result) {
        if (!has_finished_.exchange(true)) std::exchange(on_finished_, nullptr)(std::move(result));
    }

  private:
    Done on_finished_;
    std::atomic<bool> has_finished_ = false;
};

void RetriedTransaction::interrupt(Why /*why*/) {
    const std::lock_guard lock(mutex_);
    is_cancelled_ = true;
    current_wait_.cancel();
}

// The caller must subscribe to the result.
Result<std::shared_ptr<detail::SteppedWait>> RetriedTransaction::begin_wait() {
    return waits_.enter().map([this] {
        auto wait = std::make_shared<detail::SteppedWait>();
        const std::lock_guard lock(mutex_);
        current_wait_ = PendingWait(wait);
        if (is_cancelled_) current_wait_.cancel();
        return wait;
    });
}

RetriedTransaction::Done RetriedTransaction::then(Step step) {
    return [this, alive = shared_from_this(), step](Result<void> result) {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        (this->*step)(std::move(result));
    };
}

// The wait is subscribed after the body has returned, so the next step never runs beside that call.
Result<void> RetriedTransaction::begin_attempt() {
    const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
    const auto wait = begin_wait();
    if (!wait) return fail(wait.error());
    transaction_ = transaction_ ? node_.retry(*transaction_) : node_.begin();
    Done finish = std::bind_front(
        &Finisher::finish, std::make_shared<Finisher>(then(&RetriedTransaction::on_body_finished)));
    waits_.complete([this](Done given) { call_body(std::move(given)); }, std::move(finish));
    (*wait)->subscribe(waits_, then(&RetriedTransaction::on_attempt_ended));
    return {};
}

void RetriedTransaction::call_body(Done finish) {
    const auto note = [this](const char* what) {
        const OnMemoryShortage awaits_memory(OnMemoryShortage::wait);
        thrown_by_body_ =
            fail(Errc::failed, std::string("the body of a transaction threw: ") + what).value();
    };
    try {
        const Tid tid = transaction_.value().tid();
        const Attachment attached(tid);
        body_(tid, std::move(finish));
    } catch (Error& error) {
        thrown_by_body_ = std::move(error);
    } catch (const std::exception& exception) {
        note(exception.what());
    } catch (...) {
        note("an unknown exception");
    }
}

// Any thread calls this, also during or after the node's close. PendingWait::cancel is safe then,
// so it serves to wake the attempt.
void RetriedTransaction::on_body_finished(Result<void> result) {
    if (is_forked()) return;
    std::unique_lock lock(mutex_);
    CNB_CHECK(!result_of_body_);
    result_of_body_ = std::move(result);
    if (!abandoned_for_) return current_wait_.cancel();
    const Error why = *abandoned_for_;
    lock.unlock();
    report(fail(why));
}

void RetriedTransaction::on_attempt_ended(Result<void> woken) {
    CNB_CHECK(!woken);
    std::unique_lock lock(mutex_);
    if (!result_of_body_ || is_cancelled_) {
        lock.unlock();
        return abandon_attempt(std::move(woken.error()));
    }
    Result<void> result = std::exchange(result_of_body_, {}).value();
    lock.unlock();
    if (auto thrown = std::exchange(thrown_by_body_, {})) result = fail(std::move(*thrown));
    if (result)
        result = transaction_.value().commit_async(then(&RetriedTransaction::retry_or_report));
    if (!result) retry_or_report(std::move(result));
}

// The abort ends the body's waits for locks. The body may use what `done` frees, so the report
// waits for it.
void RetriedTransaction::abandon_attempt(Error why) {
    transaction_.value().abort();
    std::unique_lock lock(mutex_);
    if (!result_of_body_) {
        abandoned_for_ = std::move(why);
        return;
    }
    lock.unlock();
    report(fail(std::move(why)));
}

void RetriedTransaction::retry_or_report(Result<void> result) {
    if (result) return report({});
    failure_ = std::move(result);
    transaction_.value().abort_async(then(&RetriedTransaction::on_aborted));
}

void RetriedTransaction::on_aborted(Result<void> confirmed) {
    if (!confirmed) return report(std::move(confirmed));
    const auto pause = schedule_.pause_after(failure_.error(), transaction_.value().tid());
    if (!pause) return report(std::move(failure_));
    const auto wait = begin_wait();
    if (!wait) return report(fail(wait.error()));
    (*wait)->subscribe(waits_, then(&RetriedTransaction::on_pause_ended), waits_.now() + *pause);
}

void RetriedTransaction::on_pause_ended(Result<void> woken) {
    CNB_CHECK(!woken);
    if (woken.error().code != Errc::timed_out) return report(std::move(woken));
    if (auto begun = begin_attempt(); !begun) report(std::move(begun));
}

void RetriedTransaction::report(Result<void> result) {
    CNB_CHECK(done_ != nullptr);
    const OnMemoryShortage throws(OnMemoryShortage::fail);
    std::exchange(done_, nullptr)(std::move(result));
}

}  // namespace

Result<PendingWait> run_transaction_async(Node& node, AsyncTransactionBody body,
                                          std::function<void(Result<void>)> done,
                                          std::chrono::milliseconds patience) {
    if (!body) return fail(Errc::invalid_argument, "the body of the transaction is empty");
    const auto waits =
        detail::check_completion(done).and_then([&] { return node::waits_of(node); });
    if (!waits) return fail(waits.error());
    const auto retried = std::make_shared<RetriedTransaction>(node, **waits, std::move(body),
                                                              std::move(done), patience);
    return retried->begin_attempt().map([&] { return PendingWait(retried); });
}

}  // namespace cinnabar
