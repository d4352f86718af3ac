// Backups of running nodes.
#include <fcntl.h>
#include <sys/wait.h>

#include <atomic>
#include <csignal>
#include <future>
#include <numeric>
#include <thread>

#include "cinnabar/files.hpp"
#include "cinnabar/logged_state.hpp"
#include "cinnabar/memory.hpp"
#include "fixture.hpp"
#include "full_suite.hpp"

namespace cinnabar::backup_test {
namespace {

using std::chrono::milliseconds;

// By default its checkpoint takes several segments, and so a stream of its own.
class Bank final : public LoggedState {
  public:
    static constexpr uint64_t kAccounts = 2000;

    explicit Bank(uint64_t accounts = kAccounts) : LoggedState("bank"), balances_(accounts + 1) {}
    Result<void> transfer(Node& node, uint64_t from, uint64_t to) {
        Transaction transaction = node.begin();
        return add(transaction.tid(), from, -1)
            .and_then([&] { return add(transaction.tid(), to, 1); })
            .and_then([&] { return add(transaction.tid(), balances_.size() - 1, 1); })
            .and_then([&] { return transaction.commit(); });
    }
    int64_t sum() const { return std::reduce(balances_.begin(), balances_.end() - 1); }
    int64_t transfers() const { return balances_.back(); }

  private:
    Result<void> add(const Tid& tid, uint64_t account, int64_t amount) {
        const std::string key = std::to_string(account);
        return write(tid, key, {key, std::to_string(amount)});
    }
    void apply(const Fields& record) override {
        balances_.at(std::stoull(record[0])) += std::stoll(record[1]);
    }
    void save(const Emit& emit) const override {
        for (uint64_t account = 0; account < balances_.size(); ++account)
            emit({std::to_string(account), std::to_string(balances_[account])});
    }

    std::vector<int64_t> balances_;
};

class Nodes : public BackupTest {
  protected:
    // Runs the bank in a child until that is killed. It writes a byte for each commit.
    pid_t start_bank(uint64_t seed, int committed) {
        const pid_t child = ::fork();
        if (child != 0) return child;
        ::alarm(600);
        std::mt19937_64 random(seed);
        Bank bank;
        const auto node = value_or_exit(
            Node::open(pool_, {.services = {&bank}, .on_notice = [](const std::string&) {}}));
        for (uint64_t count = 0;; ++count) {
            value_or_exit(
                bank.transfer(*node, random() % Bank::kAccounts, random() % Bank::kAccounts));
            if (count % 50 == 0) value_or_exit(bank.write_checkpoint());
            if (::write(committed, "+", 1) != 1) std::abort();
        }
    }
};

TEST_F(Nodes, TheBankSurvivesTheLossOfItsPoolUnderLoad) {
    std::mt19937_64 random(printed_seed());
    const fs::path tally = top_ / "committed";
    int64_t transfers = 0;
    for (int loss = 0; loss < (is_full_suite() ? 100 : 5); ++loss) {
        const int committed = ::open(tally.c_str(), O_WRONLY | O_CREAT | O_TRUNC, 0600);
        const pid_t child = start_bank(random(), committed);
        ::close(committed);
        for (int waited = 0; fs::is_empty(tally) && waited < 60'000; ++waited)
            std::this_thread::sleep_for(milliseconds(1));
        int64_t acknowledged = 0;
        Result<Backup> follower = Backup::open(pool_, folder_);
        for (uint64_t points = 1 + random() % 4; follower && points != 0; --points) {
            std::this_thread::sleep_for(milliseconds(random() % 20));
            acknowledged = transfers + static_cast<int64_t>(fs::file_size(tally));
            const auto done = follower->update();
            EXPECT_TRUE(done) << done.error().message;
        }
        fs::remove(pool_);
        ::kill(child, SIGKILL);
        ::waitpid(child, nullptr, 0);
        must(std::move(follower));

        must(restore_point(folder_, pool_));
        overwrite(pool_, top_ / "examined");
        Bank bank;
        std::string notices;
        const auto node = must(Node::open(
            top_ / "examined",
            {.services = {&bank}, .on_notice = [&](const std::string& text) { notices += text; }}));
        EXPECT_TRUE(contains(notices, "restored")) << notices;
        EXPECT_EQ(node->log()->streams().size(), 2U);
        ASSERT_EQ(bank.sum(), 0);
        ASSERT_GE(bank.transfers(), acknowledged);
        ASSERT_GT(bank.transfers(), transfers);
        transfers = bank.transfers();
    }
    EXPECT_TRUE(must(verify_backup(folder_)).faults.empty());
}

class Regions : public BackupTest, public testing::WithParamInterface<bool> {
  protected:
    static constexpr uint64_t kRegionBytes = 3 << 20;

    static MemoryOptions options_in(const fs::path& directory) {
        return {
            .regions = {{directory / "left", kRegionBytes}, {directory / "right", kRegionBytes}},
            .in_place = GetParam()};
    }
    static std::span<int64_t> accounts(const RecoverableMemory& memory, size_t region) {
        return {reinterpret_cast<int64_t*>(memory.region(region).data()), kRegionBytes / 8};
    }
    static Result<void> move_one(Node& node, RecoverableMemory& memory, uint64_t draw) {
        return memory.commit_alone(node, [&](MemoryEdit& edit) -> Result<void> {
            for (const size_t region : {0U, 1U}) {
                int64_t& account = accounts(memory, region)[(draw >> region) % (kRegionBytes / 8)];
                if (auto declared = edit.declare(account); !declared) return declared;
                account += region == 0 ? -1 : 1;
            }
            if (draw % 8 == 0) return fail(Errc::aborted, "by the test");
            return {};
        });
    }
};

TEST_P(Regions, ARunningNodeBacksItselfUpWhole) {
    const uint64_t seed = printed_seed();
    std::map<PointTime, int64_t> acknowledged;
    {
        RecoverableMemory memory("memory", options_in(top_));
        const auto node = must(Node::open(pool_, {.services = {&memory}}));
        acknowledged[must(back_up(*node, folder_)).time] = 0;
        std::atomic<int64_t> commits = 0;
        std::vector<std::jthread> writers;
        for (const uint64_t index : {0U, 1U})
            writers.emplace_back([&, index](const std::stop_token& stop) {
                for (std::mt19937_64 random(seed + index); !stop.stop_requested();) {
                    commits += move_one(*node, memory, random()) ? 1 : 0;
                    if (random() % 100 == 0) must(memory.truncate());
                }
            });
        for (int point = 0; point < 5; ++point) {
            const int64_t wanted = commits + 20;
            while (commits < wanted) std::this_thread::yield();
            const BackupReport report = must(back_up(*node, folder_));
            EXPECT_TRUE(report.left_out.empty());
            acknowledged[report.time] = wanted;
        }
    }
    for (const auto& [time, commits] : acknowledged) {
        const fs::path directory = top_ / time_text(time);
        fs::create_directory(directory);
        const RestorePointReport report =
            must(restore_point(folder_, directory / "pool", {.until = time}));
        EXPECT_EQ(report.regions.at(1).path, directory / "right");
        RecoverableMemory memory("memory", options_in(directory));
        const auto node = must(Node::open(
            directory / "pool", {.services = {&memory}, .on_notice = [](const std::string&) {}}));
        const auto sum = [&](size_t region) {
            return std::reduce(accounts(memory, region).begin(), accounts(memory, region).end());
        };
        EXPECT_EQ(sum(0), -sum(1));
        EXPECT_GE(sum(1), commits);
        fs::remove_all(directory);
    }
}

TEST_P(Regions, CommitsBetweenTheCopiesOfTwoRegionsDoNotSpoilThem) {
    RecoverableMemory memory("memory", options_in(top_));
    const auto node = must(Node::open(pool_, {.services = {&memory}}));
    must(move_one(*node, memory, 1));
    std::future<void> writer;
    const auto intrude = [&] {
        writer = std::async(std::launch::async, [&] {
            must(move_one(*node, memory, 1));
            must(memory.truncate());
        });
        EXPECT_EQ(writer.wait_for(milliseconds(300)), std::future_status::timeout);
    };
    must(back_up(*node, folder_, {.runner = runner_with("right", intrude)}));
    writer.get();
    fs::create_directory(top_ / "new");
    must(restore_point(folder_, top_ / "new" / "pool"));
    RecoverableMemory again("memory", options_in(top_ / "new"));
    const auto restored = must(Node::open(
        top_ / "new" / "pool", {.services = {&again}, .on_notice = [](const std::string&) {}}));
    EXPECT_GE(accounts(again, 1)[0], 1);
    EXPECT_EQ(accounts(again, 0)[1], -accounts(again, 1)[0]);
}

TEST_P(Regions, OnlyChangedPartsAreStoredAndNoRegionIsReplaced) {
    RecoverableMemory memory("memory", options_in(top_));
    const auto node = must(Node::open(pool_, {.services = {&memory}}));
    must(move_one(*node, memory, 1));
    EXPECT_GT(must(back_up(*node, folder_)).bytes_copied, 2 * kRegionBytes);
    EXPECT_FALSE(must(back_up(*node, folder_)).is_new);
    must(move_one(*node, memory, 1));
    EXPECT_LT(must(back_up(*node, folder_)).bytes_copied, kRegionBytes);
    fs::rename(top_ / "left", top_ / "moved");
    EXPECT_EQ(code_of(restore()), Errc::already_exists);
    EXPECT_FALSE(fs::exists(top_ / "left") || fs::exists(restored_));
}

TEST_P(Regions, APointWithoutThemDoesNotReplaceOneWithThem) {
    RecoverableMemory memory("memory", options_in(top_));
    const auto node = must(Node::open(pool_, {.services = {&memory}}));
    PointTime whole;
    for (int point = 0; point < 3; ++point) {
        must(move_one(*node, memory, 1));
        whole = must(back_up(*node, folder_)).time;
    }
    fs::rename(files(".zst").back(), top_ / "data");
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::invalid_argument);
    fs::resize_file(files(".point").back(), 10);
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::invalid_argument);
    // Release 0.3.0 has added such points.
    whole = must(back_up(*node, folder_)).time;
    must(back_up(pool_, top_ / "outside", {.allow_partial = true}));
    fs::copy(top_ / "outside" / "points", folder_ / "points",
             fs::copy_options::skip_existing | fs::copy_options::recursive);
    const PruneReport report = must(prune_backup(folder_, std::chrono::seconds(0)));
    EXPECT_TRUE(report.first_kept == whole && mentions(report.notes, "regions"));
}

TEST_P(Regions, TheLastPointWithThemIsNotPrunedWhileItCannotBeExamined) {
    RecoverableMemory memory("memory", options_in(top_));
    const auto node = must(Node::open(pool_, {.services = {&memory}}));
    must(move_one(*node, memory, 1));
    must(back_up(*node, folder_));
    const fs::path data = files(".zst").at(0), manifest = files(".point").at(0);
    must(back_up(pool_, top_ / "outside", {.allow_partial = true}));
    fs::copy(top_ / "outside" / "points", folder_ / "points",
             fs::copy_options::skip_existing | fs::copy_options::recursive);
    for (const fs::path& file : {data, manifest}) {
        const Unreadable lost(file, file == data ? Unreadable::loop : Unreadable::directory);
        ASSERT_TRUE(lost.is_named_by(prune_backup(folder_, std::chrono::seconds(0))));
    }
    EXPECT_TRUE(mentions(must(prune_backup(folder_, std::chrono::seconds(0))).notes, "regions"));
}

INSTANTIATE_TEST_SUITE_P(InPlaceOrNot, Regions, testing::Bool());

TEST_F(Nodes, TheCostOfAPointDoesNotGrowWithTheirNumber) {
    fs::remove(pool_);
    must(Log::create(pool_, {.pool_bytes = 16 << 20, .segment_bytes = 256 << 10}));
    RecoverableMemory memory("memory", {.regions = {{top_ / "region", 4096}}});
    const auto node = must(Node::open(pool_, {.services = {&memory}}));
    std::vector<uint64_t> written;
    for (int point = 0; point < 300; ++point) {
        must(memory.commit_alone(*node, [&](MemoryEdit& edit) {
            std::byte& first = memory.region(0).front();
            return edit.declare(first).map([&] { first = static_cast<std::byte>(point); });
        }));
        written.push_back(must(back_up(*node, folder_)).bytes_written);
    }
    EXPECT_LT(std::reduce(written.end() - 60, written.end()),
              3 * std::reduce(written.begin(), written.begin() + 60) / 2);
    EXPECT_TRUE(must(verify_backup(folder_)).faults.empty());
}

TEST_F(Nodes, ArchivedSegmentsAreRestoredUnlessThereAreRegions) {
    for (const bool has_regions : {false, true}) {
        TearDown();
        SetUp();
        must(log().set_archive(folder_));
        log_.reset();
        RecoverableMemory memory("memory", {.regions = {{top_ / "region", 4096}}});
        Bank bank(20);
        NodeOptions options{.services = {&bank}, .on_notice = [](const std::string&) {}};
        if (has_regions) options.services.push_back(&memory);
        const auto node = must(Node::open(pool_, options));
        must(back_up(*node, folder_));
        for (uint64_t count = 1; count <= 400; ++count) {
            must(bank.transfer(*node, count % 10, 10 + count % 7));
            if (count % 50 != 0) continue;
            must(bank.write_checkpoint());
            if (has_regions) must(memory.truncate());
        }
        fs::create_directory(top_ / "new");
        const RestorePointReport report = must(restore_point(folder_, top_ / "new" / "pool"));
        EXPECT_EQ(report.segments_left_out != 0, has_regions);
        EXPECT_EQ(mentions(report.pool.notes, "regions would not match"), has_regions);
        if (has_regions) continue;
        Bank again(20);
        options.services = {&again};
        const auto restored = must(Node::open(top_ / "new" / "pool", options));
        EXPECT_EQ(again.sum(), 0);
        EXPECT_GT(again.transfers(), 100);
    }
}

TEST_F(Nodes, NoOtherUserCanReadABackupOrItsRestore) {
    const mode_t old_mask = ::umask(0);
    RecoverableMemory memory("memory", {.regions = {{top_ / "region", 4096}}});
    must(back_up(*must(Node::open(pool_, {.services = {&memory}})), folder_));
    fs::create_directory(top_ / "new");
    must(restore_point(folder_, top_ / "new" / "pool"));
    ::umask(old_mask);
    for (const fs::path& place : {folder_, top_ / "new"})
        for (const auto& entry : fs::recursive_directory_iterator(place))
            EXPECT_EQ(entry.status().permissions() & ~fs::perms::owner_all, fs::perms::none)
                << entry.path();
}

TEST_F(Nodes, DataOutsideOfTheBackupIsAnErrorUnlessAllowed) {
    fs::create_directory(top_ / "files");
    Bank bank;
    RecoverableMemory memory("memory", {.regions = {{top_ / "region", 4096}}});
    TransactionalFiles files("files", top_ / "files");
    const auto node = must(Node::open(pool_, {.services = {&bank, &memory, &files}}));
    must(bank.transfer(*node, 1, 2));
    must(memory.truncate());
    Transaction transaction = node->begin();
    must(files.make_directory(transaction.tid(), "made"));
    must(transaction.commit());

    const BackupOptions partial{.allow_partial = true};
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::gap);
    EXPECT_EQ(must(verify_backup(folder_)).ranges.size(), 1U);
    EXPECT_EQ(code_of(restore({.allow_loss = true})), Errc::gap);
    EXPECT_FALSE(fs::exists(restored_));
    const std::vector<std::string> from_outside = must(back_up(pool_, folder_, partial)).left_out;
    EXPECT_TRUE(from_outside.size() == 2 &&
                mentions(from_outside, "regions of participant 'memory'"));
    EXPECT_EQ(must(restore({.allow_partial = true})).left_out, from_outside);
    EXPECT_EQ(code_of(back_up(*node, folder_)), Errc::gap);
    const std::vector<std::string> whole = must(back_up(*node, folder_, partial)).left_out;
    EXPECT_TRUE(whole.size() == 1 && mentions(whole, "folder of files of participant 'files'"));
    EXPECT_EQ(code_of(back_up(pool_, folder_)), Errc::invalid_argument);
    EXPECT_EQ(must(verify_backup(folder_)).left_out, whole);
    EXPECT_EQ(code_of(back_up(*must(Node::open_without_log({})), folder_)), Errc::invalid_argument);
}

}  // namespace
}  // namespace cinnabar::backup_test
