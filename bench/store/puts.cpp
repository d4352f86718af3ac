// The rate of transactions of four puts: against other stores, and against fewer threads.
#include <deque>

#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"

namespace cinnabar::store_bench {
namespace {

// A loaded store with its history.
class Subject {
  public:
    Subject(StoreKind kind, const Setup& setup, const Draws& draws)
        : kind_(std::move(kind)),
          setup_(setup),
          workload_(draws),
          store_(value_of(kind_.open(setup.site))) {
        value_of(workload_.load(*store_));
    }

    bench::Case as_case(std::string name, unsigned threads, Sharing sharing) {
        return {std::move(name), [=, this] {
                    return workload_.measure(*store_, threads, sharing, setup_.slice_ns);
                }};
    }
    void close() {
        if (const auto right =
                workload_.check_and_recover(std::move(store_), kind_.open, setup_.site);
            !right)
            throw_error(right.error().code, kind_.name + ": " + right.error().message);
    }

  private:
    const StoreKind kind_;
    const Setup& setup_;
    Workload workload_;
    std::unique_ptr<Store> store_;
};

}  // namespace

void compare_puts(benchmark::State& state, const Setup& setup, const std::vector<StoreKind>& kinds,
                  Distribution distribution, unsigned threads) {
    const Draws draws(setup.keys, distribution);
    std::deque<Subject> subjects;
    std::vector<bench::Case> cases;
    cases.reserve(kinds.size());
    for (const StoreKind& kind : kinds)
        cases.push_back(subjects.emplace_back(kind, setup, draws)
                            .as_case(kind.name, threads, Sharing::same_keys));
    bench::run_rounds(state, setup.run, cases);
    for (Subject& subject : subjects) subject.close();
}

void compare_threads(benchmark::State& state, const Setup& setup) {
    const Draws draws(setup.keys, Distribution::uniform);
    Subject subject({"cinnabar", open_cinnabar}, setup, draws);
    bench::run_rounds(state, setup.run,
                      {subject.as_case("two_threads", 2, Sharing::different_keys),
                       subject.as_case("one_thread", 1, Sharing::different_keys)});
    subject.close();
}

}  // namespace cinnabar::store_bench
