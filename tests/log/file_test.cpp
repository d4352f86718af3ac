// The pool's file is copied, removed, replaced or overwritten while the log is open.
#include <sys/stat.h>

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
