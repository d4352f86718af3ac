// The ledger's stored form, as tests/golden/postgres-1.tar.xz has it. Each NAME.pool there has one
// unfinished branch, whose name is in NAME.gid.
#include <cstdlib>
#include <fstream>

#include "bindings/postgres/fixture.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {
namespace {

constexpr const char* kLedgers[] = {"logged_commit", "logged_abort", "checkpointed_commit",
                                    "checkpointed_abort", "unknown"};

void prepare_by_hand(const Server& server, const std::string& item, const std::string& gid) {
    server.sql("BEGIN; INSERT INTO items VALUES ('" + item + "'); PREPARE TRANSACTION '" + gid +
               "'");
}

void write_ledger(const Server& server, const std::filesystem::path& top, const std::string& name) {
    const Settings settings = {server.connection(), top / (name + ".pool")};
    run_until_killed(settings, [&](Program& run) {
        if (name.ends_with("commit")) (void)run.commit_and_after_decision(name, die);
        (void)run.commit_and_before_decision(name, die);
    });
    const std::string gid = server.prepared();
    std::ofstream(top / (name + ".gid")) << gid;
    if (name.starts_with("checkpointed")) {
        const Program without_server({"host=" + top.string(), settings.pool});
    } else if (name == "unknown") {  // The branch is rolled back, and then reappears.
        EXPECT_EQ(Program(settings).alarms.text(), "");
        prepare_by_hand(server, name, gid);
        EXPECT_NE(Program(settings).alarms.text(), "");
    }
    server.sql("ROLLBACK PREPARED '" + gid + "'");
}

// A server's files open only in their major version, so the branches are prepared again.
void check_ledgers(const Server& server, const std::filesystem::path& top) {
    for (const std::string name : kLedgers) {
        SCOPED_TRACE(name);
        const std::string gid = content_of(top / (name + ".gid"));
        prepare_by_hand(server, name, gid);
        const Program recovered({server.connection(), top / (name + ".pool")});
        if (name == "unknown") {
            EXPECT_TRUE(contains(recovered.alarms.text(), "the outcome of branch " + gid));
            EXPECT_EQ(server.prepared(), gid);
        } else {
            EXPECT_EQ(recovered.alarms.text() + server.prepared(), "");
        }
    }
    EXPECT_EQ(server.sql("SELECT name FROM items ORDER BY name"),
              "checkpointed_commit,logged_commit");
}

TEST_F(Postgres, GoldenLedgersFinishTheirBranches) {
    ASSERT_EQ(reap(spawn({{"/bin/tar", "-xof", in_source_tree("tests/golden/postgres-1.tar.xz"),
                           "-C", folder.path()},
                          folder.path() / "log",
                          SIGKILL})),
              0);
    check_ledgers(*server, folder.path());
}

TEST_F(Postgres, NewLedgersFinishTheirBranches) {
    for (const char* name : kLedgers) write_ledger(*server, folder.path(), name);
    if (const char* const keep = std::getenv("CINNABAR_KEEP_GOLDEN"))
        std::filesystem::copy(folder.path(), keep);
    check_ledgers(*server, folder.path());
}

}  // namespace
}  // namespace cinnabar::postgres_test
