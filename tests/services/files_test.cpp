// TransactionalFiles, without power failures.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <csignal>
#include <mutex>
#include <random>
#include <set>

#include "files_fixture.hpp"

// NOLINTBEGIN(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" {
int __real_fsync(int descriptor);
int __real_fdatasync(int descriptor);
int __real_renameat(int from_directory, const char* from, int to_directory, const char* to);

int __wrap_fsync(int descriptor) {
    const auto& skips = cinnabar::services_test::skips_fsync;
    if (skips &&
        skips(std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor))))
        return 0;
    return __real_fsync(descriptor);
}
int __wrap_fdatasync(int descriptor) {
    const auto& skips = cinnabar::services_test::skips_fdatasync;
    if (skips &&
        skips(std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor))))
        return 0;
    return __real_fdatasync(descriptor);
}
int __wrap_renameat(int from_directory, const char* from, int to_directory, const char* to) {
    errno = cinnabar::services_test::renameat_errno;
    return errno != 0 ? -1 : __real_renameat(from_directory, from, to_directory, to);
}
}
// NOLINTEND(bugprone-reserved-identifier,readability-identifier-naming)

namespace cinnabar::services_test {
namespace {

using Names = std::vector<std::string>;

class Files : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        root_ = folder_ / "files";
        fs::create_directory(root_);
        reopen();
    }
    void TearDown() override {
        callee_.reset();
        NodeTest::TearDown();
    }
    void reopen() {
        callee_.reset();
        files_.emplace("files", root_);
        callee_.emplace(path_, node_options({&*files_}));
    }
    Node& node() { return *callee_->node; }
    bool is_staging_empty() const { return fs::is_empty(root_ / TransactionalFiles::kStagingName); }

    fs::path root_;
    std::optional<TransactionalFiles> files_;
    std::optional<Callee> callee_;
};
INSTANTIATE_TEST_SUITE_P(Services, Files, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Files, ChangesAreVisibleOnlyToTheirTransactionUntilItCommits) {
    put_file(root_ / "old", "1");
    for (const bool commits : {false, true}) {
        Transaction transaction = node().begin();
        const Tid tid = transaction.tid();
        std::string seen_by_action;
        must(files_->defer(tid, [&] { seen_by_action = listing_of(root_); }));
        must(files_->make_directory(tid, "./d/"));
        must(files_->rename(tid, "old", "d//new"));
        must(files_->write_at(tid, "d/new", 1, "23"));
        must(files_->make_symlink(tid, "d", "link"));
        EXPECT_EQ(must(files_->read(tid, "link/new", 1, 1)), "2");
        EXPECT_EQ(must(files_->status(tid, "d/new")).bytes, 3U);
        EXPECT_EQ(must(files_->link_status(tid, "link")).target, "d");
        EXPECT_EQ(must(files_->list(tid, "")), (Names{"d", "link"}));
        EXPECT_EQ(listing_of(root_), "old=1");
        EXPECT_FALSE(files_->read(node().begin(milliseconds(20)).tid(), "old"));
        commits ? must(transaction.commit()) : transaction.abort();
        EXPECT_EQ(listing_of(root_), commits ? "d/ d/new=123 link>d" : "old=1");
        EXPECT_EQ(seen_by_action, commits ? listing_of(root_) : "");
        EXPECT_TRUE(is_staging_empty());
    }
    // Recovery must not apply a finished commit again.
    put_file(root_ / "old", "from outside");
    reopen();
    EXPECT_EQ(listing_of(root_), "d/ d/new=123 link>d old=from outside");
    EXPECT_EQ(alarms_, "");
}

// Makes one random call in the transaction and in `model`, and returns whether each succeeded.
std::pair<bool, bool> random_call(TransactionalFiles& files, const Tid& tid, const fs::path& model,
                                  std::mt19937_64& random) {
    const auto any_path = [&] {
        std::string path(1, static_cast<char>('a' + random() % 3));
        while (random() % 5 < 2) path += {'/', static_cast<char>('a' + random() % 3)};
        return path;
    };
    const std::string path = any_path(), other = any_path(),
                      content = std::to_string(random() % 99);
    const fs::path twin = model / path;
    const auto write_twin = [&](int flags, off_t offset) {
        const int file = ::open(twin.c_str(), O_WRONLY | flags, 0666);
        return file >= 0 && ::pwrite(file, content.data(), content.size(), offset) > 0 &&
               ::close(file) == 0;
    };
    const auto both = [](const auto& result, bool in_model) {
        return std::pair(result.has_value(), in_model);
    };
    const auto mode = static_cast<mode_t>(0700 | random() % 64);
    switch (random() % 11) {
        case 0: return both(files.write(tid, path, content), write_twin(O_CREAT | O_TRUNC, 0));
        case 1: return both(files.create(tid, path, content), write_twin(O_CREAT | O_EXCL, 0));
        case 2: return both(files.write_at(tid, path, 1, content), write_twin(0, 1));
        case 3:
        case 4: return both(files.make_directory(tid, path), ::mkdir(twin.c_str(), 0777) == 0);
        case 5:
            return both(files.make_symlink(tid, other, path),
                        ::symlink(other.c_str(), twin.c_str()) == 0);
        case 6: return both(files.chmod(tid, path, mode), ::chmod(twin.c_str(), mode) == 0);
        case 7:
        case 8: return both(files.remove(tid, path), std::remove(twin.c_str()) == 0);
        default:
            return both(files.rename(tid, path, other),
                        std::rename(twin.c_str(), (model / other).c_str()) == 0);
    }
}

TEST_P(Files, RandomTransactionsDoWhatTheKernelDoes) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    const fs::path model = folder_ / "model";
    for (int round = 0; round < 150; ++round) {
        if (round % 10 == 0)
            for (const fs::path& top : {root_, model}) {
                for (const char* name : {"a", "b", "c"}) fs::remove_all(top / name);
                put_file(top / "a/b/c", "first");
            }
        Transaction transaction = node().begin();
        for (int call = 0; call < 40; ++call) {
            const auto [ours, kernels] = random_call(*files_, transaction.tid(), model, random);
            ASSERT_EQ(ours, kernels) << "round " << round << ", call " << call;
        }
        must(transaction.commit());
        ASSERT_EQ(listing_of(root_, true), listing_of(model, true)) << "round " << round;
    }
    EXPECT_TRUE(is_staging_empty());
    EXPECT_EQ(alarms_, "");
}

TEST_P(Files, EachOfManyFilesIsSynced) {
    Transaction transaction = node().begin();
    std::mutex mutex;
    std::set<fs::path> synced;
    skips_fsync = [&](const fs::path& path) {
        const std::lock_guard guard(mutex);
        if (fs::is_regular_file(path) && path.filename() != "plan") synced.insert(path);
        return true;
    };
    for (int i = 0; i < 200; ++i) must(files_->write(transaction.tid(), std::to_string(i), "x"));
    const Result<void> done = transaction.commit();
    skips_fsync = nullptr;
    must(done);
    EXPECT_EQ(synced.size(), 200U);
}

TEST_P(Files, AChangeFromOutsideToWhatWasReadAborts) {
    const std::map<std::string, std::function<void()>> changes{
        {"content", [&] { put_file(root_ / "d/read", "2"); }},
        {"mode", [&] { fs::permissions(root_ / "d", fs::perms::owner_all); }},
        {"removal", [&] { fs::remove(root_ / "d/read"); }},
        {"absence", [&] { put_file(root_ / "d/absent", ""); }},
        {"listing", [&] { put_file(root_ / "listed/more", ""); }},
        {"unrelated", [&] { put_file(root_ / "d/unrelated", ""); }}};
    for (const auto& [name, change] : changes) {
        for (const char* directory : {"d", "listed"}) fs::remove_all(root_ / directory);
        put_file(root_ / "d/read", "1");
        put_file(root_ / "listed/one", "");
        Transaction transaction = node().begin();
        EXPECT_EQ(must(files_->read(transaction.tid(), "d/read")), "1");
        EXPECT_EQ(code_of(files_->status(transaction.tid(), "d/absent")), Errc::not_found);
        must(files_->list(transaction.tid(), "listed"));
        must(files_->write(transaction.tid(), name, ""));
        change();
        EXPECT_EQ(code_of(transaction.commit()), name == "unrelated" ? Errc{} : Errc::aborted)
            << name;
        EXPECT_EQ(fs::exists(root_ / name), name == "unrelated") << name;
    }
    EXPECT_EQ(alarms_, "");
}

TEST_P(Files, ASwappedLinkNeverRedirectsAUseAfterItsCheck) {
    put_file(root_ / "d/file", "public");
    put_file(folder_ / "outside/file", "secret");
    fs::create_directory_symlink("../outside", root_ / "swap");
    std::jthread swapper([&](const std::stop_token& stop) {
        while (!stop.stop_requested())
            ::renameat2(AT_FDCWD, (root_ / "d").c_str(), AT_FDCWD, (root_ / "swap").c_str(),
                        RENAME_EXCHANGE);
    });
    const uint64_t tries = number_from("CINNABAR_RUNS", 10'000);
    uint64_t reads = 0;
    for (uint64_t i = 0; i < tries || reads == 0; ++i) {
        const Transaction transaction = node().begin();
        if (!files_->status(transaction.tid(), "d/file")) continue;
        const auto content = files_->read(transaction.tid(), "d/file");
        ASSERT_EQ(content ? *content : name_of(content.error().code),
                  content ? "public" : "aborted");
        reads += content ? 1 : 0;
    }
}

TEST_P(Files, BadPathsAreRefusedAndTheTransactionGoesOn) {
    put_file(folder_ / "outside", "safe");
    fs::create_symlink("../outside", root_ / "up");
    fs::create_symlink(folder_ / "outside", root_ / "absolute");
    fs::create_symlink("loop", root_ / "loop");
    fs::create_symlink(".cinnabar-files", root_ / "staging");
    ASSERT_EQ(::mkfifo((root_ / "fifo").c_str(), 0600), 0);
    Transaction transaction = node().begin();
    for (const std::string& path :
         Names{"", "..", "a/../b", "/etc/passwd", "up", "absolute", "loop", "fifo", "staging/x",
               ".cinnabar-files", std::string("a\0b", 3), std::string(256, 'n'),
               std::string(5000, '/')}) {
        EXPECT_EQ(code_of(files_->write(transaction.tid(), path, "")), Errc::invalid_argument)
            << path;
        EXPECT_EQ(code_of(files_->read(transaction.tid(), path)), Errc::invalid_argument) << path;
    }
    EXPECT_EQ(code_of(files_->remove(transaction.tid(), "fifo")), Errc::invalid_argument);
    EXPECT_EQ(files_->read(transaction.tid(), "\33[2J").error().message,
              "'\\x1b[2J' does not exist");
    must(files_->remove(transaction.tid(), "up"));
    must(transaction.commit());
    EXPECT_TRUE(fs::exists(folder_ / "outside") && !fs::is_symlink(root_ / "up"));

    TransactionalFiles twice("twice", root_), missing("missing", root_ / "missing");
    const fs::path pool = make_pool(2);
    EXPECT_EQ(code_of(Node::open(pool, node_options({&twice}))), Errc::locked);
    EXPECT_EQ(code_of(Node::open(pool, node_options({&missing}))), Errc::not_found);
}

TEST_P(Files, AWriteThatFailsHalfWayDoomsTheTransaction) {
    put_file(root_ / "file", "old");
    Transaction transaction = node().begin();
    must(files_->write(transaction.tid(), "file", "new"));
    rlimit before = {};
    ::getrlimit(RLIMIT_FSIZE, &before);
    const rlimit small{4096, before.rlim_max};
    std::signal(SIGXFSZ, SIG_IGN);
    ::setrlimit(RLIMIT_FSIZE, &small);
    const Result<void> written = files_->write(transaction.tid(), "file", std::string(9000, 'x'));
    ::setrlimit(RLIMIT_FSIZE, &before);
    EXPECT_EQ(code_of(written), Errc::io);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
    EXPECT_EQ(listing_of(root_), "file=old");
    EXPECT_TRUE(soon([&] { return is_staging_empty(); }));
}

TEST_P(Files, ACommitThatAFullDiskInterruptsIsFinishedLater) {
    for (const std::string by : {"call", "restart", "new pool"}) {
        renameat_errno = ENOSPC;
        must(run_transaction(node(), [&](const Tid& tid) { return files_->write(tid, "a", by); }));
        EXPECT_TRUE(contains(std::exchange(alarms_, ""), "No space left"));
        EXPECT_EQ(code_of(files_->finish_commits()), Errc::disk_full);
        EXPECT_EQ(code_of(files_->read(node().begin().tid(), "a")), Errc::disk_full);
        renameat_errno = 0;
        if (by == "new pool") path_ = make_pool(2);
        if (by != "call") reopen();
        EXPECT_EQ(must(files_->read(node().begin().tid(), "a")), by);
        EXPECT_TRUE(is_staging_empty());
    }
}

// The tmpfs has room for ever more pages or inodes, so each step in turn is the first to fail.
TEST_P(Files, ADiskThatReallyFillsGivesDiskFullAndLeavesAllOrNothing) {
    if (::unshare(CLONE_NEWNS) != 0 || ::mount("", "/", "", MS_REC | MS_PRIVATE, nullptr) != 0)
        GTEST_SKIP() << "this process may not mount a file system";
    ASSERT_EQ(::mount("", root_.c_str(), "tmpfs", 0, "size=1m,nr_inodes=100"), 0);
    reopen();
    const auto limit = [&](const std::string& option) {
        return ::mount("", root_.c_str(), "", MS_REMOUNT, option.c_str()) == 0;
    };
    std::set<std::string> failed_steps;
    for (int room = 0; room < 24; ++room) {
        for (const char* name : {"a", "b"}) put_file(root_ / name, "old");
        if (!limit((room % 2 ? "nr_blocks=" : "nr_inodes=") + std::to_string(1 + room / 2)))
            continue;
        Transaction transaction = node().begin();
        std::string step = "write";
        const Result<void> done =
            files_->write(transaction.tid(), "a", "new")
                .and_then([&] { return files_->write(transaction.tid(), "b", "new"); })
                .and_then([&] { return step = "vote", transaction.commit(); })
                .and_then([&] { return step = "apply", files_->finish_commits(); });
        EXPECT_TRUE(done || done.error().code == Errc::disk_full) << done.error().message;
        failed_steps.insert(done ? "none" : step);
        EXPECT_EQ(transaction.commit().has_value(), step == "apply");
        ASSERT_TRUE(limit("size=1m,nr_inodes=100"));
        must(files_->finish_commits());
        EXPECT_EQ(listing_of(root_), step == "apply" ? "a=new b=new" : "a=old b=old");
        EXPECT_TRUE(soon([&] { return is_staging_empty(); }));
    }
    EXPECT_EQ(failed_steps, (std::set<std::string>{"write", "vote", "apply", "none"}));
    EXPECT_PRED2(contains, std::exchange(alarms_, ""), "No space left");
    ::umount2(root_.c_str(), MNT_DETACH);
}

TEST_P(Files, ATransactionInDoubtKeepsItsLocksAndItsDataOverARestart) {
    for (const Outcome outcome : {Outcome::aborted, Outcome::committed}) {
        const node::Call call = callee_->admit(static_cast<uint64_t>(outcome));
        must(files_->write(call.tag.tid, "a", "new"));
        ASSERT_FALSE(callee_->reply_with_early_vote(call));
        ASSERT_TRUE(callee_->prepare(call.tag.tid));
        const fs::path own_pool = std::exchange(path_, make_pool(static_cast<int>(outcome)));
        EXPECT_THROW(reopen(), std::runtime_error);  // Another pool cannot know the outcome.
        path_ = own_pool;
        reopen();
        EXPECT_FALSE(files_->write(node().begin(milliseconds(20)).tid(), "a", "other"));
        callee_->decide(call.tag.tid, outcome);
        EXPECT_EQ(listing_of(root_), outcome == Outcome::committed ? "a=new" : "");
        EXPECT_TRUE(is_staging_empty());
    }
}

TEST_P(Files, ALateCommitDestroysNoChangeSinceTheVote) {
    uint64_t number = 0;
    for (const char* late : {"replaced", "removed", "new", "from/inner", "from/added"}) {
        for (const char* path : {"replaced", "removed", "from/inner"})
            put_file(root_ / path, "old");
        const node::Call call = callee_->admit(++number);
        const Tid& tid = call.tag.tid;
        must(files_->remove(tid, "removed"));
        must(files_->rename(tid, "from", "to"));
        for (const char* path : {"replaced", "new", "to/inner", "to/added"})
            must(files_->write(tid, path, "1"));
        ASSERT_FALSE(callee_->reply_with_early_vote(call));
        ASSERT_TRUE(callee_->prepare(tid));
        put_file(root_ / late, "own");
        const std::string before = listing_of(root_);
        callee_->decide(tid, Outcome::committed);
        EXPECT_EQ(code_of(files_->finish_commits()), Errc::already_exists);
        EXPECT_PRED2(contains, std::exchange(alarms_, ""), std::string(late) + "' has changed");
        EXPECT_EQ(listing_of(root_), before);
        fs::rename(root_ / late, folder_ / "saved");
        must(files_->finish_commits());
        EXPECT_EQ(listing_of(root_), "new=1 replaced=1 to/ to/added=1 to/inner=1");
        for (const char* path : {"new", "to"}) fs::remove_all(root_ / path);
    }
}

TEST_P(Files, ItRunsForEverInAFixedPoolAndCommitsWithOtherParticipants) {
    callee_.reset();
    files_.reset();
    TransactionalFiles files("files", root_);
    Store store("store");
    const auto both = open_node({&files, &store}, path_);
    for (int i = 0; i < 1000; ++i)
        must(run_transaction(*both, [&](const Tid& tid) {
            return files.write(tid, "count", std::to_string(i)).and_then([&] {
                return store.put(tid, "count", std::string(10'000, 'x'));
            });
        }));
    EXPECT_GE(store.saves, 3);
    EXPECT_EQ(listing_of(root_), "count=999");
    EXPECT_EQ(alarms_, "");
}

TEST_P(Files, ReadsForUpdateQueueInsteadOfDeadlocking) {
    put_file(root_ / "old", "0");
    fs::create_symlink("old", root_ / "link");
    for (const char* path : {"old", "link", "new"}) {
        const auto read = [&](const Transaction& reader) {
            return files_->read_for_update(reader.tid(), path).value_or("");
        };
        Transaction first = node().begin(), second = node().begin();
        const std::string before = read(first);
        auto queued = std::async(std::launch::async, [&] { return read(second); });
        EXPECT_EQ(queued.wait_for(milliseconds(50)), std::future_status::timeout) << path;
        must(files_->write(first.tid(), path, before + "1"));
        must(first.commit());
        must(files_->write(second.tid(), path, queued.get() + "2"));
        must(second.commit());
    }
    EXPECT_EQ(listing_of(root_), "link>old new=12 old=01212");
    const Transaction reader = node().begin();
    EXPECT_EQ(must(files_->read_for_update(reader.tid(), "old", 1, 2)), "12");
    EXPECT_EQ(code_of(files_->read_for_update(reader.tid(), "absent")), Errc::not_found);
    EXPECT_EQ(code_of(files_->read_for_update(reader.tid(), "")), Errc::invalid_argument);
    // Plain reads still share their lock.
    must(files_->read(reader.tid(), "new"));
    must(files_->read(node().begin().tid(), "new"));
}

TEST_P(Files, ConflictingTransactionsAreRetriedAndCanBeOrdered) {
    for (const bool is_ordered : {false, true}) {
        put_file(root_ / "digits", "");
        CommitOrder order;
        std::vector<std::future<Result<void>>> runs;
        for (uint64_t position = 5; position-- > 0;)
            runs.push_back(std::async(std::launch::async, [&, position] {
                const auto append = [&](const Tid& tid) {
                    return files_->read(tid, "digits").and_then([&](const std::string& before) {
                        return files_->write(tid, "digits", before + std::to_string(position));
                    });
                };
                return is_ordered ? order.run(node(), position, append)
                                  : run_transaction(node(), append);
            }));
        for (auto& run : runs) must(run.get());
        std::string digits = listing_of(root_).substr(7);
        if (!is_ordered) std::ranges::sort(digits);
        EXPECT_EQ(digits, "01234");
        if (!is_ordered) continue;
        const auto refuse = [](const Tid&) -> Result<void> { return fail(Errc::io, "no"); };
        EXPECT_EQ(code_of(order.run(node(), 4, refuse)), Errc::invalid_argument);
        EXPECT_EQ(code_of(order.run(node(), 5, refuse)), Errc::io);
        must(order.run(node(), 6, [](const Tid&) { return Result<void>(); }));
    }
}

std::string acl_of(const fs::path& path) {
    char bytes[100];
    const ssize_t size = ::getxattr(path.c_str(), "system.posix_acl_access", bytes, sizeof bytes);
    return {bytes, static_cast<size_t>(std::max<ssize_t>(size, 0))};
}

TEST_P(Files, AChangedFileKeepsItsAclAndANewOneInheritsThatOfItsDirectory) {
    // The owner and user 4005 have all rights, and the group has none.
    const uint32_t acl[] = {2, 0x70001, ~0U, 0x70002, 4005, 4, ~0U, 0x70010, ~0U, 0x20, ~0U};
    put_file(root_ / "d/plain", "");
    if (::setxattr((root_ / "d").c_str(), "system.posix_acl_default", acl, sizeof acl, 0) != 0)
        GTEST_SKIP() << "the file system has no ACLs";
    for (const char* name : {"d/direct", "d/written", "d/patched"}) put_file(root_ / name, "old");
    must(run_transaction(node(), [&](const Tid& tid) {
        must(files_->make_directory(tid, "d/e"));
        for (const char* name : {"d/e/new", "d/plain", "d/written", "outside"})
            must(files_->write(tid, name, "new"));
        must(files_->copy_in(tid, root_ / "d/direct", "copied"));
        return files_->write_at(tid, "d/patched", 1, "x");
    }));
    for (const char* name : {"d/e/new", "d/written", "d/patched", "copied"})
        EXPECT_EQ(acl_of(root_ / name), acl_of(root_ / "d/direct")) << name;
    EXPECT_EQ(acl_of(root_ / "d/plain") + acl_of(root_ / "outside"), "");
}

TEST_P(Files, AFileWithAnotherNameOrAWriterIsNotReplaced) {
    const auto write = [&](const Tid& tid) { return files_->write(tid, "a", "new"); };
    put_file(root_ / "a", "old");
    fs::create_hard_link(root_ / "a", folder_ / "twin");
    EXPECT_EQ(code_of(run_transaction(node(), write)), Errc::invalid_argument);
    fs::remove(folder_ / "twin");
    std::ofstream writer(root_ / "a", std::ios::app);
    EXPECT_EQ(code_of(run_transaction(node(), write)), Errc::locked);
    EXPECT_PRED2(contains, std::exchange(alarms_, ""), "is open for writing");
    EXPECT_EQ(listing_of(root_), "a=old");
    writer.close();
    must(run_transaction(node(), write));
}

}  // namespace
}  // namespace cinnabar::services_test
