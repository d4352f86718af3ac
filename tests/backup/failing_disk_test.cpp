// Archives and backups on a disk whose writes fail. The pool is on another, healthy one.
#include "failing_disk.hpp"

#include "fixture.hpp"
#include "log/backup/archive.hpp"

namespace {
std::filesystem::path unsyncable;
}  // namespace

// ext4 and XFS stop working when the sync of a directory fails, so they cannot show a retry.
// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_fsync(int descriptor);

int __wrap_fsync(int descriptor) {
    if (std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor)) != unsyncable)
        return __real_fsync(descriptor);
    errno = EIO;
    return -1;
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::backup_test {
namespace {

class FailingDirectory : public BackupTest {
  public:
    ~FailingDirectory() override { unsyncable.clear(); }

  protected:
};

TEST_F(FailingDirectory, SettingAnArchiveAgainSyncsWhatTheFirstAttemptCouldNot) {
    unsyncable = top_;
    for (int attempt = 0; attempt < 2; ++attempt)
        EXPECT_EQ(code_of(log().set_archive(folder_)), Errc::io);
    unsyncable.clear();
    must(log().set_archive(folder_));
}

TEST_F(FailingDirectory, ASecondBackupSyncsWhatTheFirstCouldNot) {
    append(3);
    unsyncable = top_;
    for (int attempt = 0; attempt < 2; ++attempt)
        EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::io);
    unsyncable.clear();
    add_point();
}

// The backup that made the point may have been killed before its last sync.
TEST_F(FailingDirectory, APointThatIsFoundIsNotReportedUnlessItIsDurable) {
    append(3);
    add_point();
    unsyncable = folder_ / "points";
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::io);
}

class ArchiveOnFailingDisk : public FailingDiskTest {
  public:
    ~ArchiveOnFailingDisk() override { fs::remove_all(healthy_); }

  protected:
    ArchiveOnFailingDisk() {
        EXPECT_NE(::mkdtemp(healthy_.data()), nullptr);
        must(Log::create(pool(), {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
    }

    fs::path pool() const { return healthy_ + "/pool"; }
    fs::path folder() const { return path() / "archive"; }
    static void evict(const fs::path& file, off_t from = 0) {
        ::posix_fadvise(os::File::open_quietly(file).descriptor(), from, 0, POSIX_FADV_DONTNEED);
    }
    Log open_with_records() const {
        Log log = must(Log::open(pool()));
        Stream stream = must(log.add_stream("s", Writers::one));
        must(log.add_service("s", "s"));
        log_test::append_patterns(stream, 0, 600, 1000);
        return log;
    }
    static Result<void> release_all(Log& log) {
        return log.release({1}, must(log.stream("s")).durable());
    }
    static log::WriterRun run_with_id(uint64_t id) {
        log::WriterRun run;
        run.id = id;
        return run;
    }

  private:
    std::string healthy_ = "/dev/shm/cinnabar-test.XXXXXX";
};
INSTANTIATE_TEST_SUITE_P(On, ArchiveOnFailingDisk, kExt4AndXfs, name_of_file_system);

TEST_P(ArchiveOnFailingDisk, ARunIsStoredAfterTheFirstWriteOfTheFileHasFailed) {
    const log::Archive archive(folder(), {});
    must(archive.claim());
    for (const bool evicts : {false, true}) {
        fs::remove(folder() / "runs");
        fail_free_blocks();
        EXPECT_FALSE(archive.store_run(run_with_id(1)));
        heal();
        if (evicts) evict(folder() / "runs");
        must(archive.store_run(run_with_id(2)));
        remount();
        EXPECT_TRUE(must(archive.read_runs()).contains(2));
    }
}

TEST_P(ArchiveOnFailingDisk, AFailedLineSpoilsNoEarlierRun) {
    const log::Archive archive(folder(), {});
    must(archive.claim());
    must(archive.store_run(run_with_id(1)));
    fail_blocks(folder() / "runs");
    EXPECT_FALSE(archive.store_run(run_with_id(2)));
    heal();
    evict(folder() / "runs");
    must(archive.store_run(run_with_id(3)));
    remount();
    const log::WriterRuns runs = must(archive.read_runs());
    EXPECT_TRUE(runs.contains(1) && runs.contains(3));
}

TEST_P(ArchiveOnFailingDisk, AnOpenNotesThatItCouldNotStoreItsRun) {
    must(must(Log::open(pool())).set_archive(folder()));
    fail_blocks(folder() / "runs");
    EXPECT_TRUE(mentions(must(Log::open(pool())).report().notes, "runs"));
}

TEST_P(ArchiveOnFailingDisk, AReleaseThatFailedCanBeRepeated) {
    Log log = open_with_records();
    must(log.set_archive(folder()));
    fail_free_blocks();
    EXPECT_FALSE(release_all(log));
    heal();
    must(release_all(log));
    const auto segment = log_test::file_bytes(log::Archive(folder(), {}).path_of(1, 0));
    remount();
    EXPECT_TRUE(log_test::file_bytes(log::Archive(folder(), {}).path_of(1, 0)) == segment);
}

TEST_P(ArchiveOnFailingDisk, AnUnreadableSegmentGivesAnErrorAndNoSignal) {
    const log::Archive archive(folder(), {});
    must(archive.claim());
    const std::vector<std::byte> bytes(8 << 20);
    const format::SegmentLife life{bytes.data(), bytes.size()};
    must(archive.store(1, life, life.end_lsn(), {}, 0));
    evict(archive.path_of(1, 0), 4 << 20);
    reject_writes();
    EXPECT_FALSE(archive.store(1, life, life.end_lsn(), {}, 0));
}

TEST_P(ArchiveOnFailingDisk, ABackupThatFailedCanBeRepeated) {
    Log log = open_with_records();
    Backup backup = must(Backup::open(pool(), folder()));
    fail_free_blocks();
    EXPECT_FALSE(backup.update());
    heal();
    must(backup.update());
    (void)Backup(std::move(backup));
    remount();
    must(restore_point(folder(), path() / "restored"));
    EXPECT_TRUE(records_in(must(must(Log::open(path() / "restored")).stream("s"))) ==
                records_in(must(log.stream("s"))));
}

}  // namespace
}  // namespace cinnabar::backup_test
