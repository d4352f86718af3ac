// The ledger's stored forms, as tests/golden/postgres-N.tar.xz have them. Each NAME.pool there has
// one branch, whose name is in NAME.gid.
#include <cstdlib>
#include <fstream>

#include "bindings/postgres/fixture.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {
namespace {

constexpr const char* kLedgers[] = {"logged_commit",      "logged_abort",     "checkpointed_commit",
                                    "checkpointed_abort", "confirmed_commit", "history_commit",
                                    "history_abort",      "unknown"};

void prepare_by_hand(const Server& server, const std::string& item, const std::string& gid) {
    server.sql("BEGIN; INSERT INTO items VALUES ('" + item + "'); PREPARE TRANSACTION '" + gid +
               "'");
}

void write_ledger(const Server& server, const std::filesystem::path& top, const std::string& name) {
    const Settings settings = {server.connection(), top / (name + ".pool")};
    const std::filesystem::path gid_file = top / (name + ".gid");
    if (name == "unknown") {  // The branch is of a later run than the pool has had.
        EXPECT_EQ(Program(settings).alarms.text(), "");
        std::filesystem::copy_file(settings.pool, top / "copy");
    }
    run_until_killed(settings, [&](Program& run) {
        const auto act = [&] {
            std::ofstream(gid_file) << server.prepared();
            if (name != "confirmed_commit") die();
        };
        (void)(name.ends_with("commit") ? run.commit_and_after_decision(name, act)
                                        : run.commit_and_before_decision(name, act));
        die();
    });
    if (name.starts_with("checkpointed")) {
        const Program without_server({"host=" + top.string(), settings.pool});
    } else if (name.starts_with("history")) {
        EXPECT_EQ(Program(settings).alarms.text(), "");
    } else if (name == "unknown") {
        std::filesystem::rename(top / "copy", settings.pool);
        EXPECT_NE(Program(settings).alarms.text(), "");
    }
    if (!server.prepared().empty()) server.sql("COMMIT PREPARED '" + content_of(gid_file) + "'");
    server.sql("DELETE FROM items");
}

// A server's files open only in their major version, so the branches are prepared again.
void check_ledgers(const Server& server, const std::filesystem::path& top, int version) {
    for (const std::string name : kLedgers) {
        if (version == 1 && (name.starts_with("history") || name == "confirmed_commit")) continue;
        SCOPED_TRACE(name);
        const std::string gid = content_of(top / (name + ".gid"));
        prepare_by_hand(server, name, gid);
        const Program recovered({server.connection(), top / (name + ".pool")});
        if (name == "unknown") {
            EXPECT_TRUE(contains(recovered.alarms.text(), "the outcome of branch " + gid));
            EXPECT_EQ(server.prepared(), gid);
            server.sql("ROLLBACK PREPARED '" + gid + "'");
        } else {
            EXPECT_EQ(recovered.alarms.text() + server.prepared(), "");
        }
    }
    EXPECT_EQ(server.sql("SELECT name FROM items ORDER BY name"),
              version == 1 ? "checkpointed_commit,logged_commit"
                           : "checkpointed_commit,confirmed_commit,history_commit,logged_commit");
    server.sql("DELETE FROM items");
}

TEST_F(Postgres, GoldenLedgersFinishTheirBranches) {
    for (const int version : {1, 2}) {
        const std::string archive = "tests/golden/postgres-" + std::to_string(version) + ".tar.xz";
        ASSERT_EQ(reap(spawn({{"/bin/tar", "-xof", in_source_tree(archive), "-C", folder.path()},
                              folder.path() / "log",
                              SIGKILL})),
                  0);
        check_ledgers(*server, folder.path(), version);
    }
}

TEST_F(Postgres, NewLedgersFinishTheirBranches) {
    for (const char* name : kLedgers) write_ledger(*server, folder.path(), name);
    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        std::filesystem::copy(folder.path(), keep);
    check_ledgers(*server, folder.path(), 2);
}

}  // namespace
}  // namespace cinnabar::postgres_test
