// The log's mechanisms meet a failing disk. Each round has a new pool, and these steps:
//
// 1. One process runs a random workload (workload.hpp), and another reads beside it.
// 2. At a random moment blocks fail, the file system shuts down, or the disk fills.
// 3. Both processes end, and the disk is repaired, with or without a remount.
// 4. A new process opens the pool, verifies it against the ledger, and appends.
// 5. After a remount another process does the same, so that only the device is judged.
//
// CINNABAR_SEED, CINNABAR_FIRST_ROUND and CINNABAR_ROUNDS select the rounds of each file system.
#include <fstream>
#include <thread>

#include "failing_disk.hpp"
#include "full_suite.hpp"
#include "seed.hpp"
#include "verify.hpp"
#include "workload.hpp"

namespace cinnabar::disk_faults {
namespace {

uint64_t number_from_environment(const char* name, uint64_t otherwise) {
    const char* const given = std::getenv(name);  // NOLINT(concurrency-mt-unsafe)
    return given != nullptr ? std::strtoull(given, nullptr, 10) : otherwise;
}

std::string content_of(const std::filesystem::path& file) {
    std::string bytes(std::filesystem::file_size(file), '\0');
    std::ifstream(file).read(bytes.data(), static_cast<std::streamsize>(bytes.size()));
    return bytes;
}

class Mixed : public FailingDiskTest {
  protected:
    // btrfs needs room for several copies of a grown pool and its mirror.
    uint64_t disk_bytes() const override { return (GetParam() == "btrfs" ? 640 : 300) * kMiB; }

    // A uniform choice would hardly ever hit a metadata block. This finds them without knowing the
    // format: they are the blocks that change when nothing is appended.
    void find_metadata_blocks() {
        Plan plan(0, 0, path());
        plan.create = {.pool_bytes = 24 * kMiB, .segment_bytes = 4 * kMiB};
        std::filesystem::create_directory(plan.folder);
        ASSERT_EQ(Child("creator", [&] { create_pool(plan); }).finish(), "");
        const std::string before = content_of(plan.pool);
        ASSERT_EQ(Child("writer", [&] { change_metadata(plan); }).finish(), "");
        const std::string after = content_of(plan.pool);
        for (uint64_t offset = 0; offset < before.size(); offset += kBlockBytes)
            if (before.compare(offset, kBlockBytes, after, offset, kBlockBytes) != 0)
                metadata_blocks_.push_back(offset / kBlockBytes);
        ASSERT_FALSE(metadata_blocks_.empty());
        std::filesystem::remove_all(plan.folder);
    }

    // Returns the problems of the round, one in each line.
    std::string run_round(const Plan& plan) {
        const Shared<Ledger> ledger;
        failed_blocks_.clear();
        std::filesystem::create_directory(plan.folder);
        if (plan.overwrites_in_place) overwrite_in_place(plan.folder);
        if (plan.fault == Fault::block) prepare_block_failures();
        std::string problems = run_into_fault(plan, *ledger);
        rounds_with_errors_ += ledger->errors > 0 ? 1U : 0U;

        repair(plan);
        const auto verify = [&] { verify_and_append(plan, *ledger); };
        std::string losses = Child("after the repair", verify).finish();
        remount();
        if (losses.empty()) losses = Child("after the last remount", verify).finish();
        std::filesystem::remove_all(plan.folder);
        // btrfs frees the space only when it commits.
        ::syncfs(disk_blocks::Descriptor(path(), O_RDONLY).number);
        return problems + losses;
    }

    std::string failed_blocks_;
    uint64_t rounds_with_errors_ = 0;

  private:
    std::string run_into_fault(const Plan& plan, Ledger& ledger) {
        Child writer("writer", [&] {
            create_pool(plan);
            run_workload(plan, ledger);
        });
        writer.wait_until([&] { return ledger.is_pool_ready.load(); });
        if (!ledger.is_pool_ready) return writer.finish();
        Child reader("live reader", [&] { run_live_reader(plan, ledger); });
        reader.wait_until([&] { return ledger.is_reader_ready.load(); });

        std::this_thread::sleep_for(plan.before_fault);
        for (int polls = 0; plan.waits_for_write && polls < 200 && !is_writing(); ++polls)
            std::this_thread::sleep_for(std::chrono::microseconds(50));
        ledger.has_fault = true;
        start_fault(plan);
        std::this_thread::sleep_for(plan.after_fault / 2);
        if (plan.is_transient) end_fault();
        std::this_thread::sleep_for(plan.after_fault / 2);
        ledger.must_stop = true;
        const std::string problems = writer.finish();
        ledger.has_writer_ended = true;
        return problems + reader.finish();
    }

    void start_fault(const Plan& plan) {
        switch (plan.fault) {
            case Fault::block: return fail_some_blocks(plan);
            case Fault::shutdown: return shut_down();
            case Fault::full: return fill_with(ballast());
        }
    }

    void fail_some_blocks(const Plan& plan) {
        Random random(plan.seed, UINT32_MAX);
        const auto& file = !plan.mirror.empty() && random.one_in(2) ? plan.mirror : plan.pool;
        failed_blocks_ = "; failed in the " + file.filename().string() + ": block";
        for (const uint64_t block : choose_blocks(random, std::filesystem::file_size(file))) {
            fail_block(file, block);
            failed_blocks_ += " " + std::to_string(block);
        }
    }

    // Early metadata blocks are likelier, because more of the pool depends on them. Of the other
    // blocks several may fail, because the workload writes only a part of the file in time.
    std::vector<uint64_t> choose_blocks(Random& random, uint64_t file_bytes) const {
        if (!random.one_in(3))
            return {metadata_blocks_.at(random.scaled(1, metadata_blocks_.size()) - 1)};
        std::vector<uint64_t> blocks(random.scaled(1, 16));
        for (uint64_t& block : blocks) block = random.between(0, file_bytes / kBlockBytes - 1);
        return blocks;
    }

    void end_fault() const {
        accept_writes();
        ::unlink(ballast().c_str());
    }

    void repair(const Plan& plan) {
        heal();
        // A full btrfs may have aborted a transaction, and is then read-only.
        if (plan.remounts || ::access(path().c_str(), W_OK) != 0) remount();
        std::filesystem::remove(ballast());
    }

    std::filesystem::path ballast() const { return path() / "ballast"; }

    std::vector<uint64_t> metadata_blocks_;
};
INSTANTIATE_TEST_SUITE_P(On, Mixed, kAllFileSystems, name_of_file_system);

TEST_P(Mixed, AFaultKillsNoProcessAndLosesNothingAcknowledged) {
    const uint64_t seed = test::seed();
    const uint64_t first = number_from_environment("CINNABAR_FIRST_ROUND", 0);
    const uint64_t rounds = number_from_environment("CINNABAR_ROUNDS", is_full_suite() ? 300 : 10);
    body_of({}, kRecordBytesMin);  // The children inherit what this computes.
    ASSERT_NO_FATAL_FAILURE(find_metadata_blocks());
    for (uint64_t round = first; round < first + rounds; ++round) {
        // The length of its name gives each file system other plans.
        const Plan plan(seed, round * 16 + GetParam().size(), path());
        const std::string problems = run_round(plan);
        if (problems.empty()) continue;
        ADD_FAILURE() << "CINNABAR_SEED=" << seed << " CINNABAR_FIRST_ROUND=" << round << " on "
                      << GetParam() << ": " << plan.describe() << failed_blocks_ << "\n"
                      << problems;
    }
    std::printf("A call reported the fault in %lu of %lu rounds.\n", rounds_with_errors_, rounds);
    if (rounds >= 50) {
        EXPECT_GE(rounds_with_errors_, rounds / 5) << "the faults miss the workload";
    }
}

}  // namespace
}  // namespace cinnabar::disk_faults
