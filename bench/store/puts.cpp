// The rate of transactions of four puts: against other stores, and against fewer threads.
#include <deque>

#include "store/cases.hpp"
#include "store/cinnabar_store.hpp"
#include "store/rounds.hpp"

namespace cinnabar::store_bench {
namespace {

// A loaded store with its history. Its errors name the store.
class Subject {
  public:
    Subject(StoreKind kind, const Setup& setup, const Draws& draws)
        : kind_(std::move(kind)), setup_(setup), workload_(draws) {}

    Result<void> open() {
        return named(kind_.open(setup_.site).and_then([&](std::unique_ptr<Store> store) {
            store_ = std::move(store);
            return workload_.load(*store_);
        }));
    }
    Contender contender(std::string name, unsigned threads, Sharing sharing) {
        return {std::move(name), [=, this] {
                    return named(workload_.measure(*store_, threads, sharing, setup_.slice_ns));
                }};
    }
    Result<void> close() {
        return named(workload_.check_and_recover(std::move(store_), kind_.open, setup_.site));
    }

  private:
    template <class T>
    Result<T> named(Result<T> result) const {
        if (!result) result.error().message.insert(0, kind_.name + ": ");
        return result;
    }

    const StoreKind kind_;
    const Setup& setup_;
    Workload workload_;
    std::unique_ptr<Store> store_;
};

}  // namespace

Result<void> compare_puts(benchmark::State& state, const Setup& setup,
                          const std::vector<StoreKind>& kinds, Distribution distribution,
                          unsigned threads) {
    const Draws draws(setup.keys, distribution);
    std::deque<Subject> subjects;
    std::vector<Contender> contenders;
    for (const StoreKind& kind : kinds) {
        Subject& subject = subjects.emplace_back(kind, setup, draws);
        if (auto opened = subject.open(); !opened) return opened;
        contenders.push_back(subject.contender(kind.name, threads, Sharing::same_keys));
    }
    if (auto done = run_rounds(state, contenders, setup.stop); !done) return done;
    for (Subject& subject : subjects)
        if (auto right = subject.close(); !right) return right;
    return {};
}

Result<void> compare_threads(benchmark::State& state, const Setup& setup) {
    const Draws draws(setup.keys, Distribution::uniform);
    Subject subject({"cinnabar", open_cinnabar}, setup, draws);
    const std::array contenders = {subject.contender("two_threads", 2, Sharing::different_keys),
                                   subject.contender("one_thread", 1, Sharing::different_keys)};
    return subject.open()
        .and_then([&] { return run_rounds(state, contenders, setup.stop); })
        .and_then([&] { return subject.close(); });
}

}  // namespace cinnabar::store_bench
