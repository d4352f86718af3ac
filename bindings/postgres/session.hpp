// One connection to a server. Sending and receiving are separate calls, so that one thread can have
// commands in progress at several servers. One thread at a time.
#pragma once

#include <atomic>
#include <chrono>
#include <compare>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/postgres.hpp"
#include "postgres/server_error.hpp"

struct pg_conn;

namespace cinnabar::postgres {

// A position in the server's write-ahead log. Each promotion begins a higher timeline.
struct WalPosition {
    uint32_t timeline = 0;  // 0 means that the position is unknown.
    uint64_t lsn = 0;
    uint64_t server_start = 0;  // When the server had started, in microseconds. 0 means unknown.

    // NOLINTNEXTLINE(modernize-use-nullptr): clang-tidy 14 misreads the generated comparison.
    friend auto operator<=>(const WalPosition&, const WalPosition&) = default;
};

class Session {
  public:
    // Errors: invalid_argument (the server cannot take part), unavailable, timed_out.
    static Result<std::unique_ptr<Session>> connect(const Options& options, std::string name);
    // Errors: invalid_argument.
    static Result<void> check(const Options& options);
    // Returns whether the server accepts connections at all.
    static bool is_server_up(const Options& options);
    // Returns whether the first host that accepts the login is read-only, as a standby is.
    static bool is_server_read_only(const Options& options);

    const std::string& name() const { return name_; }
    // Identifies the cluster and the database. A physical replica has the same value.
    const std::string& server() const { return server_; }
    uint32_t timeline() const { return connected_at_.timeline; }
    bool is_in_cluster_of(const std::string& server) const {
        return server_.starts_with(server.substr(0, server.find('/') + 1));
    }
    // Returns whether the server still has a transaction that it prepared after this position,
    // before this session began. Returns nothing if it cannot tell.
    std::optional<bool> has_kept(uint64_t xid, const WalPosition& position);
    // Returns whether the database has tables, and all were created after this transaction ended.
    bool has_only_tables_after(uint64_t xid);
    // The most connections that the server, the database and the role allow.
    uint32_t connection_limit() const { return connection_limit_; }
    // After a failure of the connection, the last command may or may not have run, or may still.
    bool is_lost() const { return loss_.has_value(); }
    // Returns whether the session is outside a transaction, and the server has not closed it.
    bool is_reusable() const;
    // Returns whether the server answers within a second. Otherwise the session is lost.
    bool ping();

    // Both end the transaction, and reset the session's state in the same round trip. The first
    // field of the answer to send_prepare() is the transaction id.
    void send_prepare(const std::string& gid);
    void send_end(bool commits);
    // Takes that answer, and returns the position before the branch's PREPARE record.
    WalPosition accept_prepared(const Rows& answer);
    // Undoes a change of role that a function has made. Call it after the branch has ended.
    void reset_role();

    // Sends commands of the participant. receive() reports a failure.
    void send(const std::string& commands);
    // The same for one statement. BEGIN precedes it in the same round trip if `begins` is set.
    void send(const std::string& sql, const std::vector<Value>& parameters, bool begins);
    // Returns the first rows and the last command tag. It waits for Options::timeout, or else until
    // `cancelled` is set. Errors: aborted (the server's error). Any other error loses the session.
    Result<Rows> receive(const std::atomic<bool>* cancelled = nullptr) {
        return receive(timeout_, cancelled);
    }
    Result<Rows> query(const std::string& sql, const std::vector<Value>& parameters = {});

    // Returns "VERB 'gid'", with the gid escaped.
    std::string command(const char* verb, const std::string& gid);

  private:
    using Clock = std::chrono::steady_clock;

    Session(pg_conn* connection, std::string name, std::chrono::milliseconds timeout);
    static void on_notice(void* session, const pg_result* notice);
    Result<void> check_server();
    void read_wal_position();
    bool has_started_before(uint64_t lsn);
    Result<void> read_settings();
    std::string_view reported(const char* setting) const;
    Result<Rows> receive(std::chrono::milliseconds timeout, const std::atomic<bool>* cancelled);
    void wait_for_result(Clock::time_point deadline, const std::atomic<bool>* cancelled);
    void lose();

    const std::unique_ptr<pg_conn, void (*)(pg_conn*)> connection_;
    const std::string name_;
    const std::chrono::milliseconds timeout_;
    std::string server_, user_;
    uint32_t connection_limit_ = 0;
    WalPosition connected_at_;
    uint64_t replayed_to_ = 0;  // The server's last recovery ended here. A clean start makes it 0.
    bool was_standby_ = false;  // That recovery ended in the promotion of a streaming standby.
    std::string reset_;         // Commands that restore the state of a new session.
    Value role_;
    const char* unlock_ = "NULL";  // An expression that releases the advisory locks, if it may.
    bool has_run_other_commands_ = false;  // See is_about_rows().
    bool has_prepared_select_ = false, has_other_role_ = false;
    std::optional<Error> loss_;
};

}  // namespace cinnabar::postgres
