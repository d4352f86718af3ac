// The pool's file is copied, removed, replaced or overwritten while the log is open.
#include <sys/stat.h>

#include <thread>

#include "cinnabar/mirror.hpp"
#include "expected_leaks.hpp"
#include "fixture.hpp"

namespace cinnabar::log_test {
namespace {

class PoolFile : public LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create();
        must(must(open().add_stream("s", Writers::one)).append(pattern(0, 100)));
    }
    // As `dd conv=notrunc` does.
    void write_in_place(const std::filesystem::path& from) const {
        std::fstream(path_, std::ios::binary | std::ios::in | std::ios::out)
            << std::ifstream(from, std::ios::binary).rdbuf();
    }
    // As `cp` does.
    void truncate_and_write(const std::filesystem::path& from) const {
        std::ofstream(path_, std::ios::binary) << std::ifstream(from, std::ios::binary).rdbuf();
    }
    static void append_to(Log& log) { must(must(log.stream("s")).append(pattern(1, 100))); }
    static size_t records_in(Log& log) { return read_all(must(log.stream("s"))).size(); }
    // A force looks at the file only if the last look is this old.
    static void let_the_last_look_expire() { std::this_thread::sleep_for(milliseconds(280)); }

    ExpectedLeaks leaks_;
};
INSTANTIATE_TEST_SUITE_P(Log, PoolFile, kBoth, medium_name);

TEST_P(PoolFile, ACopyIsReadBesideTheOriginal) {
    Log original = open();
    const auto path = as_killed();
    const auto before = file_bytes(path);
    Log copy = must(Log::open(path, read_only()));
    append_to(original);
    EXPECT_EQ(records_in(copy), 1u);
    EXPECT_TRUE(must(copy.check()).empty());
    must(copy.close());
    EXPECT_TRUE(file_bytes(path) == before);
}

TEST_P(PoolFile, ACopyIsWrittenBesideTheOriginal) {
    Log original = open();
    const auto path = as_killed();
    Log copy = open_at(path);
    append_to(copy);
    must(copy.add_stream("of the copy", Writers::one));
    must(copy.close());
    must(original.close());
    original = open();
    copy = open_at(path);
    EXPECT_EQ(records_in(original), 1u);
    EXPECT_EQ(records_in(copy), 2u);
    EXPECT_EQ(original.streams().size(), 1u);
    EXPECT_EQ(copy.streams().size(), 2u);
}

TEST_P(PoolFile, RemovalIsReported) {
    Log log = open();
    std::filesystem::remove(path_);
    EXPECT_EQ(code_of(log.check()), Errc::replaced);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
}

TEST_P(PoolFile, NoKindOfForceAcknowledgesAfterARemoval) {
    const auto record = pattern(1, 100);
    const Bytes records[] = {record, record};
    const std::function<Errc(Stream&, Lsn)> forces[] = {
        [&](Stream& stream, Lsn) { return code_of(stream.append(record)); },
        [&](Stream& stream, Lsn) { return code_of(stream.append(pattern(1, 5000))); },
        [&](Stream& stream, Lsn) { return code_of(stream.append_batch(records)); },
        [](Stream& stream, Lsn lsn) { return code_of(stream.force(lsn)); },
        [](Stream& stream, Lsn lsn) { return code_of(stream.request_force(lsn)); },
        [&](Stream& stream, Lsn) {
            auto writer = must(stream.begin_record());
            must(writer.write(record));
            return code_of(writer.finish());
        }};
    std::vector<Log> logs;
    std::vector<Lsn> lsns;
    for (size_t i = 0; i < std::size(forces); ++i) {
        const auto path = as_killed();
        lsns.push_back(
            must(must(logs.emplace_back(open_at(path)).stream("s")).append(record, lazy())));
        std::filesystem::remove(path);
    }
    let_the_last_look_expire();
    for (size_t i = 0; i < logs.size(); ++i) {
        SCOPED_TRACE(i);
        Stream stream = must(logs[i].stream("s"));
        Errc reported{};
        must(
            stream.on_durable(lsns[i], [&](const Result<Lsn>& done) { reported = code_of(done); }));
        EXPECT_EQ(forces[i](stream, lsns[i]), Errc::replaced);
        EXPECT_EQ(reported, Errc::failed);
        const auto later = stream.append(record, lazy());
        EXPECT_TRUE(code_of(later) == Errc::failed && contains(later.error().message, "removed"));
        EXPECT_EQ(code_of(logs[i].close()), Errc::replaced);
    }
}

TEST_P(PoolFile, TheTimerOfLazyRecordsAcknowledgesNothingAfterARemoval) {
    OpenOptions timed = options();
    timed.force_lazy_within = milliseconds(1);
    Log log = open(timed);
    Stream stream = must(log.stream("s"));
    std::filesystem::remove(path_);
    let_the_last_look_expire();
    const auto done = stream.append(pattern(1, 100), lazy()).and_then([&](Lsn lsn) {
        return stream.wait_durable(lsn);
    });
    EXPECT_EQ(code_of(done), Errc::failed);
}

TEST_P(PoolFile, ForcesGoOnAfterARenamingAndStopWhenAnotherFileTakesTheName) {
    const auto backup = as_killed();
    Log log = open();
    std::filesystem::rename(path_, folder_ / "moved");
    let_the_last_look_expire();
    append_to(log);
    std::filesystem::rename(backup, path_);
    let_the_last_look_expire();
    EXPECT_EQ(code_of(must(log.stream("s")).append(pattern(2, 100))), Errc::replaced);
}

TEST_P(PoolFile, ForcesStopWhenABackupIsWrittenOverIt) {
    const auto backup = as_killed();
    Log log = open();
    Stream stream = must(log.stream("s"));
    write_in_place(backup);
    let_the_last_look_expire();
    EXPECT_EQ(code_of(stream.append(pattern(1, 100))), Errc::replaced);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
    EXPECT_TRUE(file_bytes(path_) == file_bytes(backup));
}

TEST_P(PoolFile, ForcesStopWhenTheMirrorIsRemoved) {
    must(set_mirror(path_, folder_ / "mirror"));
    Log log = open();
    std::filesystem::remove(folder_ / "mirror");
    let_the_last_look_expire();
    EXPECT_EQ(code_of(must(log.stream("s")).append(pattern(1, 100))), Errc::mirror_lost);
    EXPECT_EQ(code_of(log.close()), Errc::mirror_lost);
}

TEST_P(PoolFile, RenamingIsHarmlessUntilAnotherFileTakesTheName) {
    const auto backup = as_killed();
    Log log = open();
    std::filesystem::rename(path_, folder_ / "moved");
    EXPECT_TRUE(must(log.check()).empty());
    std::filesystem::rename(backup, path_);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
}

TEST_P(PoolFile, ABackupThatIsWrittenOverItIsReportedAndLeftAlone) {
    const auto backup = as_killed();
    Log log = open();
    append_to(log);
    write_in_place(backup);
    EXPECT_EQ(code_of(log.add_stream("t", Writers::one)), Errc::replaced);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
    EXPECT_TRUE(file_bytes(path_) == file_bytes(backup));
    log = open();
    EXPECT_EQ(records_in(log), 1u);
}

TEST_P(PoolFile, AnotherPoolStopsTheAppends) {
    must(Log::create(folder_ / "other", {.pool_bytes = kPoolBytes, .segment_bytes = 4096}));
    Log log = open();
    Stream stream = must(log.stream("s"));
    write_in_place(folder_ / "other");
    Result<Lsn> appended;
    for (int i = 0; i < 100 && appended; ++i) appended = stream.append(pattern(1, 500));
    EXPECT_EQ(code_of(appended), Errc::replaced);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
}

TEST_P(PoolFile, ACopyFromTheSameRunIsReported) {
    Log log = open();
    auto copy = as_killed();
    append_to(log);
    write_in_place(copy);
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
    log = open();
    truncate_and_write(as_killed());
    EXPECT_EQ(code_of(log.close()), Errc::replaced);
}

TEST_P(PoolFile, TruncationIsReportedWithoutASignal) {
    const auto backup = as_killed();
    for (const OpenOptions& with : {options(), read_only()}) {
        Log log = open(with);
        std::filesystem::resize_file(path_, 0);
        EXPECT_EQ(code_of(log.close()), Errc::replaced);
        truncate_and_write(backup);
    }
}

TEST_P(PoolFile, AnOpenForWritingFillsTheHoles) {
    const auto sparse = folder_ / "sparse";
    const auto bytes = file_bytes(path_);
    {
        std::ofstream file(sparse, std::ios::binary);
        for (size_t at = 0; at < bytes.size(); at += 4096)
            if (std::any_of(&bytes[at], &bytes[at] + 4096,
                            [](std::byte one) { return one != std::byte{}; }))
                file.seekp(static_cast<std::streamoff>(at))
                    .write(reinterpret_cast<const char*>(&bytes[at]), 4096);
    }
    std::filesystem::resize_file(sparse, bytes.size());
    Log log = open_at(sparse);
    struct stat status = {};
    ASSERT_EQ(::stat(sparse.c_str(), &status), 0);
    EXPECT_GE(status.st_blocks * 512, status.st_size);
    EXPECT_EQ(records_in(log), 1u);
}

}  // namespace
}  // namespace cinnabar::log_test
