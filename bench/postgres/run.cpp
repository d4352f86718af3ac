// The run of the PostgreSQL benchmark: its tables, its three drivers and its rounds.
#include <deque>
#include <random>

#include "cinnabar/postgres.hpp"
#include "harness/throughput.hpp"
#include "postgres/client.hpp"
#include "postgres/postgres_bench.hpp"

namespace cinnabar::bench {

namespace {

constexpr uint64_t kPostgresPoolBytes = uint64_t{16} << 20;
constexpr uint32_t kClientsMax = 1000;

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
            throw_error(Errc::invalid_argument,
                        "max_prepared_transactions is " + allowed + ", and the benchmark needs " +
                            std::to_string(clients) + ": raise it and restart the server");
        client.run("CREATE TABLE " + name_ + " (id int PRIMARY KEY, n bigint); INSERT INTO " +
                   name_ + " SELECT generate_series(0, " + std::to_string(clients - 1) + "), 0");
        exists_ = true;
    }

    uint64_t sum() const {
        return std::stoull(PostgresClient(connection_).run("SELECT sum(n) FROM " + name_).at(0));
    }

    // After a failure, a backend may still be preparing. Then the first attempt times out.
    void drop() const {
        if (exists_ && !catch_errors([&] { try_to_drop(); })) try_to_drop();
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
        value_of(Log::create(pool, {.pool_bytes = kPostgresPoolBytes}));
        node_ = value_of(Node::open(pool, options));
        for (postgres::Participant& participant : participants_)
            databases_.push_back(value_of(postgres::Database::open(*node_, participant)));
    }

    void connect(uint32_t clients) {
        clients_.resize(clients);
        for (std::vector<PostgresClient>& servers : clients_)
            for (const BenchTable& table : tables_) servers.emplace_back(table.connection());
    }

    const MediumInfo& medium() const { return node_->log()->medium(); }
    uint64_t commits() const { return commits_; }

    std::vector<Case> drivers(uint64_t slice_ns) {
        return {
            {"direct", [=, this] { return measure(&PostgresRun::transact_directly, slice_ns); }},
            {"overlapped",
             [=, this] { return measure(&PostgresRun::transact_overlapped, slice_ns); }},
            {"cinnabar",
             [=, this] { return measure(&PostgresRun::transact_through_node, slice_ns); }}};
    }

  private:
    using Driver = void (PostgresRun::*)(std::vector<PostgresClient>&, const std::string&);

    Sample measure(Driver driver, uint64_t slice_ns) {
        std::vector<std::vector<double>> times(clients_.size());
        const double per_s = measure_throughput(
            static_cast<unsigned>(clients_.size()), slice_ns, [&](unsigned client) {
                times[client].push_back(
                    time_us([&] { (this->*driver)(clients_[client], std::to_string(client)); }));
            });
        std::vector<double> all;
        for (const std::vector<double>& own : times) all.insert(all.end(), own.begin(), own.end());
        commits_ += all.size();
        return {per_s, {{"p50_us", quartiles(all).median}}};
    }

    std::string gid(size_t server, const std::string& row) const {
        return " '" + tables_[server].name() + ":" + row + "'";
    }

    void transact_directly(std::vector<PostgresClient>& servers, const std::string& row) {
        for (size_t i = 0; i < servers.size(); ++i) {
            servers[i].run("BEGIN");
            servers[i].run(updates_[i], row);
        }
        for (const char* verb : {"PREPARE TRANSACTION", "COMMIT PREPARED"})
            for (size_t i = 0; i < servers.size(); ++i) servers[i].run(verb + gid(i, row));
    }

    void transact_overlapped(std::vector<PostgresClient>& servers, const std::string& row) {
        for (size_t i = 0; i < servers.size(); ++i) servers[i].begin_with(updates_[i], row);
        for (const char* verb : {"PREPARE TRANSACTION", "COMMIT PREPARED"}) {
            for (size_t i = 0; i < servers.size(); ++i) servers[i].send(verb + gid(i, row));
            for (PostgresClient& server : servers) server.receive();
        }
    }

    void transact_through_node(std::vector<PostgresClient>& /*servers*/, const std::string& row) {
        Transaction transaction = node_->begin();
        for (size_t i = 0; i < databases_.size(); ++i)
            value_of(databases_[i].execute(transaction.tid(), updates_[i], {row}));
        value_of(transaction.commit());
    }

    const std::vector<BenchTable>& tables_;
    std::vector<std::string> updates_;
    std::deque<postgres::Participant> participants_;
    std::unique_ptr<Node> node_;
    std::vector<postgres::Database> databases_;
    std::vector<std::vector<PostgresClient>> clients_;  // By client, then by server.
    uint64_t commits_ = 0;
};

Report measure_drivers(Run& run, const PostgresBenchOptions& options,
                       std::vector<BenchTable>& tables) {
    const Scratch scratch(usual_directories(options.directory), 1, kPostgresPoolBytes);
    PostgresRun postgres(tables, scratch / "node.pool", scratch.emulate());
    for (BenchTable& table : tables) table.create(options.clients);
    postgres.connect(options.clients);
    run.environment().note_medium(scratch, postgres.medium());
    const std::vector<Case> drivers = postgres.drivers(options.quick ? 50'000'000 : 200'000'000);
    const Samples samples = run.interleave("PostgreSQL", drivers, {options.round_count(15), true});
    for (const BenchTable& table : tables)
        if (table.sum() != postgres.commits())
            throw_error(Errc::failed, "the benchmark's table lacks some of its commits");
    Json rows;
    for (const Case& driver : drivers)
        rows.push_back({{"driver", driver.name},
                        {"commits_per_s", quartiles(samples.of(driver.name))},
                        {"p50_us", quartiles(samples.of(driver.name, "p50_us"))},
                        {"ratio_to_direct", samples.ratio(driver.name, "direct")},
                        {"ratio_to_overlapped", samples.ratio(driver.name, "overlapped")}});
    return run.report(
        {{"servers", tables.size()},
         {"clients", options.clients},
         {"rounds", options.round_count(15)},
         {"results", rows}},
        "Two-phase commit in PostgreSQL, with " + counted(tables.size(), "server") + " and " +
            counted(options.clients, "client") +
            ". direct: libpq, one statement at a time; overlapped: libpq, all servers "
            "at once; cinnabar: the same with recovery.\n\n" +
            table(rows, {{"driver", "driver"},
                         {"commits/s", "commits_per_s", as_spread},
                         {"p50 us", "p50_us"},
                         {"rate / direct", "ratio_to_direct", as_spread},
                         {"rate / overlapped", "ratio_to_overlapped", as_spread}}));
}

}  // namespace

Report measure_postgres(Run& run, const PostgresBenchOptions& options) {
    if (options.connections.empty() || options.connections.size() > 2)
        throw_error(Errc::invalid_argument, "give one or two PostgreSQL connection strings");
    if (options.clients == 0 || options.clients > kClientsMax)
        throw_error(Errc::invalid_argument, "the number of clients must be from 1 to 1000");
    std::vector<BenchTable> tables(options.connections.begin(), options.connections.end());
    Result<Report> report = catch_errors([&] { return measure_drivers(run, options, tables); });
    for (const BenchTable& table : tables)
        if (const auto dropped = catch_errors([&] { table.drop(); }); !dropped)
            report = fail(dropped.error().code,
                          (report ? dropped.error() : report.error()).message + "; table " +
                              table.name() +
                              " is left: roll back its prepared transactions and drop it");
    return value_of(std::move(report));
}

}  // namespace cinnabar::bench
