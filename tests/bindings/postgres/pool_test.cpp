// The number, the state and the health of pooled connections.
#include <future>
#include <thread>

#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {
namespace {

std::string field_of(Program& program, const Tid& tid, const std::string& sql) {
    return must(program.database().execute(tid, sql)).values.at(0).at(0).value_or("NULL");
}

TEST_F(Postgres, ThePoolLeavesRoomForOthersAndShrinks) {
    server->sql("ALTER ROLE app CONNECTION LIMIT 8", "admin");
    settings.idle_time = std::chrono::milliseconds(100);
    Program program(settings);
    std::vector<Transaction> burst;
    while (burst.size() < 6)
        field_of(program, burst.emplace_back(program.node->begin()).tid(), "SELECT 1");
    const Transaction hasty = program.node->begin(std::chrono::milliseconds(100));
    EXPECT_EQ(error_of(program.database().execute(hasty.tid(), "")).code, Errc::ended);
    auto patient = std::async(std::launch::async, [&] { must(program.commit("waited")); });
    EXPECT_EQ(items(), "");
    burst.clear();
    patient.get();
    EXPECT_TRUE(eventually([&] {
        return server->sql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'",
                           "admin") == "1";
    }));
}

TEST_F(Postgres, NoSessionStatePassesToTheNextTransaction) {
    server->sql("CREATE ROLE clerk; GRANT clerk TO app", "admin");
    server->sql(
        "CREATE FUNCTION litter() RETURNS void LANGUAGE plpgsql AS $$ BEGIN"
        " PERFORM pg_advisory_lock(7); SET work_mem = '77MB'; SET ROLE clerk;"
        " END $$; CREATE SEQUENCE numbers");
    const std::string state =
        "SELECT concat_ws(' ', pg_backend_pid(), current_user, current_setting('work_mem'),"
        " (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'),"
        " (SELECT count(*) FROM pg_prepared_statements WHERE name = 'old'), (SELECT count(*) FROM "
        "pg_cursors))";
    settings.connections_max = 1;
    Program program(settings);
    const std::string clean = field_of(program, program.node->begin().tid(), state);
    for (const char* first :
         {"INSERT INTO items VALUES (nextval('numbers'))",
          "DO $$ BEGIN EXECUTE 'PREPARE old AS SELECT'; DELETE FROM items; END $$",
          "DECLARE held CURSOR WITH HOLD FOR SELECT 1"})
        for (const bool commits : {true, false}) {
            Transaction transaction = program.node->begin();
            for (const char* sql : {first, "SELECT litter()"})
                must(program.database().execute(transaction.tid(), sql));
            commits ? must(transaction.commit()) : transaction.abort();
            const Transaction next = program.node->begin();
            EXPECT_EQ(field_of(program, next.tid(), state), clean) << first << commits;
            EXPECT_FALSE(program.database().execute(next.tid(), "SELECT lastval()"));
        }
    EXPECT_EQ(program.alarms.text() + items(), "");
}

TEST_F(Postgres, SilentIdleConnectionsCostNoTransaction) {
    Program program(settings);
    std::vector<pid_t> backends;
    for (std::vector<Transaction> all; all.size() < 3;)
        backends.push_back(std::stoi(field_of(
            program, all.emplace_back(program.node->begin()).tid(), "SELECT pg_backend_pid()")));
    for (const pid_t backend : backends) ::kill(backend, SIGSTOP);
    std::this_thread::sleep_for(std::chrono::milliseconds(600));
    EXPECT_TRUE(program.database().execute(program.node->begin(kPatience / 3).tid(), "SELECT 1"));
    for (const pid_t backend : backends) ::kill(backend, SIGCONT);
}

TEST_F(Postgres, AnAbortStopsAStatementUnderADefaultRole) {
    server->sql("CREATE ROLE login LOGIN IN ROLE app; ALTER ROLE login SET role = app", "admin");
    Program program({server->connection("login"), settings.pool});
    must(program.commit("first"));
    Transaction transaction = program.node->begin();
    EXPECT_EQ(field_of(program, transaction.tid(), "SELECT current_user"), "app");
    Client gate(server->connection());
    gate.sql("SELECT pg_advisory_lock(1)");
    auto blocked = std::async(std::launch::async, [&, tid = transaction.tid()] {
        return program.database().execute(tid, "SELECT pg_advisory_lock(1)");
    });
    EXPECT_TRUE(eventually([&] { return waiting_for_locks() == "1"; }));
    transaction.abort();
    EXPECT_FALSE(blocked.get());
    EXPECT_TRUE(eventually([&] { return waiting_for_locks() == "0"; }));
    EXPECT_EQ(program.alarms.text(), "");
}

}  // namespace
}  // namespace cinnabar::postgres_test
