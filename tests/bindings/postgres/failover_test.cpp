// A standby is promoted, or the server is restarted or upgraded.
#include <future>
#include <list>

#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {
namespace {

void stop_when_caught_up(const Server& primary, Server& standby) {
    const std::string has_all = "SELECT pg_last_wal_replay_lsn() >= '" +
                                primary.sql("SELECT pg_current_wal_flush_lsn()") + "'";
    EXPECT_TRUE(eventually([&] { return standby.sql(has_all) == "t"; }));
    standby.crash();
}

void fail_over(Server& primary, Server& standby) {
    primary.crash();
    standby.start();
    standby.promote();
}

std::future<bool> interrupt_wait_for_standby(const Server& server, const std::string& function) {
    return std::async(std::launch::async, eventually, [&server, function] {
        return !server
                    .sql("SELECT " + function +
                         "(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
                    .empty();
    });
}

// Other clients reuse the transaction ids and WAL positions of the lost commits.
void write_past_the_loss(const Server& server) {
    server.sql(
        "DO $$ BEGIN FOR i IN 1..50 LOOP INSERT INTO items VALUES (gen_random_uuid()); COMMIT;"
        " END LOOP; END $$");
    for (int i = 0; i < 3; ++i)
        server.sql("INSERT INTO items VALUES (gen_random_uuid()); SELECT pg_switch_wal()", "admin");
}

TEST_F(Postgres, ACommitIsKeptUntilTheSynchronousStandbyHasIt) {
    Server standby(server.get());
    server->set_synchronous(true);
    settings.connection = server->connection_with(standby);
    {
        Program program(settings);
        std::future<bool> interrupted;
        must(program.commit_and_after_decision("kept", [&] {
            standby.crash();
            interrupted = interrupt_wait_for_standby(*server, "pg_terminate_backend");
        }));
        EXPECT_TRUE(interrupted.get());
        EXPECT_FALSE(program.database().wait_until_settled(std::chrono::milliseconds(500)));
        server->crash();
    }
    fail_over(*server, standby);
    EXPECT_EQ(Program(settings).alarms.text(), "");
    EXPECT_EQ(standby.sql("SELECT name FROM items"), "kept");
}

TEST_F(Postgres, AProgramThatStartsDuringAFailoverWaitsForThePromotion) {
    Server standby(server.get());
    const std::string both = server->connection_with(standby);
    // A primary that refuses the login is not mistaken for a failover.
    server->sql("CREATE ROLE gone LOGIN", "admin");
    stop_when_caught_up(*server, standby);
    standby.start({"primary_conninfo="});
    server->sql("ALTER ROLE gone NOLOGIN", "admin");
    {
        Program refused({standby.connection_with(*server) + " user=gone", settings.pool}, false);
        EXPECT_EQ(error_of(postgres::Database::open(*refused.node, refused.participant)).code,
                  Errc::permission);
    }
    server->crash();

    std::list<Program> programs;
    for (const std::string& connection :
         {both, both + " target_session_attrs=read-write", both + " target_session_attrs=primary",
          standby.connection()}) {
        Program& program = programs.emplace_back(
            Settings{connection, folder.path() / std::to_string(programs.size())});
        EXPECT_TRUE(contains(program.alarms.text(), "keeps trying"));
        const Error early = error_of(program.database().execute(program.node->begin().tid(), ""));
        EXPECT_EQ(early.code, Errc::unavailable);
        EXPECT_TRUE(can_retry_help(early));
    }
    standby.promote();
    for (int name = 0; Program & program : programs) {
        must(program.commit(std::to_string(name++)));
        must(program.database().wait_until_settled(kPatience));
    }
    EXPECT_EQ(standby.sql("SELECT name FROM items ORDER BY name"), "0,1,2,3");
}

// The server then reports success, with a warning that this role does not get by default.
TEST_F(Postgres, APrepareWhoseWaitForTheStandbyIsCancelledAborts) {
    server->sql("ALTER ROLE app SET client_min_messages = error");
    Program program(settings);
    must(program.commit("before"));
    server->set_synchronous(true);
    auto interrupted = std::async(std::launch::async, [&] {
        EXPECT_TRUE(interrupt_wait_for_standby(*server, "pg_cancel_backend").get());
        server->set_synchronous(false);
    });
    EXPECT_TRUE(contains(error_of(program.commit("alone")).message, "synchronous standby"));
    interrupted.get();
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(server->prepared() + items(), "before");
}

TEST_F(Postgres, BranchesThatReappearGetTheirOutcomesWhileTheProgramIsIdle) {
    Server standby(server.get());
    settings.connection = standby.connection_with(*server);
    Program program(settings);
    Transaction outer = program.node->begin();
    program.insert(outer.tid(), "aborted");
    program.hook.join(outer.tid());
    bool is_inner = false;
    program.hook.at_vote = [&] {
        if (std::exchange(is_inner, true)) return;
        must(program.commit_and_after_decision("committed",
                                               [&] { stop_when_caught_up(*server, standby); }));
        program.hook.answer = Vote::abort;
    };
    EXPECT_FALSE(outer.commit());
    fail_over(*server, standby);
    EXPECT_TRUE(eventually([&] { return standby.prepared().empty(); }));
    EXPECT_EQ(standby.sql("SELECT name FROM items") + program.alarms.text(), "committed");
}

TEST_F(Postgres, AFailoverThatLosesACommitRaisesOneAlarm) {
    Server standby(server.get());
    settings.connection = server->connection_with(standby);
    standby.crash();
    run_until_killed(settings, [](Program& run) { must(run.commit("lost")), die(); });
    fail_over(*server, standby);
    standby.sql("INSERT INTO items SELECT generate_series(1, 1000)");
    EXPECT_TRUE(contains(Program(settings).alarms.text(), "has lost committed branches"));
    EXPECT_EQ(Program(settings).alarms.text(), "");
}

TEST_F(Postgres, ARestoreRaisesOneAlarmAlthoughOthersWriteFirst) {
    for (const auto kind : {Server::Backup::base, Server::Backup::cold}) {
        SCOPED_TRACE(kind == Server::Backup::base ? "base backup" : "cold copy");
        server->back_up(kind);
        if (kind == Server::Backup::base)
            must(Program(settings).commit("lost"));
        else
            run_until_killed(settings, [](Program& run) { must(run.commit("lost")), die(); });
        server->restore();
        write_past_the_loss(*server);
        if (kind == Server::Backup::base) server->sql("CHECKPOINT", "admin");
        EXPECT_TRUE(contains(Program(settings).alarms.text(), "has lost committed branches"));
        EXPECT_EQ(Program(settings).alarms.text(), "");
    }
}

TEST_F(Postgres, RestartsAndCrashesRaiseNoAlarmAndNoNotice) {
    for (const std::string how : {"crash", "stop", "crash twice", "stop twice"}) {
        SCOPED_TRACE(how);
        must(Program(settings).commit("before " + how));
        for (int left = how.ends_with("twice") ? 2 : 1; left > 0; --left) {
            how.starts_with("crash") ? server->crash() : server->stop();
            server->start();
        }
        for (const std::string run : {"first after ", "second after "}) {
            Program program(settings);
            must(program.commit(run + how));
            EXPECT_EQ(program.alarms.text() + program.notices.text(), "");
        }
    }
}

TEST_F(Postgres, APromotionThatLosesNothingIsSilent) {
    Server standby(server.get());
    settings.connection = server->connection_with(standby);
    must(Program(settings).commit("kept"));
    stop_when_caught_up(*server, standby);
    fail_over(*server, standby);
    const Program program(settings);
    EXPECT_EQ(program.alarms.text() + program.notices.text(), "");
}

TEST_F(Postgres, APromotedServerThatHasCrashedSinceCannotShowItsCommits) {
    Server standby(server.get());
    settings.connection = server->connection_with(standby);
    standby.crash();
    must(Program(settings).commit("lost"));
    fail_over(*server, standby);
    write_past_the_loss(standby);
    standby.crash();
    standby.start();
    EXPECT_TRUE(contains(Program(settings).notices.text(), "cannot show that it has all"));
    EXPECT_EQ(Program(settings).notices.text(), "");
}

TEST_F(Postgres, ADumpThatIsLoadedIntoTheSameDatabaseRaisesOneAlarm) {
    const std::string database = "--dbname=" + server->connection();
    server->run_tool({"pg_dump", "--format=custom", "--file=dump", "--no-sync", database});
    must(Program(settings).commit("after the dump"));
    server->sql("CREATE TABLE later (); ALTER TABLE items ADD price int");
    server->sql("VACUUM (FULL, FREEZE) items");
    EXPECT_EQ(Program(settings).alarms.text(), "");
    server->run_tool({"pg_restore", "--clean", database, "dump"});
    EXPECT_TRUE(contains(Program(settings).alarms.text(), "restored from an older dump"));
    EXPECT_EQ(Program(settings).alarms.text(), "");
}

TEST_F(Postgres, TablesThatTheNewestCommitCreatedRaiseNoAlarm) {
    server->sql("DROP TABLE items");
    {
        Program program(settings);
        Transaction transaction = program.node->begin();
        for (const char* sql : {"SAVEPOINT inner_part", "CREATE TABLE items ()"})
            must(program.database().execute(transaction.tid(), sql));
        must(transaction.commit());
    }
    EXPECT_EQ(Program(settings).alarms.text(), "");
}

TEST_F(Postgres, AnUpgradeAfterAKillRaisesNoAlarm) {
    run_until_killed(settings, [&](Program& run) {
        must(run.commit("confirmed"));
        (void)run.commit_and_after_decision("unconfirmed", die);
    });
    server->sql("COMMIT PREPARED '" + server->prepared() + "'");
    {
        const Server other;
        other.sql("CREATE TABLE items (name text)");
        for (int i = 0; i < 10; ++i) other.sql("SELECT pg_current_xact_id()");
        EXPECT_TRUE(contains(Program({other.connection(), settings.pool}).alarms.text(),
                             "leads to another database"));
    }
    server->upgrade();
    Program program(settings);
    must(program.commit("upgraded"));
    EXPECT_EQ(program.alarms.text() + items(), "confirmed,unconfirmed,upgraded");
}

TEST_F(Postgres, AMoveToANewServerAfterAKillRaisesNoAlarm) {
    run_until_killed(settings, [](Program& run) { must(run.commit("dumped")), die(); });
    const Server other;
    const Program moved({other.connection(), settings.pool});
    EXPECT_EQ(moved.alarms.text(), "");
    EXPECT_TRUE(contains(moved.notices.text(), "cannot show that it has all committed branches"));
}

TEST_F(Postgres, ADatabaseThatWasMadeAgainRaisesOneAlarm) {
    must(Program(settings).commit("after the dump"));
    Client admin(server->connection("admin", "postgres"));
    admin.sql("DROP DATABASE shop (FORCE)");
    admin.sql("CREATE DATABASE shop TEMPLATE template0");
    EXPECT_TRUE(contains(Program(settings).alarms.text(), "restored from an older dump"));
    EXPECT_EQ(Program(settings).alarms.text(), "");
}

}  // namespace
}  // namespace cinnabar::postgres_test
