// The worker process: one engine, its threads, and the orders of the benchmark.
#include <pthread.h>
#include <sched.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <barrier>
#include <climits>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <fstream>
#include <memory>
#include <mutex>
#include <thread>

#include "force/dax_device.hpp"
#include "force/force_bench.hpp"
#include "force/wire.hpp"
#include "harness/child.hpp"

namespace cinnabar::bench {

namespace {

void pin_to_core(unsigned thread) {
    cpu_set_t allowed;
    if (::sched_getaffinity(0, sizeof allowed, &allowed) != 0) return;
    unsigned nth = thread % static_cast<unsigned>(CPU_COUNT(&allowed));
    for (unsigned core = 0; core < CPU_SETSIZE; ++core) {
        if (!CPU_ISSET(core, &allowed) || nth-- != 0) continue;
        cpu_set_t one;
        CPU_ZERO(&one);
        CPU_SET(core, &one);
        ::pthread_setaffinity_np(::pthread_self(), sizeof one, &one);
        return;
    }
}

// Returns the bytes that this process has sent to storage so far, or 0 if the kernel does not say.
// The kernel counts a page-cache folio in full each time that it becomes dirty.
uint64_t kernel_written_bytes() {
    std::ifstream file("/proc/self/io");
    std::string key;
    for (uint64_t value = 0; file >> key >> value;) {
        if (key == "write_bytes:") return value;
    }
    return 0;
}

// The measured threads of a cell. They live as long as the cell, since a log may bind its writer,
// and sleep between slices. Threads that outnumber the cores are not pinned. They also do not start
// together, so each is charged the time from the first start to the last end. Threads of an engine
// on a disk are never pinned: after each sync, a pinned thread would wait behind its core's other
// work.
class Crew {
  public:
    Crew(Engine& engine, unsigned threads, bool on_disk, const Clock& clock)
        : engine_(engine),
          clock_(clock),
          oversubscribed_(threads > cores_allowed()),
          pinned_(!oversubscribed_ && !on_disk),
          start_(threads),
          results_(threads),
          histograms_(threads) {
        const auto started = catch_errors([&] {
            for (unsigned t = 0; t < threads; ++t) members_.emplace_back([this, t] { live(t); });
        });
        if (!started) give({}, true);
        value_of(started);
    }
    ~Crew() { give({}, true); }

    SliceResult run(const Slice& slice, Histogram& force_ns) {
        give(slice, false);
        std::unique_lock lock(mutex_);
        done_changed_.wait(lock, [this] { return done_ == members_.size(); });
        SliceResult all;
        for (size_t t = 0; t < members_.size(); ++t) {
            all.work += results_[t].work;
            all.thread_ns += results_[t].thread_ns;
            if (results_[t].error) all.error = results_[t].error;
            force_ns.merge(*histograms_[t]);
        }
        if (oversubscribed_) {
            all.thread_ns = static_cast<double>((last_end_ns_ - first_start_ns_) * members_.size());
        }
        return all;
    }

  private:
    void give(const Slice& slice, bool end) {
        const std::lock_guard lock(mutex_);
        slice_ = slice;
        end_ = end;
        done_ = 0;
        first_start_ns_ = UINT64_MAX;
        last_end_ns_ = 0;
        ++order_;
        order_changed_.notify_all();
    }

    void live(unsigned thread) {
        if (pinned_) pin_to_core(thread);
        histograms_[thread] = std::make_unique<Histogram>();
        for (uint64_t seen = 0;;) {
            Slice slice;
            {
                std::unique_lock lock(mutex_);
                order_changed_.wait(lock, [&] { return order_ != seen; });
                seen = order_;
                if (end_) return;
                slice = slice_;
            }
            *histograms_[thread] = Histogram();
            start_.arrive_and_wait();
            const uint64_t start_ns = Clock::monotonic_ns();
            results_[thread] = engine_.run(thread, slice, clock_, *histograms_[thread]);
            const uint64_t end_ns = Clock::monotonic_ns();
            const std::lock_guard lock(mutex_);
            first_start_ns_ = std::min(first_start_ns_, start_ns);
            last_end_ns_ = std::max(last_end_ns_, end_ns);
            if (++done_ == members_.size()) done_changed_.notify_all();
        }
    }

    Engine& engine_;
    const Clock& clock_;
    const bool oversubscribed_;
    const bool pinned_;
    std::barrier<> start_;
    std::mutex mutex_;
    std::condition_variable order_changed_;
    std::condition_variable done_changed_;
    Slice slice_;
    bool end_ = false;
    uint64_t order_ = 0;
    size_t done_ = 0;
    uint64_t first_start_ns_ = 0;
    uint64_t last_end_ns_ = 0;
    std::vector<SliceResult> results_;
    std::vector<std::unique_ptr<Histogram>> histograms_;
    std::vector<std::jthread> members_;
};

class Worker {
  public:
    Worker(const EngineInfo& info, std::string path) : info_(info), path_(std::move(path)) {}

    void obey(const Order& order, Reply& reply) {
        if (order.verb != Verb::slice) crew_.reset();
        switch (order.verb) {
            case Verb::open: open(order); break;
            case Verb::configure: configure(order); break;
            case Verb::slice: slice(order, reply); break;
            case Verb::verify: value_of(engine_->verify()); break;
        }
        reply.taken = taken_;
    }

  private:
    // libpmem reads the variable once in a process, when it first looks at a mapping.
    void open(const Order& order) {
        ::unsetenv("PMEM_IS_PMEM_FORCE");
        if (order.emulate != Emulate::no) ::setenv("PMEM_IS_PMEM_FORCE", "1", 1);
        engine_ = make_engine(info_.name);
        if (!engine_) throw_error(Errc::not_found, "no such engine in this build");
        taken_ = value_of(engine_->open({path_, order.area_bytes, order.emulate, order.modelled}));
    }

    void configure(const Order& order) {
        const auto* sizes = order.sizes.data();
        records_ = Records({sizes, sizes + order.size_count}, order.cell.threads);
        value_of(engine_->configure(order.cell, records_));
        engine_->describe_cell(taken_);
        crew_.emplace(*engine_, order.cell.threads, info_.on_disk, clock_);
    }

    void slice(const Order& order, Reply& reply) {
        value_of(engine_->prepare());
        const Work before = engine_->work();
        const uint64_t written_before = kernel_written_bytes();
        SliceResult result;
        const double processor_us = time_us(
            [&] { result = crew_->run(order.slice, reply.force_ns); }, CLOCK_PROCESS_CPUTIME_ID);
        if (result.error) throw Error(*result.error);
        reply.work = engine_->work();
        reply.work -= before;
        reply.work += result.work;
        reply.work.processor_ns = static_cast<uint64_t>(processor_us * 1e3);
        reply.work.kernel_bytes = std::max(kernel_written_bytes(), written_before) - written_before;
        reply.thread_ns = result.thread_ns;
    }

    const EngineInfo& info_;
    const std::string path_;
    const Clock clock_ = Clock::calibrated();
    Records records_;
    Taken taken_;
    std::unique_ptr<Engine> engine_;
    std::optional<Crew> crew_;
};

// A worker removes these if the benchmark is killed.
char file_left[PATH_MAX], directory_left[PATH_MAX];

void clean_up_and_leave(int) {
    ::unlink(file_left);
    ::rmdir(directory_left);  // This succeeds for the last worker.
    ::_exit(1);
}

// A worker outlives a Ctrl-C, which reaches the whole process group, until its benchmark is gone.
void end_with_the_benchmark(const std::string& path) {
    if (!is_dax_device(path)) {
        path.copy(file_left, PATH_MAX - 1);
        path.substr(0, path.rfind('/')).copy(directory_left, PATH_MAX - 1);
    }
    std::signal(SIGINT, SIG_IGN);
    std::signal(SIGTERM, SIG_IGN);
    std::signal(SIGHUP, clean_up_and_leave);
    ::prctl(PR_SET_PDEATHSIG, SIGHUP);
}

}  // namespace

// The arguments are the verb, the engine's name and its path.
int bench_worker_main(int argc, char** argv) try {
    if (argc != 4) return 1;
    end_with_the_benchmark(argv[3]);
    Worker worker(engine_named(argv[2]), argv[3]);
    for (const Channel benchmark;;) {
        const auto order = benchmark.receive<Order>(Channel::kForEver);
        Reply reply;
        std::string message;
        try {
            worker.obey(order, reply);
        } catch (const Error& error) {
            reply.error = error.code;
            message = error.message;
        }
        benchmark.send(reply);
        if (reply.error) benchmark.send_text(message);
    }
} catch (const Error&) {  // The benchmark has ended.
    clean_up_and_leave(0);
    return 1;
}

}  // namespace cinnabar::bench
