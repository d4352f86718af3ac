// The run of the PostgreSQL benchmark: its tables, its three drivers and its rounds.
#include <array>
#include <deque>
#include <future>
#include <random>
#include <system_error>

#include "cinnabar/postgres.hpp"
#include "force/environment.hpp"
#include "force/place.hpp"
#include "force/stop.hpp"
#include "postgres/client.hpp"
#include "postgres/postgres_bench.hpp"

namespace cinnabar::bench {

namespace {

using SteadyClock = std::chrono::steady_clock;

constexpr uint64_t kPostgresPoolBytes = uint64_t{16} << 20;
constexpr uint32_t kClientsMax = 1000;
constexpr size_t kDrivers = 3;

template <class T>
T value_or_throw(Result<T> result) {
    if (!result) throw std::move(result.error());
    if constexpr (!std::is_void_v<T>) return std::move(*result);
}

double microseconds_since(SteadyClock::time_point start) {
    return std::chrono::duration<double, std::micro>(SteadyClock::now() - start).count();
}

// The benchmark's table at one server. Its name is random and needs no quoting.
class BenchTable {
  public:
    explicit BenchTable(std::string connection) : connection_(std::move(connection)) {
        std::random_device random;
        name_ = "cinnabar_bench_" + std::to_string(uint64_t{random()} << 32 | random());
    }

    const std::string& connection() const { return connection_; }
    const std::string& name() const { return name_; }
    std::string update() const { return "UPDATE " + name_ + " SET n = n + 1 WHERE id = $1"; }

    void create(uint32_t clients) {
        PostgresClient client(connection_);
        const std::string allowed = client.run("SHOW max_prepared_transactions").at(0);
        if (std::stoul(allowed) < clients)
            throw fail(Errc::invalid_argument,
                       "max_prepared_transactions is " + allowed + ", and the benchmark needs " +
                           std::to_string(clients) + ": raise it and restart the server")
                .value();
        client.run("CREATE TABLE " + name_ + " (id int PRIMARY KEY, n bigint); INSERT INTO " +
                   name_ + " SELECT generate_series(0, " + std::to_string(clients - 1) + "), 0");
        exists_ = true;
    }

    uint64_t sum() const {
        return std::stoull(PostgresClient(connection_).run("SELECT sum(n) FROM " + name_).at(0));
    }

    // After a failure, a backend may still be preparing. Then the first attempt times out.
    void drop() const {
        if (!exists_) return;
        try {
            try_to_drop();
        } catch (const Error&) {
            try_to_drop();
        }
    }

  private:
    // A prepared transaction is the benchmark's exactly if it has written this table. Its lock on
    // the table and the lock on its own id have the same virtual transaction.
    void try_to_drop() const {
        PostgresClient client(connection_);
        for (const std::string& gid : client.run(
                 "SELECT gid FROM pg_prepared_xacts JOIN pg_locks id ON id.transactionid ="
                 " transaction JOIN pg_locks held USING (virtualtransaction)"
                 " WHERE id.pid IS NULL AND held.pid IS NULL AND held.mode = 'RowExclusiveLock'"
                 " AND pg_prepared_xacts.database = current_database() AND held.relation = " +
                 client.literal(name_) + "::regclass"))
            client.run("ROLLBACK PREPARED " + client.literal(gid));
        client.run("SET lock_timeout = '5s'; DROP TABLE " + name_);
    }

    std::string connection_, name_;
    bool exists_ = false;
};

class PostgresRun {
  public:
    struct Slice {
        double commits_per_s = 0, p50_us = 0;
    };

    // The participants come first, because they reject a malformed connection string without
    // printing it.
    PostgresRun(const std::vector<BenchTable>& tables, const std::string& pool, Emulate emulate)
        : tables_(tables) {
        NodeOptions options;
        options.log.emulate = emulate;
        for (const BenchTable& table : tables) {
            participants_
                .emplace_back("server " + std::to_string(participants_.size() + 1),
                              postgres::Options{.connection = table.connection()})
                .add_to(options);
            updates_.push_back(table.update());
        }
        value_or_throw(Log::create(pool, {.pool_bytes = kPostgresPoolBytes}));
        node_ = value_or_throw(Node::open(pool, options));
        for (postgres::Participant& participant : participants_)
            databases_.push_back(value_or_throw(postgres::Database::open(*node_, participant)));
    }

    void connect(uint32_t clients) {
        clients_.resize(clients);
        for (std::vector<PostgresClient>& servers : clients_)
            for (const BenchTable& table : tables_) servers.emplace_back(table.connection());
    }

    const MediumInfo& medium() const { return node_->log()->medium(); }
    uint64_t commits() const { return commits_; }

    Slice measure(PostgresDriver driver, std::chrono::milliseconds time) {
        const SteadyClock::time_point start = SteadyClock::now();
        std::vector<std::future<std::vector<double>>> threads;
        for (size_t client = 0; client < clients_.size(); ++client)
            threads.push_back(std::async(std::launch::async, [=, this] {
                return transact_until(start + time, driver, client);
            }));
        std::vector<double> all;
        for (auto& thread : threads)
            for (const double latency : thread.get()) all.push_back(latency);
        const double seconds = microseconds_since(start) / 1e6;
        commits_ += all.size();
        return {static_cast<double>(all.size()) / seconds, quartiles(all).median};
    }

  private:
    std::vector<double> transact_until(SteadyClock::time_point end, PostgresDriver driver,
                                       size_t client) {
        const std::string row = std::to_string(client);
        std::vector<double> latencies;
        do {
            const SteadyClock::time_point start = SteadyClock::now();
            if (driver == PostgresDriver::direct) transact_directly(clients_[client], row);
            if (driver == PostgresDriver::overlapped) transact_overlapped(clients_[client], row);
            if (driver == PostgresDriver::cinnabar) transact_through_node(row);
            latencies.push_back(microseconds_since(start));
        } while (SteadyClock::now() < end);
        return latencies;
    }

    std::string gid(size_t server, const std::string& row) const {
        return " '" + tables_[server].name() + ":" + row + "'";
    }

    void transact_directly(std::vector<PostgresClient>& servers, const std::string& row) const {
        for (size_t i = 0; i < servers.size(); ++i) {
            servers[i].run("BEGIN");
            servers[i].run(updates_[i], row);
        }
        for (const char* verb : {"PREPARE TRANSACTION", "COMMIT PREPARED"})
            for (size_t i = 0; i < servers.size(); ++i) servers[i].run(verb + gid(i, row));
    }

    void transact_overlapped(std::vector<PostgresClient>& servers, const std::string& row) const {
        for (size_t i = 0; i < servers.size(); ++i) servers[i].begin_with(updates_[i], row);
        for (const char* verb : {"PREPARE TRANSACTION", "COMMIT PREPARED"}) {
            for (size_t i = 0; i < servers.size(); ++i) servers[i].send(verb + gid(i, row));
            for (PostgresClient& server : servers) server.receive();
        }
    }

    void transact_through_node(const std::string& row) {
        Transaction transaction = node_->begin();
        for (size_t i = 0; i < databases_.size(); ++i)
            value_or_throw(databases_[i].execute(transaction.tid(), updates_[i], {row}));
        value_or_throw(transaction.commit());
    }

    const std::vector<BenchTable>& tables_;
    std::vector<std::string> updates_;
    std::deque<postgres::Participant> participants_;
    std::unique_ptr<Node> node_;
    std::vector<postgres::Database> databases_;
    std::vector<std::vector<PostgresClient>> clients_;  // By client, then by server.
    uint64_t commits_ = 0;
};

// Round 0 warms up the connections, and is not counted. Each round starts with another driver.
std::vector<PostgresRow> measure_rounds(PostgresRun& run, uint32_t rounds,
                                        std::chrono::milliseconds slice, const StopBySignal& stop,
                                        Progress& progress) {
    std::array<std::vector<double>, kDrivers> rates, latencies;
    for (uint32_t round = 0; round <= rounds; ++round) {
        progress.at(round / (rounds + 1.0), "PostgreSQL");
        for (size_t turn = 0; turn < kDrivers; ++turn) {
            value_or_throw(stop.go_on());
            const size_t driver = (round + turn) % kDrivers;
            const auto measured = run.measure(static_cast<PostgresDriver>(driver), slice);
            if (round == 0) continue;
            rates[driver].push_back(measured.commits_per_s);
            latencies[driver].push_back(measured.p50_us);
        }
    }
    std::vector<PostgresRow> rows;
    for (size_t driver = 0; driver < kDrivers; ++driver)
        rows.push_back({static_cast<PostgresDriver>(driver), quartiles(rates[driver]),
                        quartiles(latencies[driver]), ratio_quartiles(rates[driver], rates[0]),
                        ratio_quartiles(rates[driver], rates[1])});
    return rows;
}

PostgresBenchReport measure_postgres(const PostgresBenchOptions& options,
                                     std::vector<BenchTable>& tables, const StopBySignal& stop,
                                     Progress& progress) {
    const SteadyClock::time_point start = SteadyClock::now();
    PostgresBenchReport report;
    report.environment = find_environment(Clock::calibrated());
    report.servers = static_cast<uint32_t>(tables.size());
    report.clients = options.clients;
    report.rounds = options.rounds != 0 ? options.rounds : options.quick ? 3 : 15;
    const MediumPlace place = value_or_throw(choose_place(
        options.directory.empty() ? usual_directories() : std::vector{options.directory}, 1,
        {kPostgresPoolBytes, kPostgresPoolBytes, true, 0, ""}));
    const auto scratch = value_or_throw(ScratchDirectory::make(place.directory));
    const Emulate emulate = is_memory(place.file_system) ? Emulate::cache_line : Emulate::no;

    PostgresRun run(tables, scratch.path() + "/node.pool", emulate);
    for (BenchTable& table : tables) table.create(options.clients);
    run.connect(options.clients);
    note_medium(report.environment, place, emulate, run.medium());
    report.medium = run.medium().sentence();
    report.rows = measure_rounds(
        run, report.rounds, std::chrono::milliseconds(options.quick ? 50 : 200), stop, progress);
    for (const BenchTable& table : tables)
        if (table.sum() != run.commits())
            throw fail(Errc::failed, "the benchmark's table lacks some of its commits").value();
    report.environment.seconds = microseconds_since(start) / 1e6;
    return report;
}

}  // namespace

Result<PostgresBenchReport> run_postgres_bench(const PostgresBenchOptions& options,
                                               Progress& progress) {
    if (options.connections.empty() || options.connections.size() > 2)
        return fail(Errc::invalid_argument, "give one or two PostgreSQL connection strings");
    if (options.clients == 0 || options.clients > kClientsMax)
        return fail(Errc::invalid_argument, "the number of clients must be from 1 to 1000");
    const StopBySignal stop;
    std::vector<BenchTable> tables(options.connections.begin(), options.connections.end());
    Result<PostgresBenchReport> report;
    try {
        report = measure_postgres(options, tables, stop, progress);
    } catch (const Error& error) {
        report = fail(error);
    } catch (const std::system_error& error) {
        report = fail(Errc::no_resource, error.what());
    }
    for (const BenchTable& table : tables) {
        try {
            table.drop();
        } catch (const Error& error) {
            report = fail(error.code, (report ? error : report.error()).message + "; table " +
                                          table.name() +
                                          " is left: roll back its prepared transactions and "
                                          "drop it");
        }
    }
    return report;
}

}  // namespace cinnabar::bench
