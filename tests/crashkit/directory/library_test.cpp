// run_directory and restore_directory: reports, failing recoveries, and errors.
#include <sys/resource.h>
#include <sys/stat.h>

#include <csignal>
#include <cstdio>
#include <thread>

#include "crashkit/directory/fixture.hpp"

namespace cinnabar::crash::test {
namespace {

class DirectoryLibrary : public DirectoryTest {
  protected:
    void SetUp() override {
        DirectoryTest::SetUp();
        given("log", "");
        recover = [](const std::string& image) {
            std::string records = content_of(image + "/log");
            return records.substr(0, records.substr(0, records.find('\0')).rfind('\n') + 1);
        };
    }

    // The record is text that needs escaping on its way to the oracle.
    Result<Report> append(int flags, size_t records = 3) const {
        return run(
            [=](History& history) {
                const int file = open_file("log", O_APPEND | flags);
                for (size_t number = 0; number < records; ++number) {
                    const std::string record = "\\x41 \xC3\xA4 " + std::to_string(number);
                    const size_t operation = history.begin(record);
                    put(file, record + "\n");
                    history.acknowledge(operation);
                }
            },
            prefix_of_appends());
    }

    Violation first_violation(int flags) const {
        given("log", "");
        const auto report = append(flags);
        EXPECT_TRUE(report && !report->clean())
            << (report ? report->text() : report.error().message);
        return report.value().violations.at(0);
    }
};

TEST_F(DirectoryLibrary, SyncedAppendsAreCleanAndExhausted) {
    const auto report = append(O_DSYNC);
    ASSERT_TRUE(report) << report.error().message;
    EXPECT_TRUE(report->clean()) << report->text();
    EXPECT_EQ(report->operations, 3U);
    EXPECT_EQ(report->not_tried_log10, 0);
    EXPECT_GT(report->images_repeated, 0U);
    // A state that several crash points share is recovered once.
    EXPECT_LT(report->recoveries, report->images_distinct);
}

TEST_F(DirectoryLibrary, ABudgetCountsWhatIsNotTried) {
    options.search.images_per_crash_point_max = 2;
    const auto report = append(O_DSYNC);
    EXPECT_TRUE(report.value().clean());
    EXPECT_GT(report->not_tried_log10, 0);
}

TEST_F(DirectoryLibrary, EveryCrashPointIsVisitedHoweverShortTheTime) {
    options.search_time_max = std::chrono::milliseconds(1);
    EXPECT_EQ(append(O_DSYNC, 40).value().crash_points, 80U);
}

TEST_F(DirectoryLibrary, AnUnsyncedAppendIsExplainedFixedAndRestored) {
    const fs::path images = top / "images";
    fs::create_directory(images);
    options.search.image_folder = images;
    const Violation violation = first_violation(0);
    EXPECT_EQ(violation.order,
              "write to 'log' (call 2) must be durable before operation 0 is acknowledged");
    EXPECT_EQ(violation.operations, 1U);
    EXPECT_EQ(violation.fix, "with an fsync of 'log' after writing it no violation is found");

    ASSERT_TRUE(restore_directory(images, violation.replay, top / "again"));
    EXPECT_EQ(listing_of(top / "again"), listing_of(violation.image_file));
    EXPECT_EQ(recover(top / "again"), "");
    EXPECT_EQ(restore_directory(images, violation.replay, db).error().code, Errc::already_exists);
    EXPECT_EQ(restore_directory(images, "no token", top / "x").error().code,
              Errc::invalid_argument);
    EXPECT_EQ(restore_directory(top, violation.replay, top / "x").error().code, Errc::not_found);
    fs::resize_file(images / "cinnabar-recording",
                    fs::file_size(images / "cinnabar-recording") - 1);
    EXPECT_EQ(restore_directory(images, violation.replay, top / "x").error().code, Errc::corrupt);
    given("log", "");
    ASSERT_TRUE(append(0, 2));
    EXPECT_EQ(restore_directory(images, violation.replay, top / "x").error().code,
              Errc::invalid_argument);
    EXPECT_FALSE(fs::exists(top / "x"));
}

TEST_F(DirectoryLibrary, TheFewestOfManyAppendsAreLost) {
    given("flag", "0");
    recover = listing_of;
    options.search.violations_max = 1;
    options.search.fixes_max = 0;
    const auto report = run(
        [](History&) {
            for (int count = 0; count < 300; ++count) put(open_file("log", O_APPEND), "x");
            put(open_file("flag"), "1");
        },
        [](std::string_view state, const History&) {
            return state.starts_with("flag=1") &&
                           state.size() < std::string("flag=1 log=").size() + 200
                       ? "too short"
                       : "";
        });
    EXPECT_EQ(report.value().violations.at(0).lost, "write to 'log' (call 200), the size 200");
}

TEST_F(DirectoryLibrary, ARecoveryThatFailsIsAViolationOfItsKind) {
    const auto sound = recover;
    const auto fails = [this](const std::function<std::string()>& failure) {
        recover = [failure](const std::string& image) {
            return content_of(image + "/log").empty() ? "" : failure();
        };
        return first_violation(O_DSYNC);
    };
    EXPECT_EQ(fails([]() -> std::string { throw std::runtime_error("no"); }).what,
              "recovery threw: no");
    EXPECT_EQ(fails([] { return std::to_string(std::raise(SIGKILL)); }).what,
              "recovery died: Killed (signal 9)");
    EXPECT_EQ(fails([]() -> std::string { ::_exit(0); }).what, "recovery exited with code 0");
    recover = [this, sound](const std::string& image) {
        return ::mkdir((top / "once").c_str(), 0700) == 0 ? "wrong\n" : sound(image);
    };
    EXPECT_EQ(first_violation(O_DSYNC).kind, ViolationKind::not_deterministic);
    options.search.recovery_time_max = std::chrono::seconds(2);
    options.search.violations_max = 1;
    EXPECT_EQ(fails([] { return std::to_string(::pause()); }).kind, ViolationKind::hung);
}

TEST_F(DirectoryLibrary, ARecoveryThatAlwaysFailsGivesNoVerdict) {
    recover = [](const std::string&) -> std::string { throw std::runtime_error("no"); };
    EXPECT_TRUE(append(O_DSYNC).error().message.ends_with("It says: recovery threw: no"));
}

TEST_F(DirectoryLibrary, AWorkloadMayThrowAfterAFailedCall) {
    options.failing_calls.writes = true;
    options.search.images_per_crash_point_max = 2;
    const Report report = run(
                              [](History& history) {
                                  const size_t operation = history.begin("record");
                                  if (::write(open_file("log", O_DSYNC), "record\n", 7) != 7)
                                      throw std::runtime_error("no");
                                  history.acknowledge(operation);
                              },
                              prefix_of_appends())
                              .value();
    EXPECT_TRUE(report.clean()) << report.text();
    EXPECT_EQ(report.failing_runs, 5U);
}

TEST_F(DirectoryLibrary, ARestartMayNotThrow) {
    options.failing_calls.restarts = true;
    const auto workload = [](History&) {
        if (content_of("log").size() % 16 != 0) throw std::runtime_error("the tail is torn");
        put(open_file("log", O_APPEND | O_DSYNC), "a longer record\n");
    };
    const Report report =
        run(workload, [](std::string_view, const History&) { return ""; }).value();
    ASSERT_EQ(report.violations.size(), 1U) << report.text();
    EXPECT_EQ(report.violations[0].kind, ViolationKind::workload_threw);
    EXPECT_EQ(report.violations[0].cause,
              "the workload threw: the tail is torn | in the restart | after a power failure");
}

// The child of each workload raises a fault, and then exits with 1 unless its handler has ended it.
TEST_F(DirectoryLibrary, AFaultCountsUnlessItsHandlerReturns) {
    const auto violations_with = [this](void (*handler)(int)) {
        const auto workload = [handler](History&) {
            put(open_file("log", O_APPEND), "record\n");
            if (must(::fork()) != 0) return;
            const rlimit no_core = {};
            ::setrlimit(RLIMIT_CORE, &no_core);
            std::signal(SIGBUS, handler);
            std::raise(SIGBUS);
            ::_exit(1);
        };
        return run(workload, [](std::string_view, const History&) { return ""; })
            .value()
            .violations.size();
    };
    EXPECT_EQ(violations_with([](int) { ::_exit(1); }), 1U);
    EXPECT_EQ(violations_with([](int) { std::abort(); }), 1U);
    EXPECT_EQ(violations_with([](int) {}), 0U);
}

TEST_F(DirectoryLibrary, AFaultOfTheWorkloadOrOracleIsReported) {
    const auto misused = run(
        [](History& history) {
            history.acknowledge(7);
            throw std::runtime_error("no");
        },
        prefix_of_appends());
    ASSERT_EQ(misused.value().violations.size(), 2U);
    EXPECT_EQ(misused->violations[0].what, "operation 7 was acknowledged but never started");
    EXPECT_EQ(misused->violations[1].what, "the workload threw: no");
    const auto died =
        run([](History&) { put(open_file("log"), "x"); },
            [](std::string_view, const History&) { return std::to_string(std::raise(SIGKILL)); });
    EXPECT_EQ(died.error().message,
              "the process that runs the oracle ended without a report: Killed");
}

TEST_F(DirectoryLibrary, AProcessThatEndsDuringWritesOfItsThreadsIsRecorded) {
    options.search.images_per_crash_point_max = 1;
    options.search_time_max = std::chrono::milliseconds(1);
    for (int round = 0; round < 10; ++round) {
        given("log", "");
        const auto report = run(
            [](History&) {
                for (int thread = 0; thread < 3; ++thread)
                    std::thread([] {
                        for (const int file = open_file("log", O_APPEND);;)
                            put(file, std::string(3000, 'x'));
                    }).detach();
                while (fs::file_size("log") < 20'000) ::usleep(100);
            },
            prefix_of_appends());
        ASSERT_TRUE(report.value().clean()) << report->text();
    }
}

TEST_F(DirectoryLibrary, TheCallerCanStopTheRun) {
    options.on_progress = [](const std::string&) { return false; };
    const auto report = run([](History&) { ::pause(); }, prefix_of_appends());
    EXPECT_TRUE(report.value().stopped);
    EXPECT_EQ(report->workload_end, "the workload was interrupted");
}

TEST_F(DirectoryLibrary, WrongArgumentsAreErrors) {
    EXPECT_EQ(run_directory(db, {}).error().code, Errc::invalid_argument);
    EXPECT_EQ(append(0, 0).error().message,
              "the workload changed nothing in '" + db.string() + "'");
    options.sector_bytes = 500;
    EXPECT_EQ(append(0).error().code, Errc::invalid_argument);
    options.sector_bytes = 512;
    db = top / "missing";
    EXPECT_EQ(append(0).error().code, Errc::not_found);
}

}  // namespace
}  // namespace cinnabar::crash::test
