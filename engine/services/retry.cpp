#include "cinnabar/retry.hpp"

#include <algorithm>
#include <thread>

namespace cinnabar {

namespace {

constexpr std::chrono::microseconds kFirstBackoff{200}, kLastBackoff{200'000};
constexpr std::chrono::milliseconds kWaitWithLocks{100};

}  // namespace

RetrySchedule::RetrySchedule(std::chrono::milliseconds patience)
    : start_(std::chrono::steady_clock::now()), patience_(patience), pause_bound_(kFirstBackoff) {}

std::optional<std::chrono::microseconds> RetrySchedule::pause_after(const Error& error,
                                                                    const Tid& failed) {
    if (error.code != Errc::aborted || !can_retry_help(error)) return {};
    const auto elapsed = std::chrono::steady_clock::now() - start_;
    if (std::chrono::floor<std::chrono::milliseconds>(elapsed) >= patience_) return {};
    // The low bits of a hash would repeat for consecutive Tids.
    const auto random = static_cast<int64_t>(std::hash<Tid>()(failed) >> 32);
    const std::chrono::microseconds pause(random % pause_bound_.count());
    pause_bound_ = std::min(2 * pause_bound_, kLastBackoff);
    return pause;
}

Result<void> run_transaction(Node& node, const TransactionBody& body,
                             std::chrono::milliseconds patience) {
    RetrySchedule schedule(patience);
    for (Transaction transaction = node.begin();; transaction = node.retry(transaction)) {
        const Attachment attached(transaction.tid());
        Result<void> done = body(transaction.tid()).and_then([&] { return transaction.commit(); });
        if (done) return done;
        transaction.abort();
        if (auto confirmed = transaction.confirm_reads(); !confirmed) return confirmed;
        const auto pause = schedule.pause_after(done.error(), transaction.tid());
        if (!pause) return done;
        std::this_thread::sleep_for(*pause);
    }
}

// The destructor waits for the turn and passes it on, also after an exception.
class CommitOrder::Turn {
  public:
    Turn(CommitOrder& order, uint64_t position) : order_(order), position_(position) {}
    Turn(const Turn&) = delete;
    ~Turn() {
        wait();
        std::lock_guard guard(order_.mutex_);
        order_.running_.erase(order_.next_++);
        order_.advanced_.notify_all();
    }

    void wait() const {
        while (!comes_within(std::chrono::hours(1))) continue;
    }
    bool comes_within(std::chrono::milliseconds time) const {
        std::unique_lock guard(order_.mutex_);
        return order_.advanced_.wait_for(guard, time, [&] { return order_.next_ == position_; });
    }

  private:
    CommitOrder& order_;
    const uint64_t position_;
};

Result<void> CommitOrder::run(Node& node, uint64_t position, const TransactionBody& body,
                              std::chrono::milliseconds patience) {
    if (std::lock_guard guard(mutex_); position < next_ || !running_.insert(position).second)
        return fail(Errc::invalid_argument,
                    "position " + std::to_string(position) + " of the commit order has been used");
    const Turn turn(*this, position);
    if (!turn.comes_within({})) {
        // A failure does not count yet: the body may depend on what an earlier position creates.
        Transaction transaction = node.begin();
        const Attachment attached(transaction.tid());
        if (body(transaction.tid()) && turn.comes_within(kWaitWithLocks))
            if (auto done = transaction.commit(); done || done.error().code != Errc::aborted)
                return done;
    }
    turn.wait();
    return run_transaction(node, body, patience);
}

}  // namespace cinnabar
