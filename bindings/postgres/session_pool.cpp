#include "postgres/session_pool.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::postgres {

namespace {

// A firewall or a moved address can silence a connection. One that was used within this time, and
// after the last loss of another, is lent without a ping.
constexpr std::chrono::milliseconds kTrustedIdleTime{500};
// A waiter notices its cancellation within this time.
constexpr std::chrono::milliseconds kWaitSlice{20};

}  // namespace

Result<std::unique_ptr<Session>> SessionPool::borrow(const std::atomic<bool>& cancelled) {
    if (auto taken = take_slot(cancelled); !taken) return fail(std::move(taken.error()));
    if (auto idle = take_idle()) return idle;
    auto session = connect();
    if (!session) {
        std::lock_guard lock(mutex_);
        --lent_;
        wake_first_waiter();
    }
    return session;
}

uint32_t SessionPool::slots() const {
    return options_.connections_max != 0 ? options_.connections_max
                                         : std::max(1U, server_limit_ * 3 / 4);
}

void SessionPool::wake_first_waiter() {
    if (!waiters_.empty()) waiters_.front().notify_one();
}

Result<void> SessionPool::take_slot(const std::atomic<bool>& cancelled) {
    std::unique_lock lock(mutex_);
    if (!waiters_.empty() || lent_ >= slots()) {
        const auto self = waiters_.emplace(waiters_.end());
        const auto has_turn = [&] { return self == waiters_.begin() && lent_ < slots(); };
        const Clock::time_point deadline = Clock::now() + options_.timeout;
        bool is_served = false;
        while (!is_served && !cancelled && Clock::now() < deadline)
            is_served = self->wait_for(lock, kWaitSlice, has_turn);
        waiters_.erase(self);
        wake_first_waiter();
        if (cancelled)
            return fail(Errc::ended, "the transaction aborted while it waited for a connection");
        if (!is_served)
            return fail(Errc::unavailable,
                        "all " + std::to_string(slots()) + " connections stayed in use for " +
                            std::to_string(options_.timeout.count()) +
                            " ms: run fewer transactions at once, or raise connections_max");
    }
    ++lent_;
    return {};
}

// A thread that keeps its backend commits about a tenth more when the processors are the limit.
std::unique_ptr<Session> SessionPool::take_idle() {
    for (;;) {
        std::unique_lock lock(mutex_);
        if (idle_.empty()) return nullptr;
        const auto own = std::ranges::find(idle_, std::this_thread::get_id(), &Idle::last_user);
        if (own != idle_.end()) std::iter_swap(own, idle_.end() - 1);
        std::unique_ptr<Session> session = std::move(idle_.back().session);
        const bool is_trusted =
            idle_.back().since > std::max(last_loss_, Clock::now() - kTrustedIdleTime);
        idle_.pop_back();
        lock.unlock();
        if (is_current(*session) && session->is_reusable()) {
            if (is_trusted || session->ping()) return session;
            close_idle();  // The others are probably silent too.
        }
        close(std::move(session));
    }
}

// The name counts as open before the server knows it, or the resolver could terminate the backend.
Result<std::unique_ptr<Session>> SessionPool::connect() {
    std::unique_lock lock(mutex_);
    const std::string name = names_.connection(++last_number_);
    open_.insert(name);
    lock.unlock();
    auto session = connect_(name);
    lock.lock();
    if (session) {
        server_ = (*session)->server();
        timeline_ = (*session)->timeline();
        server_limit_ = (*session)->connection_limit();
    } else {
        open_.erase(name);
    }
    return session;
}

void SessionPool::give_back(std::unique_ptr<Session> session) {
    session->reset_role();
    if (session->is_lost()) return discard(std::move(session));
    std::lock_guard lock(mutex_);
    idle_.push_back({std::move(session), std::this_thread::get_id(), Clock::now()});
    --lent_;
    wake_first_waiter();
}

void SessionPool::discard(std::unique_ptr<Session> session) {
    close(std::move(session));
    std::lock_guard lock(mutex_);
    last_loss_ = Clock::now();
    --lent_;
    wake_first_waiter();
}

void SessionPool::close(std::unique_ptr<Session> session) {
    std::lock_guard lock(mutex_);
    open_.erase(session->name());
}

void SessionPool::close_idle(std::chrono::milliseconds time) {
    std::lock_guard lock(mutex_);
    for (Idle& idle : idle_) {
        if (std::chrono::floor<decltype(time)>(Clock::now() - idle.since) < time) continue;
        open_.erase(idle.session->name());
        idle.session.reset();
    }
    std::erase_if(idle_, [](const Idle& idle) { return !idle.session; });
}

bool SessionPool::is_current(const Session& session) const {
    std::lock_guard lock(mutex_);
    return session.server() == server_ && session.timeline() == timeline_;
}

bool SessionPool::is_open(const std::string& name) const {
    std::lock_guard lock(mutex_);
    return open_.contains(name);
}

}  // namespace cinnabar::postgres
