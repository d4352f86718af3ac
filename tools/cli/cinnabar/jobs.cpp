#include "jobs.hpp"

#include <oneapi/tbb/info.h>
#include <oneapi/tbb/parallel_for.h>
#include <oneapi/tbb/parallel_pipeline.h>
#include <oneapi/tbb/task_arena.h>
#include <oneapi/tbb/task_group.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <cstdio>
#include <list>
#include <thread>

#include "base/escape.hpp"
#include "option_checks.hpp"

namespace cinnabar::tool {

namespace {

constexpr uint32_t kJobsMax = 1024;

// A thread that does the arena's work for as long as this object exists.
class ArenaThread {
  public:
    explicit ArenaThread(tbb::task_arena& arena)
        : thread_([this, &arena] {
              try {
                  arena.execute([this] { group_.wait(); });
              } catch (const std::bad_alloc&) {
                  // The other threads do its share.
              }
          }) {}
    ~ArenaThread() {
        pending_ = {};
        thread_.join();
    }

  private:
    tbb::task_group group_;
    tbb::task_handle pending_ =
        group_.defer([] {});  // It never runs, and keeps the thread waiting.
    std::thread thread_;
};

// oneTBB ends the process if the system refuses one of its workers. So the arena has no slots for
// workers, and gets threads of ours instead. `work` learns their number.
void in_arena(uint32_t jobs, size_t items, const std::function<void(size_t threads)>& work) {
    if (jobs == 0) jobs = static_cast<uint32_t>(tbb::info::default_concurrency());
    const auto slots = static_cast<uint32_t>(std::clamp<size_t>(items, 1, jobs));
    tbb::task_arena arena(static_cast<int>(slots), slots);
    arena.initialize();
    std::list<ArenaThread> others;
    try {
        while (others.size() + 1 < slots) others.emplace_back(arena);
    } catch (const std::exception&) {
        // The threads that exist do all the work.
    }
    arena.execute([&] { work(others.size() + 1); });
}

// One line on a terminal, which is erased at the end.
class ProgressLine {
  public:
    explicit ProgressLine(const std::string& name) : name_(inert(name)) {}
    ~ProgressLine() {
        if (is_shown_) std::fputs("\r\033[K", stderr);
    }

    void show(size_t done, size_t all) {
        const auto now = std::chrono::steady_clock::now();
        if (!is_terminal_ || now < next_) return;
        std::fprintf(stderr, "\r\033[K[%3zu%%] %s", 100 * done / all, name_.c_str());
        next_ = now + std::chrono::milliseconds(100);
        is_shown_ = true;
    }

  private:
    const std::string name_;
    const bool is_terminal_ = ::isatty(STDERR_FILENO) == 1;
    bool is_shown_ = false;
    std::chrono::steady_clock::time_point next_;
};

}  // namespace

void add_jobs_option(CLI::App& app, uint32_t& jobs) {
    app.add_option("-j,--jobs", jobs,
                   "Threads; the result does not depend on it [one for each core]")
        ->check(number_between(1, kJobsMax))
        ->type_name("N");
}

void for_each_item(uint32_t jobs, size_t items, const std::function<void(size_t)>& body) {
    std::atomic<size_t> next = 0;
    in_arena(jobs, items, [&](size_t) {
        tbb::parallel_for(
            size_t{0}, items, [&](size_t) { body(next++); }, tbb::simple_partitioner());
    });
}

void Pipelines::run(const BulkJob& job) {
    constexpr size_t kItemsPerThread = 4;
    if (!interruption_ && signals_ == Signals::stop_work) interruption_.emplace();
    ProgressLine progress(job.name);
    size_t next = 0;
    std::atomic<bool> goes_on = true;
    const auto number = [&](tbb::flow_control& flow) {
        if (next == job.items || !goes_on || os::Interruption::has_come()) flow.stop();
        return next++;
    };
    const auto prepare = [&](size_t item) {
        job.prepare(item);
        return item;
    };
    const auto finish = [&](size_t item) {
        if (goes_on) goes_on = job.finish(item);
        progress.show(item + 1, job.items);
    };
    in_arena(jobs_, job.items, [&](size_t threads) {
        tbb::parallel_pipeline(
            threads * kItemsPerThread,
            tbb::make_filter<void, size_t>(tbb::filter_mode::serial_in_order, number) &
                tbb::make_filter<size_t, size_t>(tbb::filter_mode::parallel, prepare) &
                tbb::make_filter<size_t, void>(tbb::filter_mode::serial_in_order, finish));
    });
}

}  // namespace cinnabar::tool
