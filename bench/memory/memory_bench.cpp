#include "memory/memory_bench.hpp"

#include <fstream>
#include <future>

#include "cinnabar/files.hpp"
#include "harness/throughput.hpp"
#include "memory/banks.hpp"

namespace cinnabar::bench {

namespace {

using Rate = std::function<double()>;

void write_and_sync(const std::string& path, int flags, std::string_view content) {
    const os::Descriptor file = os::Descriptor::open(path, flags);
    or_throw(file.valid() &&
                 (content.empty() || ::write(file.get(), content.data(), content.size()) > 0) &&
                 ::fsync(file.get()) == 0,
             "write", path);
}

void run_atomic(const std::string& folder) {
    const os::Descriptor nowhere = os::Descriptor::open("/dev/null", O_WRONLY);
    const auto child = value_of(os::ChildProcess::start(
        {.arguments = {"cinnabar", "atomic", "--allow-unmounted", folder, "--", "sh", "-c",
                       "echo more >> \"$CINNABAR_VIEW/0\""},
         .descriptors = {{nowhere.get(), STDERR_FILENO}}}));
    if (child->wait() != 0) throw_error(Errc::io, "cannot run cinnabar atomic in '" + folder + "'");
}

class MemoryRun {
  public:
    MemoryRun(Run& run, const Options& options)
        : run_(run), options_(options), slice_ns_(options.quick ? 20'000'000 : 300'000'000) {}

    Report measure() {
        run_.expect_comparisons(13);
        in_memory(Scratch(usual_directories(options_.directory), 1, 128 << 20));
        if (const auto disks = usual_disk_directories(options_.disk_directory); disks.empty()) {
            notes_.emplace_back("no disk was found: name one with --disk-directory");
        } else {
            const Scratch disk(disks, 1, 256 << 20);
            run_.environment().disk = disk.place();
            on_disk(disk.path());
            with_files(disk.path());
            with_atomic(disk.path());
        }
        if (options_.quick)
            notes_.emplace_back(
                "NOISY: a quick run has three short rounds; run without --quick to compare ratios");
        std::string text = table(rows_, {{"case", "case"},
                                         {"per s", "per_s"},
                                         {"baseline", "baseline"},
                                         {"per s", "baseline_per_s"},
                                         {"ratio", "ratio", as_spread}});
        for (const std::string& note : notes_) text += note + "\n";
        return run_.report({{"rounds", options_.round_count()},
                            {"results", rows_},
                            {"notes", notes_},
                            {"verified", is_verified_}},
                           text, is_verified_ ? "" : "the balances were wrong after a recovery");
    }

  private:
    void compare(const std::string& name, const Rate& ours, const std::string& baseline,
                 const Rate& theirs) {
        const Samples samples = run_.interleave(name, {{"ours", ours}, {"theirs", theirs}},
                                                {options_.round_count(), true});
        rows_.push_back({{"case", name},
                         {"per_s", median(samples.of("ours"))},
                         {"baseline", baseline},
                         {"baseline_per_s", median(samples.of("theirs"))},
                         {"ratio", samples.ratio("ours", "theirs")}});
    }
    template <class Step>
    Rate timed(const Step& step) const {
        return [this, step] { return measure_throughput(1, slice_ns_, [&](unsigned) { step(); }); };
    }
    Rate transfers(MemoryBank& bank) const {
        return timed([&bank] { bank.transfer(); });
    }
    void verify(MemoryBank& bank) {
        bank.reopen();
        is_verified_ &= bank.is_balanced();
    }

    void in_memory(const Scratch& scratch) {
        run_.environment().note_emulated_or_disk(scratch, false);
        const PmemobjBank pmemobj(scratch / "pmemobj");
        pmemobj.rate(200'000'000);  // It touches its pages.
        const Rate baseline = [&] { return pmemobj.rate(slice_ns_); };
        for (const auto& [name, in_place, locks] : {std::tuple("in place", true, false),
                                                    {"redo", false, false},
                                                    {"redo with locks", false, true}}) {
            const Scratch own(scratch.place());
            MemoryBank bank(
                own / "bank",
                {.in_place = in_place, .emulate = Emulate::cache_line, .lock_ranges = locks});
            // Until the log has wrapped, each of its pages and of the region's costs a fault.
            warm_up(70'000, [&](uint64_t) { bank.transfer(); });
            if (!in_place && !locks)
                compare("emulated, one phase", transfers(bank), "libpmemobj", baseline);
            compare(std::string("emulated, ") + name,
                    timed([&] { bank.transfer_as_participant(); }), "libpmemobj", baseline);
            verify(bank);
        }
    }

    Rate in_all_branches(MemoryBank& bank) const {
        return [this, &bank] {
            return measure_throughput(kBranches, slice_ns_,
                                      [&](unsigned branch) { bank.transfer(branch); });
        };
    }

    void on_disk(const std::string& folder) {
        MemoryBank bank(folder + "/bank", {}), large(folder + "/large", {}, 10 * kAccounts);
        if (const auto sqlite = sqlite_bank(folder + "/sqlite"))
            compare("disk, 1 thread", transfers(bank), "SQLite, WAL, FULL", timed(sqlite));
        else
            notes_.emplace_back("this build lacks SQLite (libsqlite3-dev)");
        compare("disk, 32 threads", in_all_branches(bank), "1 thread", transfers(bank));
        MemoryBank unlocked(folder + "/unlocked", {.lock_ranges = false});
        compare("disk, 32 threads, one phase", in_all_branches(unlocked), "1 thread",
                transfers(unlocked));
        verify(unlocked);
        compare(
            "disk, during truncation", [&] { return during_truncation(bank); }, "without",
            transfers(bank));
        compare("disk, 10 x the region", transfers(large), "1 x", transfers(bank));
        const auto recoveries = [this](MemoryBank& one, int commits) -> Rate {
            return [this, &one, commits] {
                one.truncate();
                for (int i = 0; i < commits / (options_.quick ? 10 : 1) && !is_stopped(); ++i)
                    one.transfer();
                return 1 / one.reopen();
            };
        };
        compare("recovery, 10 x the region", recoveries(large, 500), "1 x", recoveries(bank, 500));
        compare("recovery, 10 x the log", recoveries(bank, 5000), "1 x", recoveries(bank, 500));
        verify(bank);
        verify(large);
    }

    // It truncates what a slice has logged.
    double during_truncation(MemoryBank& bank) const {
        bank.truncate();
        transfers(bank)();
        const double began = now_us();
        auto truncation = std::async(std::launch::async, [&] { bank.truncate(); });
        double commits = 0;
        do {
            bank.transfer();
            ++commits;
        } while (truncation.wait_for(std::chrono::seconds(0)) != std::future_status::ready);
        truncation.get();
        return commits * 1e6 / (now_us() - began);
    }

    void with_files(const std::string& top) {
        const std::string content(1000, 'x'), ours = top + "/ours", plain = top + "/plain";
        for (const std::string& folder : {ours, plain}) std::filesystem::create_directory(folder);
        value_of(Log::create(top + "/files.pool", {.pool_bytes = 16 << 20}));
        TransactionalFiles files("files", ours);
        const auto node = value_of(Node::open(top + "/files.pool", {.services = {&files}}));
        const auto in_transaction = [&] {
            Transaction transaction = node->begin();
            for (int i = 0; i < 100; ++i)
                value_of(files.write(transaction.tid(), std::to_string(i), content));
            value_of(transaction.commit());
        };
        const auto one_by_one = [&] {
            for (int i = 0; i < 100; ++i) {
                write_and_sync(plain + "/new", O_WRONLY | O_CREAT, content);
                std::filesystem::rename(plain + "/new", plain + "/" + std::to_string(i));
            }
            write_and_sync(plain, O_RDONLY, {});
        };
        compare("100 files of 1 kB", timed(in_transaction), "fsync and rename", timed(one_by_one));
    }

    void with_atomic(const std::string& top) {
        const auto runs = [&](int count) {
            const std::string folder = top + "/among" + std::to_string(count);
            std::filesystem::create_directory(folder);
            for (int i = 0; i < count; ++i) std::ofstream(folder + "/" + std::to_string(i)) << i;
            return timed([folder] { run_atomic(folder); });
        };
        const int many = options_.quick ? 1000 : 10'000;
        compare("atomic, 1 of " + std::to_string(many) + " files", runs(many), "1 of 100",
                runs(100));
    }

    Run& run_;
    const Options& options_;
    const uint64_t slice_ns_;
    Json rows_;
    std::vector<std::string> notes_;
    bool is_verified_ = true;
};

}  // namespace

Report measure_memory(Run& run, const Options& options) {
    return MemoryRun(run, options).measure();
}

}  // namespace cinnabar::bench
