#include "rounds.hpp"

#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <chrono>
#include <fstream>
#include <iostream>
#include <thread>

#include "process.hpp"

namespace cinnabar::faults {
namespace {

using Clock = std::chrono::steady_clock;
using std::chrono::milliseconds;

constexpr uint64_t kRoundsPerPool = 4;
constexpr uint64_t kStepsMax = 24;  // A writer does at most so many before a fault, and after it.

// From now on, every sync of this process succeeds and does nothing.
void skip_syncs() {
    std::vector<sock_filter> filter = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr))};
    for (const int call : {SYS_msync, SYS_fsync, SYS_fdatasync, SYS_syncfs}) {
        filter.push_back(BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, static_cast<uint32_t>(call), 0, 1));
        filter.push_back(BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO));
    }
    filter.push_back(BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW));
    const sock_fprog program = {static_cast<uint16_t>(filter.size()), filter.data()};
    checked(::prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program), "seccomp");
}

// Does now what the kernel does within half a minute. It also sees the errors, as any program may.
void write_back_files() {
    for_each_file([](int file, uint64_t) {
        ::sync_file_range(
            file, 0, 0,
            SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
    });
}

// Maps every page of the files until the process ends. The kernel then cannot drop them.
void map_files() {
    for_each_file([](int file, uint64_t bytes) {
        (void)::mmap(nullptr, bytes, PROT_READ, MAP_SHARED | MAP_POPULATE, file, 0);
    });
}

// A failed write to its journal shuts a file system down.
bool file_system_works() {
    const int file = ::open("/disk/probe", O_WRONLY | O_CREAT | O_TRUNC, 0600);
    if (file < 0) return false;
    const bool works = ::write(file, "x", 1) == 1 && ::fsync(file) == 0;
    ::close(file);
    return works;
}

struct Shared {
    Progress progress;
    std::atomic<bool> is_open = false;      // The newest writer has opened and verified its files.
    std::atomic<uint64_t> stop_at = 0;      // The writer ends before this step.
    std::atomic<bool> wants_pages = false;  // The parent asks the reader to map all pages.
    std::atomic<bool> reader_is_ready = false;
};

// Ends the rounds of a workload.
struct Loss : std::runtime_error {
    using std::runtime_error::runtime_error;
};

class Rounds {
  public:
    Rounds(Disk& disk, std::string workload, uint64_t seed, Control control)
        : disk_(disk), workload_(std::move(workload)), random_(seed), control_(control) {}

    Tally run(uint64_t rounds) {
        try {
            while (tally_.rounds < rounds) use_one_pool();
        } catch (const Loss& loss) {
            ++tally_.losses;
            complain(std::string("loss: ") + loss.what());
            fail_power();
        }
        tally_.steps += shared_->progress.acknowledged;
        return tally_;
    }

  private:
    uint64_t below(uint64_t limit) { return random_() % limit; }
    bool one_in(uint64_t cases) { return below(cases) == 0; }
    void pause_up_to(Clock::duration longest) {
        std::this_thread::sleep_for(longest * below(1000) / 1000);
    }

    void note(const std::string& event) {
        events_ += "    " + std::to_string(shared_->progress.acknowledged) + " of " +
                   std::to_string(shared_->progress.begun) + " acknowledged: " + event + "\n";
    }

    void complain(const std::string& what) const {
        std::cout << workload_ << ", round " << tally_.rounds << ": " << what << "\n"
                  << events_ << std::flush;
    }

    void use_one_pool() {
        Disk::clear();
        events_.clear();
        tally_.steps += shared_->progress.acknowledged;
        new (shared_) Shared;
        writer_.emplace([&](Process::Report& report) {
            report.doing("create");
            make_workload(workload_, shared_->progress)->create();
        });
        expect_no_error();
        ::sync();
        for (uint64_t round = 0; round < kRoundsPerPool; ++round) {
            ++tally_.rounds;
            if (control_ == Control::no_flushes) Disk::ignore_flushes(true);
            if (control_ != Control::none || round == 0)
                lose_power_alone();
            else
                fail_writes_then_power();
        }
        start_writer(0, true);
        expect_no_error();
    }

    // The body of a writer. It ends after `steps`, unless the parent moves Shared::stop_at.
    void write(Process::Report& report, uint64_t steps, bool closes,
               std::optional<uint64_t> copies) {
        if (control_ == Control::no_syncs) skip_syncs();
        Progress& progress = shared_->progress;
        // It is static so that a writer which does not close ends as if it were killed.
        static const auto workload = make_workload(workload_, progress);
        report.doing("a repair or restore");
        if (copies) workload->use_copies(*copies);
        report.doing("open");
        const uint64_t held = workload->open();
        if (held < progress.acknowledged || held > progress.begun)
            throw Wrong("the files hold " + std::to_string(held) + " steps");
        progress.begun = progress.acknowledged = held;
        shared_->stop_at = held + steps;
        shared_->is_open = true;
        try {
            for (uint64_t number = held; number < shared_->stop_at; ++number) {
                report.doing("step " + std::to_string(number));
                progress.begun = number + 1;
                workload->step(number);
            }
        } catch (const Refused& refused) {
            report.set_end(Ended::refused, refused.what());
        }
        report.doing("close");
        if (closes) workload->close();
    }

    void start_writer(uint64_t steps, bool uses_copies = false) {
        const bool closes = !one_in(3);
        const auto copies = uses_copies ? std::optional(random_()) : std::nullopt;
        note(std::string("a writer starts, which will ") + (closes ? "close" : "not close"));
        shared_->is_open = false;
        writer_.emplace([&](Process::Report& report) { write(report, steps, closes, copies); });
    }

    // Follows every stream as a read-only open, whose errors do not matter here.
    void start_reader() {
        note("a live reader starts");
        shared_->wants_pages = shared_->reader_is_ready = false;
        reader_.emplace([&](Process::Report& report) {
            report.doing("a live reader");
            OpenOptions options;
            options.read_only = true;
            Log log = must(Log::open(kPool, options));
            std::vector<Reader> readers;
            for (const StreamInfo& info : log.streams())
                if (auto reader =
                        log.stream(info.name).and_then([](const auto& s) { return s.read(); }))
                    readers.push_back(std::move(*reader));
            for (shared_->reader_is_ready = true;; std::this_thread::sleep_for(milliseconds(20))) {
                for (Reader& reader : readers)
                    while (reader.next().value_or(std::nullopt)) {
                    }
                if (shared_->wants_pages) map_files();
                shared_->wants_pages = false;
            }
        });
        reader_->wait_until([&] { return shared_->reader_is_ready.load(); });
    }

    // Waits for a process, and counts what is never allowed.
    Ended judge(Process& process) {
        const Ended ended = process.wait();
        if (ended != Ended::well) note(process.last_words());
        if (ended == Ended::wrong) throw Loss(process.last_words());
        if (ended == Ended::signal) {
            ++tally_.signals;
            complain("signal: " + process.last_words());
        }
        return ended;
    }

    void expect_no_error() {
        if (judge(*writer_) == Ended::refused)
            throw Loss("an error on a sound disk " + writer_->last_words());
    }

    void wait_for_open() {
        writer_->wait_until([&] { return shared_->is_open.load(); });
    }

    // Returns at a random moment after the writer has done so many steps, or when it has ended.
    void wait_for_steps(uint64_t steps) {
        wait_for_open();
        const uint64_t until = shared_->progress.begun + steps;
        writer_->wait_until([&] { return shared_->progress.begun >= until; });
        pause_up_to(milliseconds(10));
    }

    void fail_power() {
        note("the power fails");
        const auto for_both = [&](auto action) {
            if (writer_) action(*writer_);
            if (reader_) action(*reader_);
        };
        disk_.fail_power(
            random_, [&] { for_both([](Process& process) { process.kill(); }); },
            [&] { for_both([](Process& process) { process.wait(); }); });
        if (reader_) judge(*reader_);
        reader_.reset();
    }

    // The power fails amid the steps or the close, and sometimes again during the recovery.
    void lose_power_alone() {
        const auto began = Clock::now();
        const uint64_t steps = 4 + below(kStepsMax);
        start_writer(steps + below(4));
        wait_for_open();
        const auto open_time = Clock::now() - began;
        wait_for_steps(steps);
        fail_power();
        expect_no_error();
        if (!one_in(2)) return;
        start_writer(kStepsMax);
        pause_up_to(open_time);
        fail_power();
        expect_no_error();
    }

    void fail_writes_then_power() {
        if (one_in(3)) start_reader();
        start_writer(2 * kStepsMax, !reader_ && one_in(4));
        wait_for_steps(below(kStepsMax / 2));
        if (writer_->has_ended()) expect_no_error();
        fail_writes();
        if (reader_) {
            shared_->wants_pages = true;
            reader_->wait_until([&] { return !shared_->wants_pages; });
        } else if (one_in(6)) {
            note("the kernel drops its clean pages");
            std::ofstream("/proc/sys/vm/drop_caches") << "1";
        }
        const bool went_on = reopen();
        fail_power();
        if (went_on) judge(*writer_);
    }

    // Returns when the writer has ended and the disk works again.
    void fail_writes() {
        constexpr std::pair<Blocks, const char*> kChoices[] = {
            {Blocks::never_written, "never-written blocks"},
            {Blocks::never_written, "never-written blocks"},
            {Blocks::one_file, "one file"},
            {Blocks::data, "all data blocks"},
            {Blocks::data, "all data blocks"},
            {Blocks::everything, "all blocks"}};
        const auto& [blocks, name] = kChoices[below(std::size(kChoices))];
        const bool is_brief = one_in(3);
        Random choice_of_file(random_());
        disk_.fail_writes(blocks, choice_of_file);
        note(std::string("writes fail in ") + name + (is_brief ? ", during one write-back" : ""));
        shared_->stop_at = shared_->progress.begun + kStepsMax;
        if (is_brief) {
            write_back_files();
            Disk::heal();
        }
        if (judge(*writer_) == Ended::refused) ++tally_.errors;
        if (!is_brief && one_in(2)) {
            start_writer(4);
            judge(*writer_);
        }
        Disk::heal();
        note("the disk works again");
    }

    // Returns true with a writer that has acknowledged more steps, and may still run. The first
    // attempt may get an error that no descriptor has seen yet.
    bool reopen() {
        for (int attempt = 0; attempt < 2; ++attempt) {
            const uint64_t steps = 5 + below(kStepsMax / 2);
            start_writer(steps + below(8));
            wait_for_open();
            const uint64_t held = shared_->progress.acknowledged;
            wait_for_steps(steps);
            if (shared_->is_open && shared_->progress.acknowledged > held) {
                ++tally_.reopened;
                return true;
            }
            if (judge(*writer_) == Ended::well) return false;
        }
        if (file_system_works()) {
            ++tally_.refused;
            std::cout << workload_ << ": refused " << writer_->last_words() << std::endl;
        }
        return false;
    }

    Disk& disk_;
    const std::string workload_;
    Random random_;
    const Control control_;
    Shared* const shared_ = new (map_shared(sizeof(Shared))) Shared;
    std::optional<Process> writer_, reader_;
    std::string events_;  // Since the pool was created.
    Tally tally_;
};

}  // namespace

std::unique_ptr<Workload> make_workload(const std::string& name, Progress& progress) {
    if (auto workload = log_workload(name, progress)) return workload;
    if (auto workload = node_workload(name, progress)) return workload;
    throw std::invalid_argument("there is no workload " + name);
}

Tally run_rounds(Disk& disk, const std::string& workload, uint64_t rounds, uint64_t seed,
                 Control control) {
    return Rounds(disk, workload, seed, control).run(rounds);
}

}  // namespace cinnabar::faults
