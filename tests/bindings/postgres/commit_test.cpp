// Transactions with a branch, while the server and the program stay up.
#include <future>
#include <thread>
#include <vector>

#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {
namespace {

TEST_F(Postgres, ABranchCommitsOrAbortsWithTheOtherServices) {
    Program program(settings);
    std::string gid, shown;
    must(program.commit_and_before_decision("kept", [&] {
        gid = server->prepared();
        shown = breadcrumbs_of(*program.node);
        EXPECT_EQ(items(), "");
    }));
    EXPECT_EQ(items(), "kept");
    EXPECT_TRUE(gid.starts_with("cinnabar:") && gid.ends_with(":1.1.1")) << gid;
    EXPECT_TRUE(contains(shown, "database 'shop': branch " + gid));

    program.hook.answer = Vote::abort;
    EXPECT_EQ(error_of(program.commit_and_before_decision("refused", [] {})).code, Errc::aborted);
    EXPECT_EQ(error_of(program.commit_and_after_decision("refused first", [] {})).code,
              Errc::aborted);
    {
        const Transaction abandoned = program.node->begin();
        program.insert(abandoned.tid(), "abandoned");
    }
    EXPECT_EQ(items(), "kept");
    EXPECT_EQ(server->prepared(), "");
    EXPECT_EQ(program.alarms.text(), "");
    EXPECT_EQ(breadcrumbs_of(*program.node), "");
    // One connection served all transactions, and the other is the resolver's.
    EXPECT_EQ(server->sql("SELECT string_agg(right(application_name, 1), '' ORDER BY backend_start)"
                          " FROM pg_stat_activity WHERE application_name LIKE 'cinnabar:%'"),
              "12");
}

TEST_F(Postgres, OnlyABranchThatWroteIsPrepared) {
    server->sql(
        "CREATE FUNCTION hidden() RETURNS void LANGUAGE sql AS 'INSERT INTO items VALUES (''f'')'");
    Program program(settings);
    for (const auto& [sql, writes] : {std::pair("SELECT * FROM items", false),
                                      {"DELETE FROM items WHERE name = 'none'", false},
                                      {"SELECT hidden()", true},
                                      {"CREATE TABLE more ()", true}}) {
        Transaction transaction = program.node->begin();
        must(program.database().execute(transaction.tid(), sql));
        program.hook.join(transaction.tid());
        program.hook.at_vote = [&, writes = writes, sql = sql] {
            EXPECT_EQ(!server->prepared().empty(), writes) << sql;
            EXPECT_NE(server->sql("SELECT count(*) FROM pg_locks WHERE locktype = 'relation' AND"
                                  " relation >= 16384"),
                      "0")
                << "the branch must keep its locks until the outcome: " << sql;
        };
        must(transaction.commit());
    }
    EXPECT_EQ(items(), "f");

    program.hook.at_vote = [] {};
    Transaction reader = program.node->begin();
    must(program.database().execute(reader.tid(), "SELECT * FROM more"));
    must(reader.commit());
    EXPECT_EQ(reader.end().cost.forces(), 0U);
    Transaction writer = program.node->begin();
    program.insert(writer.tid(), "w");
    must(writer.commit());
    EXPECT_EQ(writer.end().cost.forces(), 1U);
}

TEST_F(Postgres, TextStaysText) {
    Program program(settings);
    const std::string text = "'); DROP TABLE items; -- \\ \"\n\x1b[2J\xc2\x9b é $1";
    must(program.commit(text));
    Transaction transaction = program.node->begin();
    const auto rows = must(program.database().execute(
        transaction.tid(), "SELECT name, $1::text, $2::text, length($3) FROM items",
        {std::nullopt, "", std::string(5'000'000, 'x')}));
    EXPECT_EQ(rows.values,
              (std::vector<std::vector<postgres::Value>>{{text, std::nullopt, "", "5000000"}}));
    EXPECT_EQ(rows.command, "SELECT 1");
    EXPECT_EQ(rows.count, 1U);

    const Error duplicate = error_of(
        program.database().execute(transaction.tid(), "INSERT INTO items VALUES ($1)", {text}));
    EXPECT_EQ(postgres::sqlstate_of(duplicate), "23505");
    EXPECT_TRUE(contains(duplicate.message, R"(\ " \x1b[2J\x9b é $1)"));
}

TEST_F(Postgres, AStatementCannotEndTheBranch) {
    Program program(settings);
    const auto refusal_of = [&](const std::string& sql, const std::vector<postgres::Value>& with) {
        Transaction transaction = program.node->begin();
        program.insert(transaction.tid(), "partial");
        const Error error = error_of(program.database().execute(transaction.tid(), sql, with));
        EXPECT_EQ(error_of(transaction.commit()).code, Errc::aborted) << sql;
        EXPECT_EQ(items(), "") << sql;
        return error.code;
    };
    for (const char* sql :
         {"COMMIT", "commit and chain", " ;; End", "/* a /* b */ c */ -- d\rCOMMIT", "ABORT",
          "rollback", "ROLLBACK WORK AND CHAIN", "PREPARE/**/TRANSACTION'x'",
          "COPY items FROM STDIN", "NOTIFY all_ears", "SET application_name = 'mine'"})
        EXPECT_EQ(refusal_of(sql, {}), Errc::invalid_argument) << sql;
    for (const char* sql : {"SELECT 1; COMMIT", "DO $$ BEGIN COMMIT; END $$", "/* open", "SELEKT"})
        EXPECT_EQ(refusal_of(sql, {}), Errc::aborted) << sql;
    EXPECT_EQ(refusal_of(std::string("DELETE FROM items\0 WHERE false", 30), {}),
              Errc::invalid_argument);
    EXPECT_EQ(refusal_of("SELECT $1::text", {std::string("a\0b", 3)}), Errc::invalid_argument);
    EXPECT_EQ(server->prepared(), "");
}

TEST_F(Postgres, SavepointsIsolationLevelsAndRolesWork) {
    server->sql("CREATE ROLE clerk; GRANT clerk TO app; GRANT ALL ON items TO clerk", "admin");
    Program program(settings);
    Transaction transaction = program.node->begin();
    const auto run = [&](const char* sql) {
        return program.database().execute(transaction.tid(), sql);
    };
    must(run("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"));
    must(run("SET LOCAL ROLE clerk"));
    must(run("INSERT INTO items VALUES (current_setting('transaction_isolation'))"));
    must(run("SAVEPOINT retry"));
    EXPECT_EQ(postgres::sqlstate_of(error_of(run("SELECT 1 / 0"))), "22012");
    must(run("ROLLBACK TRANSACTION TO retry"));
    must(run(""));
    must(run("INSERT INTO items VALUES (current_user)"));
    must(transaction.commit());
    EXPECT_EQ(items(), "clerk,serializable");
    EXPECT_EQ(program.alarms.text(), "");
}

TEST_F(Postgres, AStatementDuringTheCommitIsRefused) {
    Program program(settings);
    Transaction transaction = program.node->begin();
    program.hook.join(transaction.tid());
    program.insert(transaction.tid(), "first");
    std::optional<Errc> refusal;
    program.hook.at_vote = [&] {
        if (!refusal)
            refusal = error_of(program.database().execute(transaction.tid(), "SELECT 1")).code;
    };
    EXPECT_EQ(error_of(transaction.commit()).code, Errc::aborted);
    EXPECT_EQ(refusal, Errc::ended);
    EXPECT_TRUE(eventually([&] { return program.node->transactions().empty(); }));
    EXPECT_EQ(server->prepared() + items(), "");
}

TEST_F(Postgres, AnAbortInterruptsAStatementThatWaitsForALock) {
    Program program(settings);
    Client other(server->connection());
    other.sql("BEGIN; INSERT INTO items VALUES ('locked')");
    Transaction transaction = program.node->begin();
    program.insert(transaction.tid(), "held");
    auto blocked = std::async(std::launch::async, [&, tid = transaction.tid()] {
        return program.database().execute(tid, "INSERT INTO items VALUES ('locked')");
    });
    EXPECT_TRUE(eventually([&] { return waiting_for_locks() == "1"; }));
    transaction.abort();
    EXPECT_EQ(error_of(blocked.get()).code, Errc::ended);
    EXPECT_TRUE(eventually([&] { return waiting_for_locks() == "0"; }));
    must(program.commit("held"));

    const Transaction late = program.node->begin(std::chrono::milliseconds(200));
    EXPECT_EQ(
        error_of(program.database().execute(late.tid(), "INSERT INTO items VALUES ('locked')"))
            .code,
        Errc::ended);
}

TEST_F(Postgres, ThreadsCommitWhileCheckpointsAreWritten) {
    Program program(settings);
    const auto low_water = [&] {
        for (const ServiceInfo& row : program.node->log()->services())
            if (row.name == "shop") return row.low_water;
        return Lsn{};
    };
    const Lsn before = low_water();
    std::vector<std::future<void>> threads;
    for (const std::string name : {"a", "b", "c", "d"})
        threads.push_back(std::async(std::launch::async, [&, name] {
            for (int i = 0; i < 300; ++i) must(program.commit(name + std::to_string(i)));
        }));
    for (auto& thread : threads) thread.get();
    EXPECT_GT(low_water(), before);
    EXPECT_EQ(server->sql("SELECT count(*) FROM items"), "1200");
    EXPECT_EQ(program.alarms.text(), "");
}

TEST_F(Postgres, AForkedChildLeavesTheConnectionsAlone) {
    auto program = std::make_unique<Program>(settings);
    must(program->commit("before"));
    const std::string backends =
        "SELECT pid FROM pg_stat_activity WHERE application_name LIKE 'cinnabar:%' ORDER BY pid";
    const std::string before = server->sql(backends);
    const pid_t child = ::fork();
    if (child == 0) {
        const Errc code = error_of(program->database().execute({}, "SELECT 1")).code;
        program.reset();
        ::_exit(code == Errc::forked ? 0 : 1);
    }
    EXPECT_EQ(reap(child), 0);
    must(program->commit("after"));
    EXPECT_EQ(server->sql(backends), before);
}

}  // namespace
}  // namespace cinnabar::postgres_test
