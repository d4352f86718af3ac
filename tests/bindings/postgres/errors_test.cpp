// The server's errors reach the caller, with their SQLSTATE and advice on a retry.
#include "bindings/postgres/fixture.hpp"
#include "cinnabar/retry.hpp"

namespace cinnabar::postgres_test {
namespace {

TEST_F(Postgres, OnlyATransientErrorIsRetried) {
    during_prepare("RAISE USING ERRCODE = NEW.name, MESSAGE = '; a retry can help'");
    Program program(settings);
    for (const std::string sqlstate : {"23505", "P0001", "40001", "55P03"})
        for (const std::string place : {"statement", "ignored", "next statement", "commit"}) {
            SCOPED_TRACE(testing::Message() << sqlstate << " in " << place);
            int attempts = 0;
            const auto done = run_transaction(*program.node, [&](const Tid& tid) -> Result<void> {
                if (++attempts > 1) return {};
                program.insert(tid, sqlstate);
                if (place == "commit") return {};
                auto rows = program.database().execute(tid, "SET CONSTRAINTS ALL IMMEDIATE");
                if (place == "next statement") rows = program.database().execute(tid, "SELECT 1");
                return place == "ignored" ? Result<void>() : fail(rows.error());
            });
            EXPECT_EQ(done.has_value(), sqlstate == "40001" || sqlstate == "55P03");
            if (done) continue;
            EXPECT_EQ(done.error().code, Errc::aborted);
            EXPECT_EQ(postgres::sqlstate_of(done.error()),
                      place == "next statement" ? "25P02" : sqlstate);
        }
}

TEST_F(Postgres, ALostOrRefusedConnectionHasAnSqlstate) {
    Program program(settings);
    Transaction transaction = program.node->begin();
    const Error lost = error_of(program.database().execute(
        transaction.tid(), "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)"));
    EXPECT_EQ(lost.code, Errc::unavailable);
    EXPECT_EQ(postgres::sqlstate_of(lost), "57P01");
    EXPECT_FALSE(transaction.commit());
    server->sql("ALTER ROLE app NOLOGIN", "admin");
    const Error refused = error_of(program.database().execute(program.node->begin().tid(), ""));
    EXPECT_EQ(refused.code, Errc::unavailable);
    EXPECT_TRUE(refused.message.ends_with("a retry cannot help (SQLSTATE 28000)"));
}

TEST_F(Postgres, EveryWriteToAForeignTableIsRefusedAndAReadIsNot) {
    server->sql(
        "CREATE EXTENSION postgres_fdw; CREATE SERVER self FOREIGN DATA WRAPPER postgres_fdw;"
        " DO $$ BEGIN EXECUTE format('ALTER SERVER self OPTIONS (host %L, dbname ''shop'')',"
        " current_setting('unix_socket_directories')); END $$;"
        " CREATE USER MAPPING FOR app SERVER self OPTIONS (user 'app', password_required 'false');"
        " GRANT USAGE ON FOREIGN SERVER self TO app",
        "admin");
    Program program(settings);
    const auto run = [&](const std::string& sql) {
        Transaction transaction = program.node->begin();
        must(program.database().execute(transaction.tid(), sql));
        return transaction.commit();
    };
    must(program.commit("kept"));
    must(run("SELECT 1"));  // The session is older than the foreign table.
    server->sql(
        "CREATE TABLE parted (name text) PARTITION BY LIST (name);"
        " CREATE FOREIGN TABLE far PARTITION OF parted DEFAULT SERVER self"
        " OPTIONS (table_name 'items');"
        " CREATE FUNCTION add() RETURNS int LANGUAGE sql"
        " AS 'INSERT INTO far VALUES (''new'') RETURNING 1'");
    for (const char* sql : {"INSERT INTO far VALUES ('new')", "SELECT add()",
                            "WITH gone AS (DELETE FROM far RETURNING 1) SELECT * FROM gone",
                            "DO $$ BEGIN INSERT INTO parted VALUES ('new'); END $$"}) {
        const auto committed = run(sql);
        EXPECT_EQ(committed ? "committed" : postgres::sqlstate_of(committed.error()), "0A000")
            << sql;
    }
    must(run("SELECT * FROM far"));
    EXPECT_EQ(items(), "kept");
}

TEST_F(Postgres, AFailedCommitOfAReadOnlyBranchRaisesAnAlarm) {
    Program program(settings);
    Transaction transaction = program.node->begin();
    must(program.database().execute(
        transaction.tid(), "DECLARE late CURSOR WITH HOLD FOR SELECT 1 / generate_series(0, 1)"));
    must(transaction.commit());
    EXPECT_TRUE(contains(program.alarms.text(), "(SQLSTATE 22012)"));
}

}  // namespace
}  // namespace cinnabar::postgres_test
