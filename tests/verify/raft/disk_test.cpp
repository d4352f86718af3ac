// The Raft log store on real files, under the directory crash tester. Unlike the simulated pool,
// this covers the creation of the file, libpmemobj's stores, growth and the log's own threads.
#include <gtest/gtest.h>

#include <future>
#include <iostream>

#include "cinnabar/crash_directory.hpp"
#include "disk_path.hpp"
#include "full_suite.hpp"
#include "verify/raft/model.hpp"

namespace cinnabar::raft_crash {
namespace {

namespace fs = std::filesystem;

constexpr uint64_t kFileBytes = uint64_t{8} << 20;

// Each operation of the history is the digest of the state after it.
class RecordedStore {
  public:
    RecordedStore(const fs::path& pool, const CreateOptions& create, Model model,
                  crash::History& history)
        : history_(history), model_(std::move(model)) {
        model_.member = "one";
        const size_t operation = history_.begin(model_.digest());
        store_.emplace(must(RaftLog::open(pool, {.member = model_.member, .create = create})));
        require_disk_path();
        history_.acknowledge(operation);
    }

    const Model& model() const { return model_; }
    const Log& log() const { return store_->log(); }

    // Every second batch is asynchronous.
    void write(const ModelBatch& batch) {
        const size_t operation = history_.begin(batch.after().digest());
        if (operation % 2 == 0) {
            must(store_->write(batch.changes()));
        } else {
            const auto durable = std::make_shared<std::promise<Result<void>>>();
            must(store_->write_async(batch.changes(), [durable](Result<void> result) {
                durable->set_value(std::move(result));
            }));
            must(durable->get_future().get());
        }
        history_.acknowledge(operation);
        model_ = batch.after();
    }

  private:
    crash::History& history_;
    Model model_;
    std::optional<RaftLog> store_;
};

class RaftOnFiles : public testing::Test {
  protected:
    void SetUp() override {
        fs::create_directory(folder_);
        fs::create_directory(root_.path() / "images");
        // The time is never reached, so the number of images limits the search. A recovery writes
        // further batches, so it is not crashed itself. The simulated pool covers that.
        options_.search_time_max = std::chrono::hours(1);
        options_.search = {.seed = printed_seed(),
                           .images_per_crash_point_max = is_full_suite() ? 30U : 3U,
                           .recovery_time_max = std::chrono::minutes(2),
                           .violations_max = 1,
                           .recovery_crashes_max = 0,
                           .image_folder = root_.path() / "images"};
    }

    crash::Report search(const std::function<void(RecordedStore&)>& work) {
        const crash::Test test = {
            .workload =
                [&](crash::History& history) {
                    RecordedStore store(pool_, create_, before_, history);
                    work(store);
                },
            .recover_file = [this](const fs::path& copy) { return recover(copy / "pool"); },
            .check = crash::equal_to_a_run([this](auto operations) {
                return operations.empty() ? before_.digest() : operations.back().what;
            })};
        crash::Report report = must(crash::run_directory(folder_, test, options_));
        std::cout << report.text();
        EXPECT_TRUE(report.clean());
        EXPECT_EQ(report.workload_end, "");
        EXPECT_FALSE(report.stopped);
        return report;
    }

    std::string recover(const fs::path& pool) const {
        RaftOptions options{.create = create_};
        RaftLog store = must(RaftLog::open(pool, options));
        require_disk_path();
        const Model found = Model::of(store), expected = write_further(store, found);
        must(store.close());
        options.open.read_only = true;
        require(Model::of(must(RaftLog::open(pool, options))).digest() == expected.digest(),
                "the batches after the recovery are lost");
        return found.digest();
    }

    const DiskPath disk_path_;
    const MemoryFolder root_;
    const fs::path folder_ = root_.path() / "live", pool_ = folder_ / "pool";
    CreateOptions create_ = {.pool_bytes = kFileBytes, .segment_bytes = 128 << 10};
    Model before_;
    crash::DirectoryOptions options_;
};

TEST_F(RaftOnFiles, TheFirstOpenSurvivesCrashesAndFailingSyncs) {
    options_.failing_calls = {.syncs = true, .runs_max = is_full_suite() ? 50U : 2U};
    const crash::Report report = search([this](RecordedStore& store) {
        Workload workload(options_.search.seed, 4096, UINT64_MAX);
        for (int batch = 0; batch < 2; ++batch) store.write(workload.next(store.model()));
    });
    EXPECT_GE(report.failing_runs, 2U);
}

// A member acts on what it finds at its start, so that counts as acknowledged.
crash::Report search_with_restarts(const CreateOptions& create,
                                   const crash::DirectoryOptions& options) {
    // The tester asks the kernel which pages are dirty again, and tmpfs cannot tell.
    std::string disk = "/var/tmp/cinnabar-test.XXXXXX";
    require(::mkdtemp(disk.data()) != nullptr, "cannot create a directory");
    const fs::path pool = disk + "/pool";
    must(RaftLog::open(pool, {.create = create}));
    const auto workload = [&](crash::History& history) {
        RaftLog store = must(RaftLog::open(pool));
        require_disk_path();
        const uint64_t found = must(store.group(1)).last_index;
        history.acknowledge(history.begin(std::to_string(found)));
        for (uint64_t index = found + 1; index <= found + 4; ++index) {
            const size_t operation = history.begin(std::to_string(index));
            must(store.write(std::array{RaftChange::append(1, index, 1, std::string(3000, 'e'))}));
            history.acknowledge(operation);
        }
    };
    const auto count_entries = [](const fs::path& copy) {
        const RaftLog store = must(RaftLog::open(copy / "pool"));
        return std::to_string(
            must(store.entries(1, 1, must(store.group(1)).last_index + 1)).size());
    };
    const auto check = [](std::string_view digest, const crash::History& history) -> std::string {
        for (const auto& [index, is_acknowledged] : history.operations())
            if (is_acknowledged && std::stoul(index) > std::stoul(std::string(digest)))
                return "entry " + index + " is lost";
        return "";
    };
    crash::Report report = must(crash::run_directory(
        disk, {.workload = workload, .recover_file = count_entries, .check = check}, options));
    fs::remove_all(disk);
    EXPECT_TRUE(report.clean() && report.text().find("died") == std::string::npos) << report.text();
    return report;
}

TEST_F(RaftOnFiles, ARestartAfterAKillOrAFailedSyncLosesNothing) {
    options_.search_time_max = std::chrono::milliseconds(1);  // Only the certain images are tried.
    options_.failing_calls = {
        .syncs = true, .runs_max = is_full_suite() ? 200U : 6U, .kills = true, .restarts = true};
    EXPECT_GE(search_with_restarts(create_, options_).failing_runs, 6U);
}

// An entry takes several sectors, so the first restarts find a torn one at the end of the log.
TEST_F(RaftOnFiles, ARestartAfterAPowerFailureLosesNothing) {
    options_.completes_rounds = true;
    options_.search.images_per_crash_point_max = is_full_suite() ? 12U : 5U;
    options_.failing_calls = {.runs_max = is_full_suite() ? 40U : 2U, .restarts = true};
    const std::string rounds = search_with_restarts(create_, options_).rounds;
    const std::string restarts = std::to_string(options_.failing_calls.runs_max);
    EXPECT_NE(rounds.find("after a power failure: " + restarts + " of"), rounds.npos) << rounds;
}

// Group 0 is idle. Group 1 compacts its entries until the first release, and then keeps them until
// the pool grows.
TEST_F(RaftOnFiles, RelocationAndGrowthLoseNothing) {
    create_.max_pool_bytes = kFileBytes + kFileBytes / 4;
    const auto with_entry = [](const Model& model, uint64_t group, uint64_t bytes, bool is_kept) {
        const auto found = model.groups.find(group);
        const uint64_t index = found == model.groups.end() ? 1 : found->second.last_index() + 1;
        ModelBatch batch(model);
        batch.add(RaftChange::append(group, index, 1,
                                     std::string(bytes, static_cast<char>('a' + index % 26))));
        if (!is_kept) batch.add(RaftChange::compact_to(group, index));
        return batch;
    };
    {
        RaftLog store = must(RaftLog::open(pool_, {.create = create_}));
        const Log& log = store.log();
        while (log.segments_total() - log.segments_free() < 4) {
            const bool is_first = before_.groups.empty();
            const ModelBatch batch = with_entry(before_, is_first ? 0 : 1, 30'000, is_first);
            must(store.write(batch.changes()));
            before_ = batch.after();
        }
        ASSERT_EQ(log.services().at(0).low_water, Lsn{});
    }
    search([&](RecordedStore& store) {
        while (store.log().services().at(0).low_water == Lsn{})
            store.write(with_entry(store.model(), 1, 30'000, false));
        require(store.log().pool_bytes() == kFileBytes, "the pool has grown before the release");
        while (store.log().pool_bytes() == kFileBytes)
            store.write(with_entry(store.model(), 1, 500'000, true));
    });
}

}  // namespace
}  // namespace cinnabar::raft_crash
