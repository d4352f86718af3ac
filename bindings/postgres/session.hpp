// One connection to a server. Sending and receiving are separate calls, so that one thread can have
// commands in progress at several servers. One thread at a time.
#pragma once

#include <atomic>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/postgres.hpp"

struct pg_conn;

namespace cinnabar::postgres {

class Session {
  public:
    // Errors: invalid_argument (the server cannot take part), unavailable, timed_out.
    static Result<std::unique_ptr<Session>> connect(const Options& options, std::string name);
    // Errors: invalid_argument.
    static Result<void> check(const Options& options);
    // Returns whether the server accepts connections at all.
    static bool is_server_up(const Options& options);

    const std::string& name() const { return name_; }
    // Identifies the cluster and the database. A physical replica has the same value.
    const std::string& server() const { return server_; }
    // After a failure of the connection, the last command may or may not have run, or may still.
    bool is_lost() const { return loss_.has_value(); }
    // Returns whether the session is outside a transaction, and the server has not closed it.
    bool is_reusable() const;

    // Sends commands of the participant. receive() reports a failure.
    void send(const std::string& commands);
    // The same for one statement. BEGIN precedes it in the same round trip if `begins` is set.
    void send(const std::string& sql, const std::vector<Value>& parameters, bool begins);
    // Returns the last rows and the last command tag. It waits for Options::timeout, or else until
    // `cancelled` is set. Errors: aborted (the server's error). Any other error loses the session.
    Result<Rows> receive(const std::atomic<bool>* cancelled = nullptr);
    Result<Rows> query(const std::string& sql, const std::vector<Value>& parameters = {});

    // Returns "VERB 'gid'", with the gid escaped.
    std::string command(const char* verb, const std::string& gid);

  private:
    using Clock = std::chrono::steady_clock;

    Session(pg_conn* connection, std::string name, std::chrono::milliseconds timeout);
    Result<void> check_server();
    void wait_for_result(Clock::time_point deadline, const std::atomic<bool>* cancelled);
    void lose();

    const std::unique_ptr<pg_conn, void (*)(pg_conn*)> connection_;
    const std::string name_;
    const std::chrono::milliseconds timeout_;
    std::string server_;
    std::optional<Error> loss_;
};

// Returns the text on one line and without control characters. Messages of a server quote data.
std::string printable(std::string_view text);

}  // namespace cinnabar::postgres
