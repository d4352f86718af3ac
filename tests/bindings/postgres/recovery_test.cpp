// The program is killed, and its next run reconciles the server with the log.
#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {
namespace {

void kill_before_decision(const Settings& settings, const std::string& name) {
    run_until_killed(settings,
                     [&](Program& run) { (void)run.commit_and_before_decision(name, die); });
}

void kill_after_decision(const Settings& settings, const std::string& name) {
    run_until_killed(settings,
                     [&](Program& run) { (void)run.commit_and_after_decision(name, die); });
}

// The hook votes first, so the branch is prepared and has no record in the log.
void kill_before_record(const Server& server, const Settings& settings, const std::string& name) {
    run_until_killed(settings, [&](Program& run) {
        const std::string before = server.prepared();
        run.hook.at_vote = [&] {
            if (eventually([&] { return server.prepared() != before; })) die();
        };
        (void)run.commit_and_after_decision(name, [] {});
    });
}

TEST_F(Postgres, RecoveryFollowsTheLog) {
    const auto recover = [&] {
        EXPECT_NE(server->prepared(), "");
        const Program next(settings);
        EXPECT_EQ(server->prepared(), "");
        EXPECT_EQ(next.alarms.text(), "");
    };
    for (const std::string crashed : {"program", "both"}) {
        const auto crash_server = [&] {
            if (crashed != "both") return;
            server->crash();
            server->start();
        };
        kill_before_record(*server, settings, "unlogged");
        crash_server();
        recover();
        kill_before_decision(settings, "undecided");
        crash_server();
        recover();
        run_until_killed(settings, [&](Program& run) {
            must(run.commit("delivered " + crashed));
            (void)run.commit_and_after_decision(crashed, die);
        });
        crash_server();
        recover();
    }
    EXPECT_EQ(items(), "both,delivered both,delivered program,program");
}

TEST_F(Postgres, ACommitSurvivesRestartsAndLogReleaseWhileTheServerIsDown) {
    kill_after_decision(settings, "patient");
    server->crash();
    run_until_killed(settings, [](Program& run) {
        run.wrap_the_log();
        die();
    });
    Program program(settings);
    EXPECT_TRUE(contains(program.alarms.text(), "cannot finish prepared branches"));
    EXPECT_TRUE(contains(breadcrumbs_of(*program.node), ":1.1.1 awaits COMMIT PREPARED"));
    server->start();
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(server->prepared() + items(), "patient");
    EXPECT_TRUE(contains(program.notices.text(), "all branches are finished"));
}

TEST_F(Postgres, APrepareThatStillRunsInAnOldBackendCannotSucceed) {
    during_prepare("PERFORM pg_advisory_xact_lock(1)");
    Client gate(server->connection());
    gate.sql("SELECT pg_advisory_lock(1)");
    const pid_t child = start_doomed(settings, [](Program& run) { (void)run.commit("late"); });
    EXPECT_TRUE(eventually([&] { return waiting_for_locks() == "1"; }));
    ::kill(child, SIGKILL);
    reap(child);
    EXPECT_EQ(waiting_for_locks(), "1");

    Program program(settings);
    EXPECT_EQ(waiting_for_locks(), "0");
    gate.sql("SELECT pg_advisory_unlock(1)");
    must(program.commit("late"));
    EXPECT_EQ(server->prepared(), "");
}

// All three deployments have node id 1, the same service name and the same Tids.
TEST_F(Postgres, BranchesAndConnectionsOfOthersAreNeverTouched) {
    Client(server->connection("admin", "postgres")).sql("GRANT ALL ON SCHEMA public TO app");
    const Settings twin = {server->connection(), folder.path() / "twin"};
    const Settings neighbour = {server->connection("app", "postgres"), folder.path() / "neighbour"};
    Client(neighbour.connection).sql("CREATE TABLE items (name text)");
    server->sql("BEGIN; PREPARE TRANSACTION 'cinnabar:''; --'");
    kill_after_decision(twin, "twin");
    kill_after_decision(neighbour, "neighbour");
    const std::string of_others = server->prepared();

    kill_before_decision(settings, "own");
    EXPECT_EQ(Program(settings).alarms.text(), "");
    EXPECT_EQ(server->prepared(), of_others);

    Program running(twin);
    Transaction open = running.node->begin();
    running.insert(open.tid(), "open");
    EXPECT_EQ(Program(settings).alarms.text() + Program(neighbour).alarms.text(), "");
    must(open.commit());
    EXPECT_EQ(items(), "open,twin");
    EXPECT_EQ(Client(neighbour.connection).sql("SELECT name FROM items"), "neighbour");
    EXPECT_EQ(server->prepared(), "cinnabar:'; --");
}

TEST_F(Postgres, ACommitWaitsForItsOwnDatabase) {
    kill_after_decision(settings, "elsewhere");
    {
        Program misled({server->connection("app", "postgres"), settings.pool});
        EXPECT_TRUE(contains(misled.alarms.text(), "leads to another database"));
        EXPECT_EQ(error_of(misled.database().wait_until_settled({})).code, Errc::timed_out);
        const Transaction astray = misled.node->begin();
        EXPECT_TRUE(contains(error_of(misled.database().execute(astray.tid(), "SELECT 1")).message,
                             "leads to another database"));
    }
    EXPECT_EQ(Program(settings).alarms.text(), "");
    EXPECT_EQ(items(), "elsewhere");
}

TEST_F(Postgres, ABranchRolledBackByHandWhileTheProgramIsDownRaisesAnAlarm) {
    kill_after_decision(settings, "lost");
    const std::string gid = server->prepared();
    server->sql("ROLLBACK PREPARED '" + gid + "'");
    EXPECT_TRUE(contains(Program(settings).alarms.text(),
                         "branch " + gid + " has committed, but it was rolled back"));
    EXPECT_EQ(Program(settings).alarms.text(), "");
}

// A branch reappears like this on the real server after a run against a stale copy of it.
TEST_F(Postgres, ABranchOfAReconciledIncarnationGetsItsOutcomeAgain) {
    kill_after_decision(settings, "first");
    const std::string gid = server->prepared();
    EXPECT_EQ(Program(settings).alarms.text(), "");
    server->sql("BEGIN; INSERT INTO items VALUES ('again'); PREPARE TRANSACTION '" + gid + "'");
    EXPECT_TRUE(contains(Program(settings).notices.text(), gid + " has reappeared"));
    EXPECT_EQ(server->prepared() + items(), "again,first");
}

// The copy is not opened as restored, and its incarnations catch up with the original's.
TEST_F(Postgres, AnUnknownOutcomeStaysUnknownAcrossRestarts) {
    const Settings copy = {settings.connection, folder.path() / "copy"};
    must(Program(settings).commit("first"));
    std::filesystem::copy_file(settings.pool, copy.pool);
    must(Program(settings).commit("second"));
    kill_after_decision(settings, "third");
    const std::string gid = server->prepared();
    for (int run = 0; run < 4; ++run)
        EXPECT_TRUE(contains(Program(copy).alarms.text(), "the outcome of branch " + gid)) << run;
    server->sql("COMMIT PREPARED '" + gid + "'");
    EXPECT_EQ(Program(copy).alarms.text(), "");
}

// The copy is taken between the first branch's vote and its decision, so it has a record and no
// outcome. The second branch has committed, and is not in the copy at all.
TEST_F(Postgres, ARestoredPoolPresumesNoAbort) {
    const std::filesystem::path copy = folder.path() / "copy";
    run_until_killed(settings, [&](Program& run) {
        Transaction first = run.node->begin();
        run.insert(first.tid(), "in the copy");
        run.hook.join(first.tid());
        run.hook.at_vote = [&] {
            if (std::filesystem::exists(copy)) return;  // This is the inner transaction's vote.
            std::filesystem::copy_file(settings.pool, copy);
            (void)run.commit_and_after_decision("after the copy", die);
        };
        (void)first.commit();
    });
    const std::string both = server->prepared();
    const std::string first = both.substr(0, both.find(','));
    const std::string second = both.substr(both.find(',') + 1);
    for (const bool restored : {true, false}) {
        Program program({settings.connection, copy, kPatience, restored});
        EXPECT_EQ(server->prepared(), both);
        for (const std::string& gid : {first, second}) {
            EXPECT_TRUE(contains(program.alarms.text(), "the outcome of branch " + gid));
            EXPECT_TRUE(contains(breadcrumbs_of(*program.node), gid + " needs an operator"));
        }
    }

    // The branches of later runs are presumed to have aborted, as usual.
    kill_before_decision({settings.connection, copy}, "later");
    Program program({settings.connection, copy});
    EXPECT_EQ(server->prepared(), both);
    server->sql("ROLLBACK PREPARED '" + first + "'");
    server->sql("COMMIT PREPARED '" + second + "'");
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(breadcrumbs_of(*program.node), "");
}

}  // namespace
}  // namespace cinnabar::postgres_test
