// A loaded store with its history, as one of those that a case compares.
#pragma once

#include <deque>
#include <filesystem>

#include "store/cases.hpp"

namespace cinnabar::store_bench {

// The calls throw Error.
class Subject {
  public:
    // The store gets a folder of its own.
    Subject(StoreKind kind, const Setup& setup, const Draws& draws)
        : kind_(std::move(kind)), site_(setup.site), workload_(draws) {
        site_.directory += "/" + kind_.name;
        std::filesystem::create_directory(site_.directory);
        store_ = value_of(kind_.open(site_));
        value_of(workload_.load(*store_));
        value_of(store_->checkpoint());
    }

    const std::string& name() const { return kind_.name; }
    Store& store() { return *store_; }
    Workload& workload() { return workload_; }

    // Checks the store, closes it, and checks what it recovers.
    void close() {
        if (const auto right = workload_.check_and_recover(std::move(store_), kind_.open, site_);
            !right)
            throw_error(right.error().code, kind_.name + ": " + right.error().message);
    }

  private:
    const StoreKind kind_;
    Site site_;
    Workload workload_;
    std::unique_ptr<Store> store_;
};

// Loads the stores, runs rounds with a slice of each, and checks the stores.
inline bench::Samples compare_stores(benchmark::State& state, const Setup& setup,
                                     const std::vector<StoreKind>& kinds, Distribution distribution,
                                     const std::function<bench::Sample(Subject&)>& slice,
                                     bool warms_up = true) {
    const Draws draws(setup.keys, distribution);
    std::deque<Subject> subjects;
    std::vector<bench::Case> cases;
    cases.reserve(kinds.size());
    for (const StoreKind& kind : kinds) {
        Subject* const subject = &subjects.emplace_back(kind, setup, draws);
        cases.push_back({kind.name, [&slice, subject] { return slice(*subject); }});
    }
    bench::Samples samples = bench::run_rounds(state, setup.run, cases, warms_up);
    for (Subject& subject : subjects) subject.close();
    return samples;
}

}  // namespace cinnabar::store_bench
