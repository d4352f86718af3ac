// The files that the libpmemlog shim and the RocksDB plugin write beside their pools, when writes
// or syncs fail.
#include "failing_disk.hpp"

#include <cstring>
#include <fstream>

#include "../log/fixture.hpp"
#include "rocksdb/database.hpp"

namespace {
std::function<void(const std::filesystem::path&)> before_fsync;
std::filesystem::path unsyncable;
}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_fsync(int descriptor);

int __wrap_fsync(int descriptor) {
    const auto path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor));
    if (before_fsync) before_fsync(path);
    if (path != unsyncable) return __real_fsync(descriptor);
    errno = EIO;
    return -1;
}

void* pmemlog_create(const char* path, size_t poolsize, mode_t mode);
void* pmemlog_open(const char* path);
int pmemlog_append(void* pool, const void* bytes, size_t count);
long long pmemlog_tell(void* pool);
void pmemlog_close(void* pool);
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar {
namespace {

namespace fs = std::filesystem;

class PreparedFile : public FailingDiskTest {
  public:
    ~PreparedFile() override { before_fsync = {}; }

  protected:
    fs::path file() const { return path() / "log"; }

    // The format syncs the file twice: before and after it writes the first page.
    void fail_to_format(int failing_sync) {
        const int descriptor = ::open(file().c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
        ASSERT_EQ(::posix_fallocate(descriptor, 0, 2 << 20), 0);
        ::close(descriptor);
        if (failing_sync == 1) fail_unwritten_blocks(file());
        int syncs = 0;
        before_fsync = [&](const fs::path& synced) {
            if (synced != file() || ++syncs != 1 || failing_sync != 2) return;
            write_back(file());
            fail_unwritten_blocks(file());
        };
        EXPECT_EQ(pmemlog_create(file().c_str(), 0, 0), nullptr);
        EXPECT_EQ(syncs, failing_sync);
        before_fsync = {};
        heal();
    }
    void expect_a_durable_log() {
        void* log = pmemlog_create(file().c_str(), 0, 0);
        ASSERT_NE(log, nullptr) << std::strerror(errno);
        EXPECT_EQ(pmemlog_append(log, "abc", 3), 0);
        pmemlog_close(log);
        const auto cached = log_test::file_bytes(file());
        remount();
        EXPECT_TRUE(log_test::file_bytes(file()) == cached);
        log = pmemlog_open(file().c_str());
        ASSERT_NE(log, nullptr) << std::strerror(errno);
        EXPECT_EQ(pmemlog_tell(log), 3);
        pmemlog_close(log);
    }
};
INSTANTIATE_TEST_SUITE_P(On, PreparedFile, kExt4AndXfs, name_of_file_system);

TEST_P(PreparedFile, IsFormattedAgainAfterItsContentFailed) {
    fail_to_format(1);
    expect_a_durable_log();
}

TEST_P(PreparedFile, IsFormattedAgainAfterItsFirstPageFailed) {
    fail_to_format(2);
    expect_a_durable_log();
}

// ext4 and XFS stop working when the sync of a directory fails, so they cannot show a retry.
class FailingDirectory : public testing::Test {
  public:
    ~FailingDirectory() override {
        before_fsync = {};
        unsyncable.clear();
        fs::remove_all(top_);
    }

  protected:
    FailingDirectory() {
        std::string name = "/dev/shm/cinnabar-test.XXXXXX";
        EXPECT_NE(::mkdtemp(name.data()), nullptr);
        top_ = name;
    }

    fs::path database() const { return top_ / "db"; }
    void create_database() const {
        fs::create_directory(database());
        std::ofstream(database() / "CURRENT") << "MANIFEST-000001\n";
        rocks::Database({top_ / "pool"}, database()).create_wal(database() / "000002.log");
    }

    fs::path top_;
};

TEST_F(FailingDirectory, LeavesNoPmemlogWhoseNameIsNotDurable) {
    const fs::path log = top_ / "log";
    before_fsync = [&](const fs::path&) { unsyncable = fs::exists(log) ? top_ : ""; };
    EXPECT_EQ(pmemlog_create(log.c_str(), 2 << 20, 0600), nullptr);
    EXPECT_FALSE(fs::exists(log));
}

TEST_F(FailingDirectory, FailsANewDatabaseWhoseNameIsNotDurable) {
    before_fsync = [&](const fs::path& synced) {
        if (synced == database()) unsyncable = top_;
    };
    EXPECT_FALSE(caught_any([&] { create_database(); }));
}

TEST_F(FailingDirectory, FailsAnExportUntilItsLastRenameIsDurable) {
    create_database();
    before_fsync = [&](const fs::path&) {
        if (rocks::CurrentFile::read(database() / "CURRENT").token == rocks::kNoToken)
            unsyncable = database();
    };
    for (int attempt = 0; attempt < 2; ++attempt)
        EXPECT_FALSE(caught_any(
            [&] { rocks::export_database(top_ / "pool", database(), database(), false); }));
}

}  // namespace
}  // namespace cinnabar
