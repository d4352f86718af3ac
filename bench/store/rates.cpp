// The rates of transactions: against other stores, and against fewer threads.
#include <atomic>
#include <future>

#include "store/subject.hpp"

namespace cinnabar::store_bench {
namespace {

// Scans all rows again and again, in a thread of its own, until it is stopped or destroyed.
class Scanner {
  public:
    // It returns when the first scan has begun.
    Scanner(Subject& subject, unsigned thread) {
        scans_per_s_ = std::async(std::launch::async, [this, &subject, thread] {
            started_.set_value();
            const double began_us = bench::now_us();
            double scans = 0;
            do {
                value_of(subject.workload().scan(subject.store(), thread));
                ++scans;
            } while (!is_stopped_);
            return scans * 1e6 / (bench::now_us() - began_us);
        });
        has_started_.wait();
    }
    Scanner(const Scanner&) = delete;
    ~Scanner() { is_stopped_ = true; }

    // Returns the scans per second, or throws the error of a scan.
    double stop() {
        is_stopped_ = true;
        return scans_per_s_.get();
    }

  private:
    std::promise<void> started_;
    const std::future<void> has_started_ = started_.get_future();
    std::atomic<bool> is_stopped_ = false;
    std::future<double> scans_per_s_;  // Its destructor waits for the thread.
};

}  // namespace

void compare_rates(benchmark::State& state, const Setup& setup, const std::vector<StoreKind>& kinds,
                   Distribution distribution, Mix mix, unsigned threads) {
    compare_stores(state, setup, kinds, distribution, [&](Subject& subject) {
        return subject.workload().measure(subject.store(), {threads, mix}, setup.slice_ns);
    });
}

void compare_beside_scans(benchmark::State& state, const Setup& setup,
                          const std::vector<StoreKind>& kinds) {
    const auto slice = [&](Subject& subject) -> bench::Sample {
        Scanner scanner(subject, 1);
        const double commits_per_s =
            subject.workload().measure(subject.store(), {}, setup.slice_ns);
        return {commits_per_s, {{"scans", scanner.stop()}}};
    };
    const bench::Samples samples =
        compare_stores(state, setup, kinds, Distribution::uniform, slice);
    for (const StoreKind& kind : kinds)
        state.counters[kind.name + "_scans_per_s"] = bench::median(samples.of(kind.name, "scans"));
}

void compare_threads(benchmark::State& state, const Setup& setup) {
    const Draws draws(setup.keys, Distribution::uniform);
    Subject subject({"cinnabar", open_key_value_store}, setup, draws);
    const auto slice = [&](unsigned threads) {
        return subject.workload().measure(
            subject.store(), {threads, Mix::four_puts, Sharing::different_keys}, setup.slice_ns);
    };
    bench::run_rounds(
        state, setup.run,
        {{"two_threads", [&] { return slice(2); }}, {"one_thread", [&] { return slice(1); }}});
    subject.close();
}

}  // namespace cinnabar::store_bench
