#include "memory/memory_bench.hpp"

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>
#include <future>
#include <nlohmann/json.hpp>
#include <ostream>

#include "cinnabar/files.hpp"
#include "force/place.hpp"
#include "force/stop.hpp"
#include "memory/banks.hpp"
#include "os/child_process.hpp"
#include "os/file.hpp"

namespace cinnabar::bench {

namespace {

using Rate = std::function<double()>;

void require(bool has_worked, const std::string& action) {
    if (!has_worked) throw Error{Errc::io, "cannot " + action, std::nullopt, std::nullopt};
}

void write_and_sync(const std::string& path, int flags, std::string_view content) {
    const int file = ::open(path.c_str(), flags | O_CLOEXEC, 0600);
    const bool has_worked =
        (content.empty() || ::write(file, content.data(), content.size()) > 0) &&
        ::fsync(file) == 0;
    ::close(file);
    require(has_worked, "write '" + path + "'");
}

void run_atomic(const std::string& program, const std::string& folder) {
    const os::Descriptor nowhere = os::Descriptor::open("/dev/null", O_WRONLY);
    const auto child =
        os::ChildProcess::start({.program = program,
                                 .arguments = {program, "atomic", folder, "--", "sh", "-c",
                                               "echo more >> \"$CINNABAR_VIEW/0\""},
                                 .descriptors = {{nowhere.get(), STDERR_FILENO}}});
    require(child && (*child)->wait() == 0, "run cinnabar atomic in '" + folder + "'");
}

class MemoryRun {
  public:
    MemoryRun(const MemoryBenchOptions& options, Progress& progress)
        : options_(options), progress_(progress), slice_(options.quick ? 20 : 300) {}

    MemoryBenchReport run() {
        const AreaWish wish{
            .memory_bytes = 128 << 20, .disk_bytes = 256 << 20, .exactly = true, .option = ""};
        const auto places = [](const std::string& given, const std::vector<std::string>& usual) {
            return given.empty() ? usual : std::vector{given};
        };
        const auto scratch_in = [&](const std::vector<std::string>& directories, const char* use) {
            const MediumPlace place = or_throw(choose_place(directories, 1, wish));
            report_.notes.push_back(use + place.file_system + " in " + place.directory);
            return or_throw(ScratchDirectory::make(place.directory));
        };
        in_memory(scratch_in(places(options_.directory, usual_directories()),
                             "persistent memory is emulated on ")
                      .path());
        const auto disks = places(options_.disk_directory, usual_disk_directories());
        if (disks.empty()) {
            report_.notes.emplace_back("no disk was found: name one with --disk-directory");
        } else {
            const ScratchDirectory disk = scratch_in(disks, "the disk is ");
            on_disk(disk.path());
            with_files(disk.path());
            with_atomic(disk.path());
        }
        if (options_.quick)
            report_.notes.emplace_back(
                "NOISY: a quick run has three short rounds; run without --quick to compare ratios");
        return std::move(report_);
    }

  private:
    // The baseline runs first in each round. The first round warms up, and does not count.
    void compare(const std::string& name, const Rate& ours, const std::string& baseline,
                 const Rate& theirs) {
        constexpr double kRows = 13;
        progress_.at(static_cast<double>(report_.rows.size()) / kRows, name);
        std::vector<double> rates, baseline_rates;
        for (int round = 0; round <= (options_.quick ? 3 : 9); ++round) {
            or_throw(stop_.go_on());
            const double baseline_rate = theirs(), rate = ours();
            if (round == 0) continue;
            baseline_rates.push_back(baseline_rate);
            rates.push_back(rate);
        }
        report_.rows.push_back({name, baseline, quartiles(rates).median,
                                quartiles(baseline_rates).median,
                                ratio_quartiles(rates, baseline_rates)});
    }
    Rate timed(const std::function<void()>& step) const {
        return [this, step] { return rate_of(step, slice_); };
    }
    Rate transfers(MemoryBank& bank) const {
        return timed([&bank] { bank.transfer(); });
    }
    void verify(MemoryBank& bank) {
        bank.reopen();
        report_.verified &= bank.is_balanced();
    }

    void in_memory(const std::string& folder) {
        const PmemobjBank pmemobj(folder + "/pmemobj");
        pmemobj.rate(std::chrono::milliseconds(200));  // It touches its pages.
        const Rate baseline = [&] { return pmemobj.rate(slice_); };
        for (const auto& [name, in_place, locks] : {std::tuple("in place", true, false),
                                                    {"redo", false, false},
                                                    {"redo with locks", false, true}}) {
            const ScratchDirectory own = or_throw(ScratchDirectory::make(folder));
            MemoryBank bank(
                own.path() + "/bank",
                {.in_place = in_place, .emulate = Emulate::cache_line, .lock_ranges = locks});
            // Until the log has wrapped, each of its pages and of the region's costs a fault.
            for (int i = 0; i < 70'000; ++i) bank.transfer();
            if (!in_place && !locks)
                compare("emulated, one phase", transfers(bank), "libpmemobj", baseline);
            compare(std::string("emulated, ") + name,
                    timed([&] { bank.transfer_as_participant(); }), "libpmemobj", baseline);
            verify(bank);
        }
    }

    Rate in_all_branches(MemoryBank& bank) const {
        return [this, &bank] {
            std::vector<std::future<double>> threads;
            for (uint32_t branch = 0; branch < kBranches; ++branch)
                threads.push_back(std::async(std::launch::async,
                                             timed([&bank, branch] { bank.transfer(branch); })));
            double sum = 0;
            for (auto& thread : threads) sum += thread.get();
            return sum;
        };
    }

    void on_disk(const std::string& folder) {
        MemoryBank bank(folder + "/bank", {}), large(folder + "/large", {}, 10 * kAccounts);
        if (const auto sqlite = sqlite_bank(folder + "/sqlite"))
            compare("disk, 1 thread", transfers(bank), "SQLite, WAL, FULL", timed(sqlite));
        else
            report_.notes.emplace_back("this build lacks SQLite (libsqlite3-dev)");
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
                for (int i = 0; i < commits / (options_.quick ? 10 : 1); ++i) one.transfer();
                return 1 / one.reopen();
            };
        };
        compare("recovery, 10 x the region", recoveries(large, 500), "1 x", recoveries(bank, 500));
        compare("recovery, 10 x the log", recoveries(bank, 5000), "1 x", recoveries(bank, 500));
        verify(bank);
        verify(large);
    }

    // It truncates what the baseline has just logged.
    static double during_truncation(MemoryBank& bank) {
        const auto start = std::chrono::steady_clock::now();
        auto truncation = std::async(std::launch::async, [&] { bank.truncate(); });
        double commits = 0;
        do {
            bank.transfer();
            ++commits;
        } while (truncation.wait_for(std::chrono::seconds(0)) != std::future_status::ready);
        truncation.get();
        return commits /
               std::chrono::duration<double>(std::chrono::steady_clock::now() - start).count();
    }

    void with_files(const std::string& top) {
        const std::string content(1000, 'x'), ours = top + "/ours", plain = top + "/plain";
        for (const std::string& folder : {ours, plain}) std::filesystem::create_directory(folder);
        or_throw(Log::create(top + "/files.pool", {.pool_bytes = 16 << 20}));
        TransactionalFiles files("files", ours);
        const auto node = or_throw(Node::open(top + "/files.pool", {.services = {&files}}));
        const auto in_transaction = [&] {
            Transaction transaction = node->begin();
            for (int i = 0; i < 100; ++i)
                or_throw(files.write(transaction.tid(), std::to_string(i), content));
            or_throw(transaction.commit());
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
            return timed([this, folder] { run_atomic(options_.program, folder); });
        };
        const int many = options_.quick ? 1000 : 10'000;
        compare("atomic, 1 of " + std::to_string(many) + " files", runs(many), "1 of 100",
                runs(100));
    }

    const MemoryBenchOptions& options_;
    Progress& progress_;
    const std::chrono::milliseconds slice_;
    StopBySignal stop_;
    MemoryBenchReport report_;
};

}  // namespace

Result<MemoryBenchReport> run_memory_bench(const MemoryBenchOptions& options, Progress& progress) {
    try {
        return MemoryRun(options, progress).run();
    } catch (const Error& error) {
        return fail(error);
    } catch (const std::filesystem::filesystem_error& error) {
        return fail(Errc::io, error.what());
    }
}

void print_table(const MemoryBenchReport& report, std::ostream& out) {
    char line[200];
    std::snprintf(line, sizeof line, "%-28s %10s  %-18s %10s  %s\n", "case", "per s", "baseline",
                  "per s", "ratio (quartiles)");
    out << line;
    for (const MemoryRow& row : report.rows) {
        std::snprintf(line, sizeof line, "%-28s %10.0f  %-18s %10.0f  %.2f (%.2f to %.2f)\n",
                      row.name.c_str(), row.per_s, row.baseline.c_str(), row.baseline_per_s,
                      row.ratio.median, row.ratio.q1, row.ratio.q3);
        out << line;
    }
    for (const std::string& note : report.notes) out << note << '\n';
}

nlohmann::json to_json(const MemoryBenchReport& report) {
    nlohmann::json results = nlohmann::json::array();
    for (const MemoryRow& row : report.rows)
        results.push_back({{"case", row.name},
                           {"per_s", row.per_s},
                           {"baseline", row.baseline},
                           {"baseline_per_s", row.baseline_per_s},
                           {"ratio", to_json(row.ratio)}});
    return {{"schema", 1},
            {"results", results},
            {"notes", report.notes},
            {"verified", report.verified}};
}

}  // namespace cinnabar::bench
