// A container's image holds the pool, and its readers start before the first writer.
#include <sched.h>
#include <sys/mount.h>

#include "fixture.hpp"

namespace cinnabar::backup_test {
namespace {

// The parameter says whether the readers may write the file.
class InAnImage : public BackupTest, public testing::WithParamInterface<bool> {
  protected:
    void SetUp() override {
        BackupTest::SetUp();
        append(2);
        log_.reset();
        for (const char* name : {"image", "upper", "work", "root", "view"})
            fs::create_directory(top_ / name);
        fs::rename(pool_, top_ / "image/pool");
        const std::string top = top_, root = top + "/root", view = top + "/view";
        const std::string layers =
            "lowerdir=" + top + "/image,upperdir=" + top + "/upper,workdir=" + top + "/work";
        if (::unshare(CLONE_NEWNS) != 0 ||
            ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) != 0 ||
            ::mount("overlay", root.c_str(), "overlay", 0, layers.c_str()) != 0)
            GTEST_SKIP() << "the system refuses overlayfs";
        ASSERT_EQ(::mount(root.c_str(), view.c_str(), nullptr, MS_BIND, nullptr), 0);
        ASSERT_EQ(
            ::mount(nullptr, view.c_str(), nullptr, MS_BIND | MS_REMOUNT | MS_RDONLY, nullptr), 0);
        pool_ = root + "/pool";
        read_path_ = (GetParam() ? root : view) + "/pool";
    }
    void TearDown() override {
        log_.reset();
        for (const char* name : {"view", "root"}) ::umount2((top_ / name).c_str(), MNT_DETACH);
        BackupTest::TearDown();
    }

    fs::path read_path_;
};
INSTANTIATE_TEST_SUITE_P(Backup, InAnImage, testing::Bool());

TEST_P(InAnImage, ABackupGetsTheNewRecords) {
    Backup follower = must(Backup::open(read_path_, folder_));
    must(follower.update());
    append(5);
    const BackupReport report = add_point(&follower);
    EXPECT_TRUE(report.is_new && !report.is_base);
    expect_all_points_restore();
}

TEST_P(InAnImage, AReaderGetsTheNewRecordsOrAnError) {
    OpenOptions options;
    options.read_only = true;
    Log early = must(Log::open(read_path_, options));
    Reader reader = must(must(early.stream("s")).read());
    EXPECT_TRUE(must(reader.next()) && must(reader.next()) && !must(reader.next()));
    append(1);
    if (GetParam())
        EXPECT_TRUE(must(reader.next()));
    else
        EXPECT_EQ(code_of(reader.next()), Errc::replaced);
}

}  // namespace
}  // namespace cinnabar::backup_test
