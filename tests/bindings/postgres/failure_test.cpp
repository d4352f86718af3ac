// The server is unsuitable, fails, or is interfered with, while the program stays up.
#include "bindings/postgres/fixture.hpp"

namespace cinnabar::postgres_test {
namespace {

Error error_of_open(const Settings& settings) {
    Program program(settings, false);
    return error_of(postgres::Database::open(*program.node, program.participant));
}

TEST_F(Postgres, OpenReportsWhatIsWrong) {
    const Error malformed = error_of_open({"password=a secret", settings.pool});
    EXPECT_EQ(malformed.code, Errc::invalid_argument);
    EXPECT_FALSE(contains(malformed.message, "secret"));
    EXPECT_EQ(error_of_open({settings.connection, settings.pool, {}}).code, Errc::invalid_argument);
    const Error refused = error_of_open({server->connection("app", "missing"), settings.pool});
    EXPECT_EQ(refused.code, Errc::permission);
    EXPECT_TRUE(contains(refused.message, "database \"missing\" does not exist"));
    {
        Program program(settings);
        EXPECT_EQ(error_of(postgres::Database::open(*program.node, program.participant)).code,
                  Errc::invalid_argument);
        postgres::Participant forgotten("forgotten", {settings.connection});
        EXPECT_EQ(error_of(postgres::Database::open(*program.node, forgotten)).code, Errc::failed);
    }
    server->crash();
    server->start({"max_prepared_transactions=0"});
    const Error disabled = error_of_open(settings);
    EXPECT_EQ(disabled.code, Errc::invalid_argument);
    EXPECT_TRUE(contains(disabled.message, "ALTER SYSTEM SET max_prepared_transactions"));
}

TEST_F(Postgres, ARefusedPrepareAbortsAndSaysWhy) {
    during_prepare("IF NEW.name = 'bad' THEN RAISE check_violation USING MESSAGE = 'no'; END IF");
    server->crash();
    server->start({"max_prepared_transactions=1"});
    Program program(settings);
    EXPECT_TRUE(contains(error_of(program.commit("bad")).message, "service 'shop'"));
    EXPECT_TRUE(contains(program.notices.text(),
                         "votes to abort: no; a retry cannot help (SQLSTATE 23514)"));
    EXPECT_EQ(program.alarms.text(), "");

    server->sql("BEGIN; PREPARE TRANSACTION 'takes the slot'");
    EXPECT_EQ(error_of(program.commit("no slot")).code, Errc::aborted);
    EXPECT_TRUE(contains(program.alarms.text(), "prepared transactions reached; Increase "));
    server->sql("ROLLBACK PREPARED 'takes the slot'");
    must(program.commit("good"));
    EXPECT_EQ(items(), "good");
}

TEST_F(Postgres, AConnectionDroppedDuringPrepareAborts) {
    during_prepare(
        "IF NEW.name = 'dropped' THEN PERFORM pg_terminate_backend(pg_backend_pid()), pg_sleep(60);"
        " END IF");
    Program program(settings);
    EXPECT_EQ(error_of(program.commit("dropped")).code, Errc::aborted);
    EXPECT_TRUE(contains(program.alarms.text(), "votes to abort: the connection was lost"));
    must(program.commit("next"));
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(server->prepared() + items(), "next");
}

TEST_F(Postgres, RecoveryFromAFailureLeavesOtherBranchesAlone) {
    Program program(settings);
    Transaction active = program.node->begin();
    program.insert(active.tid(), "active");
    must(program.commit_and_before_decision("prepared", [&] {
        const Transaction failing = program.node->begin();
        EXPECT_FALSE(program.database().execute(
            failing.tid(), "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)"));
        must(program.database().wait_until_settled(kPatience));
    }));
    must(active.commit());
    EXPECT_EQ(items(), "active,prepared");
    EXPECT_EQ(program.alarms.text(), "");
}

// The server prepares the branch, and then waits for a standby that does not exist.
TEST_F(Postgres, ABranchWhosePrepareGotNoAnswerIsRolledBack) {
    server->crash();
    server->start({"synchronous_standby_names=absent", "synchronous_commit=local"});
    Program program(settings);
    Transaction transaction = program.node->begin();
    program.hook.join(transaction.tid());
    program.insert(transaction.tid(), "ambiguous");
    must(program.database().execute(transaction.tid(), "SET LOCAL synchronous_commit = on"));
    program.hook.at_vote = [&] {
        EXPECT_TRUE(eventually([&] {
            return server->sql(
                       "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                       " WHERE wait_event = 'SyncRep'") == "t";
        }));
        EXPECT_NE(server->prepared(), "");
    };
    EXPECT_EQ(error_of(transaction.commit()).code, Errc::aborted);
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(server->prepared() + items(), "");
}

TEST_F(Postgres, APrepareThatTimesOutCannotSucceedLater) {
    during_prepare("PERFORM pg_advisory_xact_lock(1)");
    Client gate(server->connection());
    gate.sql("SELECT pg_advisory_lock(1)");
    settings.timeout = std::chrono::seconds(2);
    Program program(settings);
    EXPECT_EQ(error_of(program.commit("late")).code, Errc::aborted);
    EXPECT_TRUE(contains(program.alarms.text(), "did not answer within 2000 ms"));
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(waiting_for_locks(), "0");
    EXPECT_EQ(server->prepared(), "");
}

TEST_F(Postgres, ACommitIsDeliveredWhenTheServerIsBack) {
    Program program(settings);
    must(program.commit_and_after_decision("delayed", [&] { server->crash(); }));
    EXPECT_TRUE(eventually([&] { return !breadcrumbs_of(*program.node).empty(); }));
    EXPECT_TRUE(contains(breadcrumbs_of(*program.node), ":1.1.1 awaits COMMIT PREPARED"));
    EXPECT_TRUE(contains(program.alarms.text(), "cannot finish prepared branches"));
    EXPECT_EQ(error_of(program.database().wait_until_settled({})).code, Errc::timed_out);

    // A transaction that needs the server cannot commit without it. Others go on.
    Transaction needy = program.node->begin();
    EXPECT_EQ(error_of(program.database().execute(needy.tid(), "SELECT 1")).code,
              Errc::unavailable);
    EXPECT_EQ(error_of(needy.commit()).code, Errc::aborted);
    program.wrap_the_log();

    server->start();
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(server->prepared() + items(), "delayed");
    EXPECT_TRUE(program.node->transactions().empty());

    // An idle connection that the server has closed is not used again.
    must(program.commit("idle"));
    server->crash();
    server->start();
    must(program.commit("reconnected"));
}

TEST_F(Postgres, ABranchResolvedByHandRaisesAnAlarmIfTheOutcomeDiffers) {
    Program program(settings);
    const auto by_hand = [&](const std::string& verb) {
        return [&, verb] { server->sql(verb + " PREPARED '" + server->prepared() + "'"); };
    };
    must(program.commit_and_before_decision("agrees", by_hand("COMMIT")));
    EXPECT_EQ(program.alarms.text(), "");
    must(program.commit_and_before_decision("lost", by_hand("ROLLBACK")));
    EXPECT_TRUE(contains(program.alarms.text(), "has committed, but it was rolled back"));

    program.hook.answer = Vote::abort;
    EXPECT_FALSE(program.commit_and_before_decision("stray", by_hand("COMMIT")));
    EXPECT_TRUE(eventually(
        [&] { return contains(program.alarms.text(), "has aborted, but it was committed"); }));
    must(program.commit("next"));
    must(program.database().wait_until_settled(kPatience));
    EXPECT_EQ(items(), "agrees,next,stray");
}

}  // namespace
}  // namespace cinnabar::postgres_test
