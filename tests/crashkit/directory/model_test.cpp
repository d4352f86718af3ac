// Each rule of the fault models, and each traced call, with the exact states that it allows.
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>

#include <array>
#include <cstdio>
#include <cstring>

#include "crashkit/directory/fixture.hpp"

namespace cinnabar::crash::test {
namespace {

using Posix = DirectoryTest;

class Ext4 : public DirectoryTest {
    void SetUp() override {
        DirectoryTest::SetUp();
        options.model = FileModel::ext4;
    }
};

TEST_F(Posix, AWriteTearsAtSectors) {
    given("f", "aaaaaaaabbbbbbbb");
    EXPECT_EQ(states_of([] { put_at(open_file("f"), 6, "XXXX"); }),
              (States{"f=aaaaaaaabbbbbbbb", "f=aaaaaaXXbbbbbbbb", "f=aaaaaaaaXXbbbbbb",
                      "f=aaaaaaXXXXbbbbbb"}));
}

TEST_F(Posix, ALargerSectorIsAtomic) {
    given("f", "aaaaaaaabbbbbbbb");
    options.sector_bytes = 16;
    EXPECT_EQ(states_of([] { put_at(open_file("f"), 6, "XXXX"); }),
              (States{"f=aaaaaaaabbbbbbbb", "f=aaaaaaXXXXbbbbbb"}));
}

TEST_F(Posix, WritesToOneSectorSurviveInOrder) {
    given("f", "ab");
    EXPECT_EQ(states_of([] {
                  put_at(open_file("f"), 0, "X");
                  put_at(open_file("f"), 1, "Y");
              }),
              (States{"f=ab", "f=Xb", "f=XY"}));
}

TEST_F(Posix, AnAppendMayLeaveZerosOrAPart) {
    given("f", "aaaaaa");
    EXPECT_EQ(states_of([] { put_at(open_file("f", O_APPEND), 0, "XXXX"); }),
              (States{"f=aaaaaa", "f=aaaaaa..", "f=aaaaaaXX", "f=aaaaaa....", "f=aaaaaaXX..",
                      "f=aaaaaa..XX", "f=aaaaaaXXXX"}));
}

TEST_F(Posix, ASyncCoversOneFileButNotItsName) {
    given("other", "a");
    EXPECT_EQ(states_of([] {
                  put(open_file("other"), "b");
                  const int file = open_file("f", O_CREAT);
                  put(file, "X");
                  must(::fdatasync(file));
              }),
              (States{"other=a", "other=b", "f=X other=a", "f=X other=b"}));
}

TEST_F(Posix, ASyncOfADirectoryCoversOnlyItsOwnNames) {
    given("d/old", "");
    EXPECT_EQ(
        states_of([] {
            must(::unlink("d/old"));
            put(open_file("f", O_CREAT), "X");
            sync_path(".");
        }),
        (States{"d/ f=", "d/ f=.", "d/ f=X", "d/ d/old= f=", "d/ d/old= f=.", "d/ d/old= f=X"}));
}

TEST_F(Posix, SyncfsCoversEverything) {
    EXPECT_EQ(states_of([] {
                  const int file = open_file("f", O_CREAT);
                  put(file, "X");
                  must(::syncfs(file));
              }),
              States{"f=X"});
}

TEST_F(Posix, ASynchronousWriteCoversOnlyItsOwnSectors) {
    const std::string before = "aaaaaaaabbbbbbbbccccccccdddddddd";
    given("f", before);
    EXPECT_EQ(states_of([] {
                  put_at(open_file("f"), 0, "W");
                  put_at(open_file("f", O_SYNC), 8, "X");
                  put_at(open_file("f", O_DSYNC), 16, "Y");
                  char letter = 'Z';
                  const iovec part{&letter, 1};
                  must(::pwritev2(open_file("f"), &part, 1, 24, RWF_DSYNC));
              }),
              (States{"f=aaaaaaaaXbbbbbbbYcccccccZddddddd", "f=WaaaaaaaXbbbbbbbYcccccccZddddddd"}));
}

TEST_F(Posix, ASynchronousWriteCanStillBeTorn) {
    given("f", "aaaaaaaab");
    EXPECT_TRUE(
        states_of([] { put_at(open_file("f", O_SYNC), 7, "XX"); }, false).contains("f=aaaaaaaaX"));
}

TEST_F(Posix, SyncFileRangePromisesNothing) {
    given("f", "a");
    EXPECT_EQ(
        states_of([] {
            const int file = open_file("f");
            put(file, "b");
            must(::sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER));
        }),
        (States{"f=a", "f=b"}));
}

void rewrite() {
    put(open_file("f", O_TRUNC), "X");
}

TEST_F(Posix, ATruncationAndAWriteMayBeReordered) {
    given("f", "old");
    EXPECT_EQ(states_of(rewrite), (States{"f=old", "f=", "f=.", "f=X", "f=X.."}));
}

TEST_F(Ext4, NewDataNeedsItsTruncationAndANewSizeNeedsItsData) {
    given("f", "old");
    EXPECT_EQ(states_of(rewrite), (States{"f=old", "f=", "f=X"}));
}

TEST_F(Posix, TruncatedDataDoesNotReturnAfterASync) {
    given("f", "aaaaaaaabbbb");
    EXPECT_EQ(states_of([] {
                  must(::truncate("f", 2));
                  must(::ftruncate(open_file("f"), 10));
                  sync_path("f");
              }),
              States{"f=aa........"});
}

TEST_F(Posix, TruncatedDataDoesNotReturnInALaterAppend) {
    given("f", "goodOLD");
    EXPECT_EQ(states_of([] {
                  must(::truncate("f", 4));
                  sync_path("f");
                  put(open_file("f", O_APPEND), "new");
              }),
              (States{"f=good", "f=good...", "f=goodnew"}));
}

TEST_F(Posix, ATruncationMayOvertakeAnOverwrite) {
    given("f", "older");
    EXPECT_EQ(states_of([] {
                  put(open_file("f"), "new");
                  must(::truncate("f", 3));
              }),
              (States{"f=older", "f=newer", "f=old", "f=new"}));
}

TEST_F(Posix, FallocateExtendsAndPunches) {
    given("f", "aaaaaaaa");
    EXPECT_EQ(
        states_of([] {
            must(::fallocate(open_file("f"), FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, 4));
            must(::fallocate(open_file("f"), 0, 0, 10));
        }),
        (States{"f=aaaaaaaa", "f=....aaaa", "f=aaaaaaaa..", "f=....aaaa.."}));
}

TEST_F(Posix, CopiesInTheKernelAreWrites) {
    given("f", "....");
    std::ofstream(top / "source") << "WXYZ";
    EXPECT_EQ(states_of([] {
                  const int from = open_file("../source"), to = open_file("f");
                  off_t at = 3;
                  must(::copy_file_range(from, nullptr, to, &at, 1, 0));
                  must(::sendfile(to, from, nullptr, 1));
                  std::array<int, 2> ends = {};
                  must(::pipe(ends.data()));
                  put(ends[1], "S");
                  must(::splice(ends[0], nullptr, to, nullptr, 1, 0));
                  char letter = 'V';
                  const iovec part{&letter, 1};
                  must(::writev(to, &part, 1));
              }),
              (States{"f=....", "f=...W", "f=X..W", "f=XS.W", "f=XSVW"}));
}

void replace() {
    put(open_file("t", O_CREAT), "X");
    must(std::rename("t", "f"));
}

TEST_F(Posix, ARenameIsAtomicButMayOvertakeItsData) {
    given("f", "a");
    EXPECT_EQ(states_of(replace),
              (States{"f=a", "f=a t=", "f=a t=.", "f=a t=X", "f=", "f=.", "f=X"}));
}

TEST_F(Ext4, ARenameOverAFileWaitsForTheData) {
    given("f", "a");
    EXPECT_EQ(states_of(replace), (States{"f=a", "f=a t=", "f=a t=X", "f=X"}));
}

TEST_F(Ext4, ARenameToANewNameDoesNot) {
    EXPECT_EQ(states_of(replace), (States{"", "t=", "t=X", "f=", "f=X"}));
}

void make_two_names() {
    must(::mkdir("d", 0755));
    must(::symlink("d", "l"));
}

TEST_F(Posix, OperationsOnDifferentNamesMayBeReordered) {
    EXPECT_EQ(states_of(make_two_names), (States{"", "d/", "l>d", "d/ l>d"}));
}

TEST_F(Ext4, DirectoryOperationsSurviveInOrder) {
    EXPECT_EQ(states_of(make_two_names), (States{"", "d/", "d/ l>d"}));
}

TEST_F(Ext4, ASyncOfANewFileCommitsItsNameAndEarlierOnes) {
    EXPECT_EQ(states_of([] {
                  make_two_names();
                  must(::fdatasync(open_file("f", O_CREAT)));
              }),
              States{"d/ f= l>d"});
}

TEST_F(Ext4, FdatasyncOfAnOverwriteCommitsNoName) {
    given("f", "a");
    EXPECT_EQ(states_of([] {
                  must(::mkdir("d", 0755));
                  put(open_file("f", O_DSYNC), "X");
              }),
              (States{"f=X", "d/ f=X"}));
}

TEST_F(Posix, OperationsOnOneNameSurviveInOrder) {
    given("log", "a");
    EXPECT_EQ(states_of([] {
                  must(std::rename("log", "old"));
                  open_file("log", O_CREAT);
              }),
              (States{"log=a", "old=a", "log= old=a"}));
}

TEST_F(Posix, DirectoriesMoveWithTheirContent) {
    given("a/b/f", "x");
    EXPECT_EQ(states_of([] {
                  must(std::rename("a/b", "b"));
                  must(std::rename("a", "b/a"));
                  must(::rmdir("b/a"));
              }),
              (States{"a/ a/b/ a/b/f=x", "a/ b/ b/f=x", "b/ b/a/ b/f=x", "b/ b/f=x"}));
}

TEST_F(Posix, AnExchangeIsAtomic) {
    given("a", "1");
    given("b", "2");
    EXPECT_EQ(states_of([] { must(::renameat2(AT_FDCWD, "a", AT_FDCWD, "b", RENAME_EXCHANGE)); }),
              (States{"a=1 b=2", "a=2 b=1"}));
}

TEST_F(Posix, HardLinksShareTheirData) {
    given("a", "1");
    EXPECT_EQ(states_of([] {
                  must(::link("a", "b"));
                  put(open_file("b"), "2");
              }),
              (States{"a=1", "a=2", "a=1 b=1", "a=2 b=2"}));
}

TEST_F(Posix, AnUnlinkedFileCanReturnWithLaterWrites) {
    given("f", "a");
    EXPECT_EQ(states_of([] {
                  const int file = open_file("f");
                  must(::unlink("f"));
                  put(file, "b");
              }),
              (States{"", "f=a", "f=b"}));
}

TEST_F(Posix, AnUnnamedFileCanBeLinked) {
    EXPECT_EQ(states_of([] {
                  const int file = open_file(".", O_TMPFILE);
                  put(file, "X");
                  must(::fsync(file));
                  const std::string path = "/proc/self/fd/" + std::to_string(file);
                  must(::linkat(AT_FDCWD, path.c_str(), AT_FDCWD, "f", AT_SYMLINK_FOLLOW));
              }),
              (States{"", "f=X"}));
}

TEST_F(Posix, MsyncCoversThePagesOfItsRange) {
    const auto page = static_cast<size_t>(::getpagesize());
    given("f", std::string(3 * page, 'a'));
    recover = [page](const std::string& image) {
        const std::string bytes = content_of(image + "/f");
        return std::string{bytes[0], bytes[page], bytes[page + 100], bytes[2 * page]};
    };
    EXPECT_EQ(states_of([page] {
                  const int file = open_file("f");
                  auto* view =
                      static_cast<char*>(::mmap(nullptr, 2 * page, PROT_READ | PROT_WRITE,
                                                MAP_SHARED, file, static_cast<off_t>(page)));
                  put_at(file, 0, "W");
                  view[0] = 'X';
                  view[100] = 'Y';
                  view[page] = 'Z';
                  must(::msync(view + page, 1, MS_ASYNC));
                  must(::msync(view, 1, MS_SYNC));
              }),
              (States{"aXYa", "WXYa", "aXYZ", "WXYZ"}));
}

TEST_F(Posix, FilesOutsideTheDirectoryAreIgnored) {
    given("f", "a");
    EXPECT_EQ(states_of([] {
                  must(::unlink("f"));
                  sync_path(".");
                  // It may get the inode number of the file that was removed.
                  put(open_file("../db2", O_CREAT), "X");
              }),
              States{""});
}

}  // namespace
}  // namespace cinnabar::crash::test
