// SQLite in WAL mode with synced commits, and a table whose primary key holds the rows.
#include <sqlite3.h>

#include <array>
#include <mutex>

#include "harness/errors.hpp"
#include "store/store.hpp"

namespace cinnabar::store_bench {
namespace {

// One thread at a time uses it. The calls throw Error.
class SqliteConnection {
  public:
    explicit SqliteConnection(const Site& site) {
        sqlite3* db = nullptr;
        const int code = sqlite3_open_v2(
            (site.directory + "/sqlite").c_str(), &db,
            SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX, nullptr);
        db_.reset(db);
        expect(code, SQLITE_OK);
        expect(sqlite3_busy_timeout(db, 10'000), SQLITE_OK);
        // The mapping and the cache each have room for all rows.
        execute("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA mmap_size = " +
                std::to_string(site.pool_bytes) + "; PRAGMA cache_size = -" +
                std::to_string(site.pool_bytes >> 10) +
                "; CREATE TABLE IF NOT EXISTS store (k BLOB PRIMARY KEY, v BLOB) WITHOUT ROWID");
        begin_ = prepare("BEGIN IMMEDIATE");
        commit_ = prepare("COMMIT");
        get_ = prepare("SELECT v FROM store WHERE k = ?");
        put_ = prepare("INSERT INTO store VALUES (?, ?) ON CONFLICT DO UPDATE SET v = excluded.v");
        scan_ = prepare("SELECT k, v FROM store ORDER BY k");
    }

    void execute(const std::string& sql) {
        expect(sqlite3_exec(db_.get(), sql.c_str(), nullptr, nullptr, nullptr), SQLITE_OK);
    }
    void begin() { run(begin_); }
    void commit() { run(commit_); }
    void put(const std::string& key, const std::string& value) {
        bind(put_, 1, key);
        bind(put_, 2, value);
        run(put_);
    }
    void get(const std::string& key, std::string& value) {
        bind(get_, 1, key);
        expect(sqlite3_step(get_.get()), SQLITE_ROW);
        value = column(get_, 0);
        sqlite3_reset(get_.get());
    }
    void scan(const Store::Visit& visit) {
        int code = SQLITE_OK;
        while ((code = sqlite3_step(scan_.get())) == SQLITE_ROW)
            visit(column(scan_, 0), column(scan_, 1));
        sqlite3_reset(scan_.get());
        expect(code, SQLITE_DONE);
    }

  private:
    struct Close {
        void operator()(sqlite3* db) const { sqlite3_close(db); }
        void operator()(sqlite3_stmt* statement) const { sqlite3_finalize(statement); }
    };
    using Statement = std::unique_ptr<sqlite3_stmt, Close>;

    void expect(int code, int wanted) const {
        if (code != wanted)
            throw_error(Errc::io, std::string("SQLite: ") + sqlite3_errmsg(db_.get()));
    }
    Statement prepare(const char* sql) {
        sqlite3_stmt* statement = nullptr;
        expect(sqlite3_prepare_v2(db_.get(), sql, -1, &statement, nullptr), SQLITE_OK);
        return Statement(statement);
    }
    void bind(const Statement& statement, int index, const std::string& bytes) {
        expect(
            sqlite3_bind_blob64(statement.get(), index, bytes.data(), bytes.size(), SQLITE_STATIC),
            SQLITE_OK);
    }
    void run(const Statement& statement) {
        const int code = sqlite3_step(statement.get());
        sqlite3_reset(statement.get());
        expect(code, SQLITE_DONE);
    }
    static std::string_view column(const Statement& statement, int index) {
        const void* const bytes = sqlite3_column_blob(statement.get(), index);
        return {static_cast<const char*>(bytes),
                static_cast<size_t>(sqlite3_column_bytes(statement.get(), index))};
    }

    std::unique_ptr<sqlite3, Close> db_;
    Statement begin_, commit_, get_, put_, scan_;
};

// SQLite has one writer at a time, and others sleep and poll. So the writers share one connection
// under a mutex. Each thread reads through its own connection.
class SqliteStore final : public Store {
  public:
    explicit SqliteStore(const Site& site) : site_(site), writer_(site) {}

    Result<void> put(unsigned /*thread*/, std::span<const std::string> keys,
                     const std::string& value) override {
        return transact([&] {
            for (const std::string& key : keys) writer_.put(key, value);
        });
    }

    Result<void> update(unsigned /*thread*/, const std::string& key,
                        const Change& change) override {
        return transact([&] {
            std::string value;
            writer_.get(key, value);
            change(value);
            writer_.put(key, value);
        });
    }

    Result<void> get(unsigned thread, const std::string& key, std::string& value) override {
        return bench::catch_errors([&] { reader(thread).get(key, value); });
    }

    Result<void> scan(unsigned thread, const Visit& visit) override {
        return bench::catch_errors([&] { reader(thread).scan(visit); });
    }

    Result<void> checkpoint() override {
        const std::lock_guard lock(writer_mutex_);
        return bench::catch_errors([&] { writer_.execute("PRAGMA wal_checkpoint(RESTART)"); });
    }

  private:
    template <class Body>
    Result<void> transact(const Body& body) {
        const std::lock_guard lock(writer_mutex_);
        return bench::catch_errors([&] {
            writer_.begin();
            body();
            writer_.commit();
        });
    }

    SqliteConnection& reader(unsigned thread) {
        std::unique_ptr<SqliteConnection>& connection = readers_.at(thread);
        if (!connection) connection = std::make_unique<SqliteConnection>(site_);
        return *connection;
    }

    const Site site_;
    std::mutex writer_mutex_;
    SqliteConnection writer_;
    std::array<std::unique_ptr<SqliteConnection>, kThreadsMax> readers_;
};

}  // namespace

Result<std::unique_ptr<Store>> open_sqlite(const Site& site) {
    return bench::catch_errors(
        [&]() -> std::unique_ptr<Store> { return std::make_unique<SqliteStore>(site); });
}

std::string sqlite_version() {
    return sqlite3_libversion();
}

}  // namespace cinnabar::store_bench
