// A plain libpq connection for the benchmark's baselines. Every call throws an Error if it fails.
#pragma once

#include <memory>
#include <string>
#include <vector>

struct pg_conn;

namespace cinnabar::bench {

class PostgresClient {
  public:
    explicit PostgresClient(const std::string& connection);

    // Returns the first column of the result.
    std::vector<std::string> run(const std::string& sql);
    void run(const std::string& sql, const std::string& parameter);
    // Runs BEGIN and the statement in one round trip.
    void begin_with(const std::string& sql, const std::string& parameter);
    void send(const std::string& sql);
    void receive();

    // Whether a lock timeout has ended the last run() without a parameter.
    bool has_timed_out() const { return has_timed_out_; }

    std::string literal(const std::string& text);

  private:
    void expect(bool is_done) const;

    std::unique_ptr<pg_conn, void (*)(pg_conn*)> connection_;
    bool has_timed_out_ = false;
};

}  // namespace cinnabar::bench
