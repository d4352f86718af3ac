// The connections of one participant. The pool knows which of them are open, so that the resolver
// can terminate every other backend with this participant's name. Any thread.
#pragma once

#include <cstdint>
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
    SessionPool(const Options& options, const Names& names) : options_(options), names_(names) {}

    // Returns an idle session, preferably the thread's last, or a new one.
    // Errors: as Session::connect.
    Result<std::unique_ptr<Session>> borrow();
    // Errors: as Session::connect.
    Result<std::unique_ptr<Session>> connect();
    // Keeps the session for reuse, unless it is lost.
    void give_back(std::unique_ptr<Session> session);
    void close(std::unique_ptr<Session> session);
    void close_idle();

    bool is_open(const std::string& name) const;

  private:
    struct Idle {
        std::unique_ptr<Session> session;
        std::thread::id last_user;
    };

    const Options& options_;
    const Names& names_;
    mutable std::mutex mutex_;
    uint32_t last_number_ = 0;
    std::set<std::string> open_;
    std::vector<Idle> idle_;
};

}  // namespace cinnabar::postgres
