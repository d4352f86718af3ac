// The connections of one participant. The pool knows which of them are open, so that the resolver
// can terminate every other backend with this participant's name. Any thread.
#pragma once

#include <condition_variable>
#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "postgres/names.hpp"
#include "postgres/session.hpp"

namespace cinnabar::postgres {

class SessionPool {
  public:
    using Connect = std::function<Result<std::unique_ptr<Session>>(const std::string& name)>;

    SessionPool(const Options& options, const Names& names, Connect connect)
        : options_(options), names_(names), connect_(std::move(connect)) {}

    // Returns an idle session, preferably the thread's last, or a new one. It waits while too many
    // are lent. Errors: as Session::connect; ended (`cancelled` was set).
    Result<std::unique_ptr<Session>> borrow(const std::atomic<bool>& cancelled);
    // Every borrowed session comes back by one of these. The first keeps it unless it is lost.
    void give_back(std::unique_ptr<Session> session);
    void discard(std::unique_ptr<Session> session);

    // These are for the resolver's session, which does not count as lent.
    // Errors: as Session::connect.
    Result<std::unique_ptr<Session>> connect();
    void close(std::unique_ptr<Session> session);

    // Closes the sessions that have been idle for at least this time.
    void close_idle(std::chrono::milliseconds time = {});
    void close_expired() { close_idle(options_.idle_time); }

    bool is_open(const std::string& name) const;
    // Returns whether the session leads to the same primary as the newest one.
    bool is_current(const Session& session) const;

  private:
    using Clock = std::chrono::steady_clock;
    struct Idle {
        std::unique_ptr<Session> session;
        std::thread::id last_user;
        Clock::time_point since;
    };

    Result<void> take_slot(const std::atomic<bool>& cancelled);
    std::unique_ptr<Session> take_idle();
    // The caller holds the mutex.
    uint32_t slots() const;
    void wake_first_waiter();

    const Options& options_;
    const Names& names_;
    const Connect connect_;
    mutable std::mutex mutex_;
    uint32_t last_number_ = 0;
    std::set<std::string> open_;
    std::vector<Idle> idle_;
    uint32_t lent_ = 0;
    std::list<std::condition_variable> waiters_;
    Clock::time_point last_loss_;
    // These describe the newest session. The limit begins as PostgreSQL's default.
    std::string server_;
    uint32_t timeline_ = 0, server_limit_ = 100;
};

}  // namespace cinnabar::postgres
