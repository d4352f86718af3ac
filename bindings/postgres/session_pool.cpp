#include "postgres/session_pool.hpp"

#include <algorithm>
#include <utility>

namespace cinnabar::postgres {

// A thread that keeps its backend commits about a tenth more when the processors are the limit.
Result<std::unique_ptr<Session>> SessionPool::borrow() {
    for (;;) {
        std::unique_lock lock(mutex_);
        if (idle_.empty()) break;
        const auto own = std::ranges::find(idle_, std::this_thread::get_id(), &Idle::last_user);
        if (own != idle_.end()) std::iter_swap(own, idle_.end() - 1);
        std::unique_ptr<Session> session = std::move(idle_.back().session);
        idle_.pop_back();
        lock.unlock();
        if (session->is_reusable()) return session;
        close(std::move(session));
    }
    return connect();
}

// The name counts as open before the server knows it, or the resolver could terminate the backend.
Result<std::unique_ptr<Session>> SessionPool::connect() {
    std::unique_lock lock(mutex_);
    const std::string name = names_.connection(++last_number_);
    open_.insert(name);
    lock.unlock();
    auto session = Session::connect(options_, name);
    lock.lock();
    if (!session) open_.erase(name);
    return session;
}

void SessionPool::give_back(std::unique_ptr<Session> session) {
    if (session->is_lost()) return close(std::move(session));
    std::lock_guard lock(mutex_);
    idle_.push_back({std::move(session), std::this_thread::get_id()});
}

void SessionPool::close(std::unique_ptr<Session> session) {
    std::lock_guard lock(mutex_);
    open_.erase(session->name());
}

void SessionPool::close_idle() {
    std::lock_guard lock(mutex_);
    for (const Idle& idle : idle_) open_.erase(idle.session->name());
    idle_.clear();
}

bool SessionPool::is_open(const std::string& name) const {
    std::lock_guard lock(mutex_);
    return open_.contains(name);
}

}  // namespace cinnabar::postgres
