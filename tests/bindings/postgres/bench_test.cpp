// The benchmark measures all drivers, and leaves the user's database as it was.
#include "bindings/postgres/fixture.hpp"
#include "postgres/postgres_bench.hpp"
#include "test_program.hpp"

namespace cinnabar::postgres_test {
namespace {

class AtProgress final : public bench::Progress {
  public:
    explicit AtProgress(std::function<void()> action = [] {}) : action_(std::move(action)) {}
    void at(double, std::string_view) override { action_(); }

  private:
    std::function<void()> action_;
};

Result<bench::Report> run_bench(const bench::PostgresBenchOptions& options,
                                bench::Progress& progress) {
    return bench::run_benchmark(progress,
                                [&](bench::Run& run) { return measure_postgres(run, options); });
}

std::string tables_of(const Server& server) {
    return server.sql("SELECT tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 1");
}

TEST_F(Postgres, TheBenchmarkMeasuresEachDriverAndLeavesNothing) {
    server->sql("BEGIN; INSERT INTO items VALUES ('x'); PREPARE TRANSACTION 'of the user'");
    AtProgress quiet;
    for (const size_t servers : {1U, 2U}) {
        const auto report = must(run_bench({{.directory = folder.path(), .quick = true},
                                            std::vector(servers, settings.connection),
                                            2},
                                           quiet));
        const bench::Json& json = report.json;
        EXPECT_EQ(json["servers"], servers);
        ASSERT_EQ(json["results"].size(), 3U);
        EXPECT_EQ(json["results"][2]["driver"], "cinnabar");
        for (const bench::Json& row : json["results"]) EXPECT_GT(row["commits_per_s"]["q1"], 0);
        EXPECT_EQ(json["results"][0]["ratio_to_direct"]["median"], 1);
        EXPECT_TRUE(contains(report.text, "\noverlapped "));
        EXPECT_EQ(tables_of(*server), "items");
        EXPECT_EQ(server->prepared(), "of the user");
        EXPECT_TRUE(std::filesystem::is_empty(folder.path()));
    }
}

#ifdef PROGRAM
TEST_F(Postgres, TheCommandLineRunsTheBenchmark) {
    const std::filesystem::path output = folder.path() / "output";
    reap(spawn({{in_build_tree(PROGRAM), "bench", "commit", "--processes", "--quick", "--rounds",
                 "1", "--clients", "2", "--postgres", settings.connection, "--postgres",
                 settings.connection, "--json", folder.path() / "report.json"},
                output,
                SIGKILL}));
    ASSERT_TRUE(contains(content_of(output), "\noverlapped ")) << content_of(output);
    const auto report = nlohmann::json::parse(content_of(folder.path() / "report.json"));
    EXPECT_EQ(report["servers"], 2);
    EXPECT_EQ(report["clients"], 2);
    EXPECT_EQ(tables_of(*server), "items");
}
#endif

TEST_F(Postgres, TheBenchmarkCleansUpAfterAFailure) {
    server->sql("BEGIN; INSERT INTO items VALUES ('x'); PREPARE TRANSACTION 'of the user'");
    const auto failure_of = [&](const bench::PostgresBenchOptions& options, AtProgress progress) {
        Error error = error_of(run_bench(options, progress));
        EXPECT_EQ(tables_of(*server), "items");
        EXPECT_EQ(server->prepared(), "of the user");
        return error;
    };
    const std::string& good = settings.connection;
    EXPECT_EQ(failure_of({}, AtProgress()).code, Errc::invalid_argument);
    EXPECT_TRUE(contains(failure_of({{}, {good}, 41}, AtProgress()).message, "needs 41"));
    EXPECT_EQ(
        failure_of({{}, {good, "hostaddr='' host=" + folder.path().string()}}, AtProgress()).code,
        Errc::unavailable);
    EXPECT_EQ(failure_of({{}, {good}}, AtProgress([] { ::raise(SIGTERM); })).code, Errc::failed);

    // One slot is left, so the first branch of the direct driver stays prepared.
    server->crash();
    server->start({"max_prepared_transactions=2"});
    EXPECT_TRUE(contains(failure_of({{}, {good, good}}, AtProgress()).message,
                         "maximum number of prepared transactions"));
}

}  // namespace
}  // namespace cinnabar::postgres_test
