// The participants' files on a disk whose writes fail. The pool is on another, healthy one.
#include "failing_disk.hpp"

#include <sys/mman.h>
#include <sys/personality.h>

#include "files_fixture.hpp"
#include "memory_fixture.hpp"
#include "os/durable_file.hpp"
#include "os/extents.hpp"

namespace {
std::function<void()> after_failed_msync;
}  // namespace

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_msync(void* address, size_t bytes, int flags);

int __wrap_msync(void* address, size_t bytes, int flags) {
    const int result = __real_msync(address, bytes, flags), number = errno;
    if (result != 0 && after_failed_msync) after_failed_msync();
    errno = number;
    return result;
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

class NodeBesideFailingDisk : public FailingDiskTest {
  public:
    ~NodeBesideFailingDisk() override { fs::remove_all(healthy_); }

  protected:
    NodeBesideFailingDisk() {
        EXPECT_NE(::mkdtemp(healthy_.data()), nullptr);
        must(Log::create(pool(), {.pool_bytes = 8 << 20, .segment_bytes = 256 << 10}));
    }

    fs::path pool() const { return healthy_ + "/pool"; }
    Result<void> open_node(Service& service) {
        return Node::open(pool(), {.services = {&service}, .on_alarm = [](const std::string&) {}})
            .map([this](std::unique_ptr<Node> node) { node_ = std::move(node); });
    }

    std::unique_ptr<Node> node_;

  private:
    std::string healthy_ = "/dev/shm/cinnabar-test.XXXXXX";
};

// --- Regions ------------------------------------------------------------------------------------

class RegionOnFailingDisk : public NodeBesideFailingDisk {
  public:
    ~RegionOnFailingDisk() override { close(); }

  protected:
    static constexpr size_t kBytes = 16 << 20, kFar = 8 << 20;

    fs::path file() const { return path() / "region"; }
    void close() {
        node_.reset();
        memory_.reset();
    }
    Result<void> open(bool in_place = false) {
        close();
        memory_.emplace("memory",
                        MemoryOptions{.regions = {{file(), kBytes}}, .in_place = in_place});
        return open_node(*memory_);
    }
    Result<void> commit(size_t offset, std::string_view text) {
        return memory_->commit_alone(
            *node_, [&](MemoryEdit& edit) { return store(edit, memory_->region(), offset, text); });
    }
    std::string text_at(size_t offset) const {
        return {reinterpret_cast<const char*>(&memory_->region()[offset]), 3};
    }
    void evict() const {
        const int descriptor = ::open(file().c_str(), O_RDONLY | O_CLOEXEC);
        ::posix_fadvise(descriptor, 0, 0, POSIX_FADV_DONTNEED);
        ::close(descriptor);
    }
    bool is_cached(size_t offset) const {
        unsigned char state = 0;
        EXPECT_EQ(::mincore(&memory_->region()[offset], 1, &state), 0);
        return (state & 1U) != 0;
    }
    bool has_unwritten_blocks() const {
        const os::File opened = must(os::File::open(file()));
        return std::ranges::any_of(os::extents_of(opened, {0, opened.size()}).value(),
                                   &os::Extent::is_unwritten);
    }
    // The log has "one" at kFar, and the disk has healed.
    void fail_a_truncation() {
        must(open());
        must(commit(kFar, "one"));
        if (has_unwritten_blocks())
            fail_unwritten_blocks(file());
        else
            fail_blocks(file(), kFar);
        EXPECT_FALSE(memory_->truncate());
        EXPECT_EQ(code_of(commit(0, "bad")), Errc::failed);
        close();
        heal();
    }
    void expect_later_commits_to_last() {
        must(open());
        must(commit(kFar + 3, "two"));
        must(memory_->truncate());
        close();
        remount();
        must(open());
        EXPECT_EQ(text_at(kFar) + text_at(kFar + 3), "onetwo");
    }

    std::optional<RecoverableMemory> memory_;
};
INSTANTIATE_TEST_SUITE_P(On, RegionOnFailingDisk, kExt4AndXfs, name_of_file_system);

TEST_P(RegionOnFailingDisk, ReopensWithTheFailedPagesInTheCache) {
    fail_a_truncation();
    expect_later_commits_to_last();
}

TEST_P(RegionOnFailingDisk, ReopensAfterTheFailedPagesHaveLeftTheCache) {
    fail_a_truncation();
    evict();
    expect_later_commits_to_last();
}

TEST_P(RegionOnFailingDisk, ACloseNoticesAFailedWriteBackOfRecoveredPages) {
    must(open());
    must(commit(kFar, "one"));
    fail_unwritten_blocks(file());
    must(open());
    write_back(file());
    heal();
    close();
    evict();
    expect_later_commits_to_last();
}

TEST_P(RegionOnFailingDisk, AnOpenAfterACleanCloseKeepsTheCache) {
    must(open());
    must(commit(kFar, "one"));
    must(memory_->truncate());
    must(open());
    EXPECT_TRUE(is_cached(kFar));
}

TEST_P(RegionOnFailingDisk, OnExt4OfAnOldKernelEveryBlockIsWrittenFirst) {
    const int before = ::personality(UNAME26);  // The kernel then calls itself 2.6.
    if (before < 0) GTEST_SKIP() << "the system refuses personality()";
    const Result<void> opened = open();
    ::personality(static_cast<unsigned>(before));
    must(opened);
    EXPECT_EQ(has_unwritten_blocks(), GetParam() != "ext4");
}

TEST_P(RegionOnFailingDisk, OnOverlayfsOfAnOldKernelEveryBlockIsWrittenFirst) {
    std::string layers;
    for (const std::string layer : {"lower", "upper", "work"}) {
        fs::create_directory(path() / layer);
        layers += (layers.empty() ? "" : ",") + layer + "dir=" + (path() / layer).string();
    }
    if (::mount("overlay", path().c_str(), "overlay", 0, layers.c_str()) != 0)
        GTEST_SKIP() << "the system refuses overlayfs";
    const int before = ::personality(UNAME26);
    if (before < 0) GTEST_SKIP() << "the system refuses personality()";
    const Result<void> opened = open();
    ::personality(static_cast<unsigned>(before));
    must(opened);
    EXPECT_FALSE(has_unwritten_blocks());
}

// Release 0.3.0 writes to a region and leaves its clean mark.
TEST_P(RegionOnFailingDisk, AWriteAfterTheCloseCancelsTheCleanMark) {
    must(open());
    must(commit(kFar, "one"));
    must(memory_->truncate());
    close();
    fs::last_write_time(file(), fs::last_write_time(file()) + std::chrono::seconds(1));
    must(open());
    EXPECT_FALSE(is_cached(kFar));
}

TEST_P(RegionOnFailingDisk, AnEditFailsIfAnotherThreadHasConsumedItsError) {
    must(open(true));
    must(commit(0, "old"));
    fail_blocks(file(), kFar / 2);
    Transaction transaction = node_->begin();
    MemoryEdit edit = must(memory_->edit(transaction.tid()));
    must(store(edit, memory_->region(), kFar, "new"));
    write_back(file());
    heal();

    std::promise<void> has_consumed;
    after_failed_msync = [&] {
        has_consumed.set_value();
        std::this_thread::sleep_for(milliseconds(100));
    };
    auto other = std::async(std::launch::async, [&] { return commit(0, "any"); });
    has_consumed.get_future().wait_for(std::chrono::seconds(10));
    EXPECT_FALSE(edit.finish().and_then([&] { return transaction.commit(); }));
    EXPECT_FALSE(other.get());
    after_failed_msync = {};
}

TEST_P(RegionOnFailingDisk, RecoveryGivesAnErrorForAPageThatCannotBeRead) {
    must(open());
    must(commit(kFar, "old"));
    must(memory_->truncate());
    must(commit(kFar, "one"));
    close();
    evict();
    std::ifstream cached(file());  // The header and the trailer stay readable.
    cached.get();
    cached.seekg(-1, std::ios::end).get();
    cached.close();
    reject_writes();
    const Result<void> opened = open();
    ASSERT_FALSE(opened);
    EXPECT_TRUE(contains(opened.error().message, "repair the device")) << opened.error().message;
    close();
    remount();
    expect_later_commits_to_last();
}

TEST_P(RegionOnFailingDisk, TruncationGivesAnErrorForAPageThatCannotBeRead) {
    must(open());
    must(commit(kFar, "old"));
    must(memory_->truncate());
    must(open());
    must(commit(kFar, "one"));
    evict();
    reject_writes();
    EXPECT_EQ(code_of(memory_->truncate()), Errc::io);
    close();
    remount();
    expect_later_commits_to_last();
}

TEST_P(RegionOnFailingDisk, AnAbortInPlaceSurvivesAFileSystemThatHasStopped) {
    must(open(true));
    must(commit(kFar, "one"));
    {
        Transaction transaction = node_->begin();
        MemoryEdit edit = must(memory_->edit(transaction.tid()));
        must(store(edit, memory_->region(), kFar, "bad"));
        must(edit.finish());
        put_file(path() / "other", "Its creation needs the journal.");
        reject_writes();
        EXPECT_FALSE(os::sync_directory(path()));
        transaction.abort();
    }
    EXPECT_FALSE(open(true));
    close();
    remount();
    expect_later_commits_to_last();
}

// --- Transactional files ------------------------------------------------------------------------

class FilesOnFailingDisk : public NodeBesideFailingDisk {
  public:
    ~FilesOnFailingDisk() override { close(); }

  protected:
    fs::path root() const { return path() / "files"; }
    void close() {
        node_.reset();
        files_.reset();
    }
    Result<void> open() {
        close();
        files_.emplace("files", root());
        return open_node(*files_);
    }
    void begin_with_old_file() {
        put_file(root() / "a", "old");
        ::syncfs(os::File::open_quietly(root()).descriptor());
        must(open());
    }
    fs::path first_staged_file() const {
        return fs::directory_iterator(root() / TransactionalFiles::kStagingName)->path() / "1";
    }
    // The kernel forgets an error that no descriptor waits for when it evicts the inode. Another
    // descriptor's sync has the same effect, and a test can cause it.
    void fail_write_back_and_forget(const fs::path& file) {
        write_back(file);
        heal();
        EXPECT_FALSE(os::File::open_quietly(file).sync());
    }
    std::string listing_after_remount() {
        close();
        remount();
        must(open());
        return listing_of(root());
    }

    std::optional<TransactionalFiles> files_;
};
INSTANTIATE_TEST_SUITE_P(On, FilesOnFailingDisk, kExt4AndXfs, name_of_file_system);

TEST_P(FilesOnFailingDisk, AFailedWriteBackOfAStagedFileAborts) {
    begin_with_old_file();
    put_file(pool().parent_path() / "source", "new");
    const std::function<Result<void>(const Tid&)> ways[] = {
        [&](const Tid& tid) { return files_->write(tid, "a", "new"); },
        [&](const Tid& tid) { return files_->write_at(tid, "a", 0, "new"); },
        [&](const Tid& tid) { return files_->create(tid, "b", "new"); },
        [&](const Tid& tid) { return files_->copy_in(tid, pool().parent_path() / "source", "c"); }};
    for (const auto& change : ways) {
        fail_free_blocks();
        Transaction transaction = node_->begin();
        must(change(transaction.tid()));
        fail_write_back_and_forget(first_staged_file());
        EXPECT_FALSE(transaction.commit());
    }
    EXPECT_EQ(listing_after_remount(), "a=old");
}

TEST_P(FilesOnFailingDisk, ALargeTransactionNoticesTheFailureOfItsFirstFile) {
    begin_with_old_file();
    fail_free_blocks();
    {
        Transaction transaction = node_->begin();
        Result<void> done = files_->write(transaction.tid(), "a", "new");
        fail_write_back_and_forget(first_staged_file());
        for (int number = 0; done && number < 200; ++number)
            done = files_->create(transaction.tid(), std::to_string(number), "");
        EXPECT_FALSE(transaction.commit());
    }
    EXPECT_EQ(listing_after_remount(), "a=old");
}

TEST_P(FilesOnFailingDisk, ACommitWhoseDirectorySyncFailedIsNotFinishedByARetry) {
    struct RejectsAfterTheVotes final : Service {
        RejectsAfterTheVotes() : Service("last", ServiceClass::two_phase) {}
        using Service::enter;
        void end(const Tid&, Ending) override { reject(); }
        std::function<void()> reject;
    } other;
    other.reject = [this] { reject_writes(); };
    begin_with_old_file();
    close();
    files_.emplace("files", root());
    node_ = must(Node::open(
        pool(), {.services = {&other, &*files_}, .on_alarm = [](const std::string&) {}}));
    {
        Transaction transaction = node_->begin();
        (void)must(other.enter(transaction.tid()));
        must(files_->write(transaction.tid(), "a", "new"));
        must(transaction.commit());
    }
    EXPECT_FALSE(files_->finish_commits());
    heal();
    EXPECT_FALSE(files_->finish_commits());
    EXPECT_FALSE(open());
    EXPECT_EQ(listing_after_remount(), "a=new");
}

}  // namespace
}  // namespace cinnabar::services_test
