// One run of a benchmark: its cases, their interleaved rounds, and its report.
//
// The machine's speed changes during a run. So cases that are compared take turns in short slices,
// and their ratio is taken within each round.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "harness/clock.hpp"
#include "harness/environment.hpp"
#include "harness/errors.hpp"
#include "harness/progress.hpp"
#include "harness/stop.hpp"
#include "harness/table.hpp"

namespace cinnabar::bench {

// The options that most benchmarks have.
struct Options {
    std::string directory = {};           // Empty: where the most room is, memory first.
    std::string disk_directory = {};      // The same, on a disk.
    std::optional<Emulate> emulate = {};  // See Scratch::emulate().
    bool quick = false;
    uint32_t rounds = 0;  // 0: the default.

    uint32_t round_count(uint32_t usual = 9) const {
        return rounds != 0 ? rounds : quick ? 3 : usual;
    }
};

// What one slice has measured: a time or a rate, and perhaps further figures.
struct Sample {
    // NOLINTNEXTLINE(google-explicit-constructor): most slices return one number.
    Sample(double main, std::map<std::string, double> more = {}) : figures(std::move(more)) {
        figures[""] = main;
    }
    std::map<std::string, double> figures;
};

struct Case {
    std::string name;
    std::function<Sample()> slice;
};

class Samples {
  public:
    void add(const std::string& name, const Sample& sample);
    // Returns the main figure of a case, or a further one.
    Series of(const std::string& name, const std::string& figure = "") const;
    // Returns the quartiles of the ratios of two cases' main figures.
    Quartiles ratio(const std::string& name, const std::string& to) const {
        return quartiles(of(name) / of(to));
    }

  private:
    std::map<std::pair<std::string, std::string>, std::vector<double>> values_;
};

struct Rounds {
    uint32_t count = 0;
    bool warms_up = false;               // Then a round that does not count comes first.
    std::function<bool()> goes_on = {};  // It is asked before each round that counts.
};

// The spread of several series, each relative to its own median.
class Noise {
  public:
    void add(const Series& values);
    Quartiles spread() const { return quartiles(relative_); }

  private:
    std::vector<double> relative_;
};
// Returns nothing if the quartiles are close. `whose` is as in "the floor's".
std::optional<std::string> noise_warning(const Quartiles& spread, const std::string& whose);

struct Report {
    Json json;
    std::string text;
    std::string failure = {};  // If it is not empty, it says which check of the results has failed.
};

class Run {
  public:
    explicit Run(Progress& progress) : progress_(progress) {}

    const Clock& clock() const { return clock_; }
    Environment& environment() { return environment_; }
    double seconds() const { return (now_us() - began_us_) / 1e6; }

    // For the progress: so many calls of interleave() will follow.
    void expect_comparisons(size_t count) { expected_ = count; }
    void count_comparison() { ++done_; }  // For one that runs in a child.
    // Runs a slice of each case in every round. Another case begins each pair of rounds, and every
    // other round runs backwards, so that no case always follows the same one.
    Samples interleave(const std::string& what, const std::vector<Case>& cases,
                       const Rounds& rounds);

    // Adds the schema, the environment and the noise to the JSON, and what they say to the text,
    // which it fits to 80 columns.
    Report report(Json json, const std::string& text, std::string failure = {});

  private:
    const StopBySignal stop_;
    Progress& progress_;
    const double began_us_ = now_us();
    const Clock clock_ = Clock::calibrated();
    Environment environment_ = find_environment(clock_);
    size_t expected_ = 1, done_ = 0;
    Noise noise_;
};

// Returns what `body` returns for a new Run, or the error that it throws. Meanwhile SIGINT, SIGTERM
// and SIGHUP end the run with the error `failed`.
template <class Body>
auto run_benchmark(Progress& progress, const Body& body) {
    Run run(progress);
    auto result = catch_errors([&] { return body(run); });
    // A terminal's signal also ends child processes, so it may be the cause of another error.
    if (!result && is_stopped()) result = fail(catch_errors([] { throw_if_stopped(); }).error());
    return result;
}

}  // namespace cinnabar::bench
