// The worker process: one engine, its threads, and the orders of the benchmark.
#include <pthread.h>
#include <sched.h>
#include <sys/prctl.h>
#include <unistd.h>

#include <algorithm>
#include <barrier>
#include <condition_variable>
#include <csignal>
#include <cstdlib>
#include <ctime>
#include <fstream>
#include <memory>
#include <mutex>
#include <thread>

#include "force/environment.hpp"
#include "force/force_bench.hpp"
#include "force/wire.hpp"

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

uint64_t processor_ns() {
    timespec used = {};
    ::clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &used);
    return static_cast<uint64_t>(used.tv_sec * 1'000'000'000 + used.tv_nsec);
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
        for (unsigned t = 0; t < threads; ++t) members_.emplace_back([this, t] { live(t); });
    }
    ~Crew() {
        give({}, true);
        for (std::thread& member : members_) member.join();
    }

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
    std::vector<std::thread> members_;
};

class Worker {
  public:
    Reply obey(const Order& order) {
        Reply reply;
        Result<void> done;
        switch (order.verb) {
            case Verb::open: done = open(order, reply); break;
            case Verb::configure:
                done = configure(order);
                if (done) engine_->describe_cell(taken_);
                reply.taken = taken_;
                break;
            case Verb::slice: done = slice(order, reply); break;
            case Verb::verify: done = verify(); break;
            case Verb::quit: break;
        }
        if (!done) reply.set_error(done.error());
        return reply;
    }

  private:
    Result<void> open(const Order& order, Reply& reply) {
        engine_ = make_engine(order.engine.data());
        if (!engine_) return fail(Errc::not_found, "no such engine in this build");
        on_disk_ = engine_named(order.engine.data()).on_disk;
        auto taken =
            engine_->open({order.path.data(), order.area_bytes, order.emulate, order.modelled});
        if (!taken) return fail(taken.error());
        reply.taken = taken_ = *taken;
        return {};
    }

    Result<void> configure(const Order& order) {
        crew_.reset();
        const auto* sizes = order.sizes.data();
        records_ = Records({sizes, sizes + order.size_count}, order.cell.threads);
        if (auto ready = engine_->configure(order.cell, records_); !ready) return ready;
        crew_ = std::make_unique<Crew>(*engine_, order.cell.threads, on_disk_, clock_);
        return {};
    }

    Result<void> slice(const Order& order, Reply& reply) {
        if (auto ready = engine_->prepare(); !ready) return ready;
        const Work before = engine_->work();
        const uint64_t written_before = kernel_written_bytes();
        const uint64_t processor_before = processor_ns();
        SliceResult result = crew_->run(order.slice, reply.force_ns);
        result.work.processor_ns = processor_ns() - processor_before;
        if (result.error) return fail(*result.error);
        reply.work = engine_->work();
        reply.work -= before;
        reply.work += result.work;
        reply.work.kernel_bytes = std::max(kernel_written_bytes(), written_before) - written_before;
        reply.thread_ns = result.thread_ns;
        return {};
    }

    Result<void> verify() {
        crew_.reset();
        return engine_->verify();
    }

    Clock clock_ = Clock::calibrated();
    Records records_;
    bool on_disk_ = false;
    Taken taken_;
    std::unique_ptr<Engine> engine_;
    std::unique_ptr<Crew> crew_;
};

// What is left behind when the benchmark dies under a running slice, by Ctrl-C or worse.
char file_left[sizeof(Order::path)];
char directory_left[sizeof(Order::path)];

void clean_up_and_leave(int) {
    ::unlink(file_left);
    ::rmdir(directory_left);  // goes with the last worker; a fuller one stays
    ::_exit(1);
}

// A worker outlives a Ctrl-C, which reaches all of the process group, until its benchmark is gone.
void end_with_the_benchmark() {
    std::signal(SIGINT, SIG_IGN);
    std::signal(SIGTERM, SIG_IGN);
    std::signal(SIGHUP, clean_up_and_leave);
    ::prctl(PR_SET_PDEATHSIG, SIGHUP);
}

}  // namespace

int bench_worker_main(int argc, char** argv) {
    if (argc < 3) return 1;
    const int socket = std::atoi(argv[2]);
    end_with_the_benchmark();
    Worker worker;
    Order order;
    while (receive_all(socket, &order, sizeof order) && order.verb != Verb::quit) {
        if (order.verb == Verb::open) {
            const std::string path = order.path.data();
            path.copy(file_left, sizeof file_left - 1);
            path.substr(0, path.rfind('/')).copy(directory_left, sizeof directory_left - 1);
        }
        const Reply reply = worker.obey(order);
        if (!send_all(socket, &reply, sizeof reply)) break;
    }
    return 0;
}

}  // namespace cinnabar::bench
