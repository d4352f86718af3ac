// Whether the cost of a step stays the same when there are ten times as many of them.
#include <latch>
#include <thread>
#include <vector>

#include "cinnabar/logged_state.hpp"
#include "service/cases.hpp"

namespace cinnabar::service_bench {

namespace {

class Counters final : public LoggedState {
  public:
    Counters() : LoggedState("counters") {}

    void update(const Tid& tid, const KeyRange& read, const KeyRange& written) {
        value_of(look_up(
            tid, read, [](std::span<const Fields* const>) {}, LockMode::exclusive));
        value_of(write(tid, written, {"1"}));
    }

  private:
    void apply(const Fields&) override {}
    void save(const Emit&) const override {}
};

struct CountingNode {
    explicit CountingNode(const Place& place)
        : node(value_of(Node::open(place.create("node", {.pool_bytes = 64 * kMiB}),
                                   {.log = place.options, .services = {&counters}}))) {}

    Counters counters;
    std::unique_ptr<Node> node;
};

std::string key_of(int number) {
    return std::to_string(1'000'000 + number);
}

using Step = std::function<void(Counters&, const Tid&, int)>;

double time_per_step(CountingNode& one, int steps, const Step& step) {
    Transaction transaction = one.node->begin();
    const double start = bench::now_us(CLOCK_PROCESS_CPUTIME_ID);
    for (int i = 0; i < steps; ++i) step(one.counters, transaction.tid(), i);
    value_of(transaction.commit());
    return (bench::now_us(CLOCK_PROCESS_CPUTIME_ID) - start) / steps;
}

double time_per_commit(CountingNode& one, int threads) {
    constexpr int kCommits = 4000;
    std::latch ready(threads + 1), done(threads), may_end(1);
    // The first holder lets the queue form.
    Transaction first = one.node->begin();
    one.counters.update(first.tid(), "key", "key");
    std::vector<std::jthread> all(static_cast<size_t>(threads));
    for (std::jthread& thread : all)
        thread = std::jthread([&] {
            ready.count_down();
            for (int i = 0; i < kCommits / threads; ++i) {
                Transaction transaction = one.node->begin();
                one.counters.update(transaction.tid(), "key", "key");
                value_of(transaction.commit());
            }
            done.count_down();
            may_end.wait();
        });
    ready.arrive_and_wait();
    const double start = bench::now_us(CLOCK_PROCESS_CPUTIME_ID);
    value_of(first.commit());
    done.wait();
    const double time = bench::now_us(CLOCK_PROCESS_CPUTIME_ID) - start;
    may_end.count_down();
    return time / kCommits;
}

}  // namespace

void scaling(const Place& place) {
    CountingNode one(place);
    const auto compare_steps = [&](const std::string& what, const Step& step) {
        compare(
            place, what + ", 10,000 against 1,000", "us of CPU",
            [&] { return time_per_step(one, 10'000, step); },
            [&] { return time_per_step(one, 1000, step); });
    };
    compare_steps("update of one key",
                  [](Counters& counters, const Tid& tid, int) { counters.update(tid, "a", "a"); });
    compare_steps("look-up, then range write", [](Counters& counters, const Tid& tid, int i) {
        counters.update(tid, key_of(i), KeyRange::with_prefix(key_of(i)));
    });
    compare_steps("look-up, then growing range", [](Counters& counters, const Tid& tid, int i) {
        counters.update(tid, key_of(i), {"", key_of(i + 1)});
    });
    compare(
        place, "commit on one key, 500 threads against 50", "us of CPU",
        [&] { return time_per_commit(one, 500); }, [&] { return time_per_commit(one, 50); });
}

}  // namespace cinnabar::service_bench
