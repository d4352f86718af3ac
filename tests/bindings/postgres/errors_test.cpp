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
