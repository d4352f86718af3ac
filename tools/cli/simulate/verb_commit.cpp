// cinnabar simulate commit: transactions over real nodes, logs and pools, while everything fails
// that can.
#include <algorithm>
#include <chrono>
#include <cmath>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <span>
#include <utility>

#include "commit/mutant.hpp"
#include "harness/progress.hpp"
#include "jobs.hpp"
#include "option_checks.hpp"
#include "os/interruption.hpp"
#include "output.hpp"
#include "pool_options.hpp"
#include "results.hpp"
#include "simulate_verbs.hpp"
#include "source_commit.hpp"
#include "verify/commit/campaign.hpp"

namespace cinnabar::tool {

namespace {

using cluster::Failure;

struct CommitVerb {
    std::optional<uint64_t> seed;
    uint64_t seeds = 2000;
    uint32_t nodes = 5;
    uint32_t transactions = 50;
    uint32_t jobs = 0;
    bool story = false;
    std::string broken;
    std::string json_file;
};

struct Places {
    std::string_view name;
    cluster::PlacesReport report;
};

struct Results {
    cluster::SeedsReport seeds;
    std::vector<Places> places;
    double seconds = 0;  // of the seeds
};

// Spreads runs over threads, each with a simulator that no other one uses meanwhile.
class Simulators {
  public:
    explicit Simulators(uint32_t jobs) : jobs_(jobs) {}

    // `on_done` is called after each run, one call at a time.
    cluster::ForEachRun for_each(const std::function<void()>& on_done) {
        return [this, on_done](size_t count, const cluster::RunBody& body) {
            for_each_item(jobs_, count, [&](size_t run) {
                if (os::Interruption::has_come()) return;
                std::list<cluster::Simulator> own = take();
                body(run, own.front());
                const std::lock_guard lock(mutex_);
                idle_.splice(idle_.begin(), own);
                on_done();
            });
        };
    }

  private:
    std::list<cluster::Simulator> take() {
        std::list<cluster::Simulator> own;
        const std::lock_guard lock(mutex_);
        if (idle_.empty()) idle_.emplace_back();
        own.splice(own.begin(), idle_, idle_.begin());
        return own;
    }

    const uint32_t jobs_;
    std::mutex mutex_;
    std::list<cluster::Simulator> idle_;
};

Results run(const CommitVerb& verb) {
    Results results;
    const os::Interruption interruption;  // The simulators have pools to remove.
    Simulators simulators(verb.jobs);
    if (!verb.seed)
        for (const cluster::Small& small : cluster::small_scenarios())
            results.places.push_back(
                {small.name, cluster::run_places(simulators.for_each([] {}), small.scenario)});
    bench::TerminalProgress progress;
    const uint64_t count = verb.seed ? 1 : verb.seeds;
    uint64_t runs = 0;
    const auto show = [&] {
        if (++runs % 100 == 0)
            progress.at(static_cast<double>(runs) / static_cast<double>(count),
                        std::to_string(runs) + " runs");
    };
    const auto begin = std::chrono::steady_clock::now();
    results.seeds = cluster::run_seeds(
        simulators.for_each(show), {verb.seed.value_or(1), count, verb.nodes, verb.transactions});
    results.seconds =
        std::chrono::duration<double>(std::chrono::steady_clock::now() - begin).count();
    return results;
}

// One run. Its pools are gone before anybody reads of it, who may stop to.
cluster::Report tell(const CommitVerb& verb) {
    const os::Interruption interruption;
    return cluster::Simulator().play(
        cluster::draw_scenario(verb.seed.value_or(1), verb.nodes, verb.transactions), true);
}

std::vector<Failure> failures_of(const Results& results) {
    std::vector<Failure> failures;
    for (const Places& places : results.places)
        if (places.report.failure) failures.push_back(places.report.failure);
    if (results.seeds.failure) failures.push_back(results.seeds.failure);
    return failures;
}

// A campaign that never took a rare path has not seen what it is for.
std::vector<std::string> missing_of(const CommitVerb& verb, const Results& results) {
    const bool is_whole = !verb.seed && verb.seeds >= CommitVerb{}.seeds;
    return is_whole && verb.broken.empty() && !results.seeds.failure ? results.seeds.missing()
                                                                     : std::vector<std::string>{};
}

std::string text_of(const CommitVerb& verb, const Results& results) {
    std::string text;
    for (const auto& [name, report] : results.places)
        text += "power fails at each of " + std::to_string(report.places) +
                " crash points, and at every pair: " + std::string(name) + ": " +
                count_text(report.runs, "run") + (report.failure ? ", VIOLATION" : ", clean") +
                "\n";
    const cluster::SeedsReport& seeds = results.seeds;
    const cluster::Counts& counts = seeds.counts;
    text += count_text(seeds.runs, "run") + " of " + std::to_string(verb.nodes) + " nodes and " +
            count_text(verb.transactions, "transaction") +
            (seeds.failure ? ": VIOLATION" : ": clean") + "; " +
            std::to_string(std::lround(60 * static_cast<double>(seeds.runs) / results.seconds)) +
            " runs per minute\n" + "  committed " + std::to_string(seeds.committed) + ", aborted " +
            std::to_string(seeds.aborted) + "; power failed " + std::to_string(counts.crashes) +
            " times, sessions broke " + std::to_string(counts.cuts) + " times; " +
            std::to_string(counts.messages) + " messages\n";
    for (const auto& [path, times] : counts.paths)
        text += "  " + path + ": " + std::to_string(times) + "\n";
    for (const std::string& path : missing_of(verb, results))
        text += "  NOT COVERED: " + path + "\n";
    for (const Failure& failure : failures_of(results)) {
        text +=
            "\n" + failure.where + ": " + failure.what + "\n  source: " + source_commit() + "\n";
        for (const std::string& line : failure.time_line) text += line + "\n";
    }
    return text;
}

Json json_of(const CommitVerb& verb, const Results& results) {
    Json json = document();
    json["source"] = source_commit();
    json["nodes"] = verb.nodes;
    json["transactions_per_run"] = verb.transactions;
    json["first_seed"] = verb.seed.value_or(1);
    json["runs"] = results.seeds.runs;
    json["seconds"] = results.seconds;
    json["committed"] = results.seeds.committed;
    json["aborted"] = results.seeds.aborted;
    json["power_failures"] = results.seeds.counts.crashes;
    json["broken_sessions"] = results.seeds.counts.cuts;
    json["messages"] = results.seeds.counts.messages;
    json["paths"] = results.seeds.counts.paths;
    json["paths_never_taken"] = missing_of(verb, results);
    for (const auto& [name, report] : results.places)
        json["places"].push_back(
            {{"scenario", name}, {"places", report.places}, {"runs", report.runs}});
    json["failures"] = Json::array();
    for (const Failure& failure : failures_of(results))
        json["failures"].push_back(
            {{"where", failure.where}, {"what", failure.what}, {"time_line", failure.time_line}});
    return json;
}

// False: there is no such mutant.
bool switch_on(const std::string& name) {
    const auto found = std::ranges::find(commit::kMutantNames, name);
    if (found == commit::kMutantNames.end()) return false;
    commit::switched_on = static_cast<commit::Mutant>(found - commit::kMutantNames.begin());
    return true;
}

std::string mutant_names() {
    std::string names;
    for (const std::string_view name : std::span(commit::kMutantNames).subspan(1))
        names += (names.empty() ? "" : ", ") + std::string(name);
    return names;
}

ExitCode simulate_commit(const CommitVerb& verb) {
    const bool json = verb.json_file == "-";
    if (!verb.broken.empty() && !switch_on(verb.broken))
        return end_with(
            Error{Errc::invalid_argument,
                  "unknown mutant '" + verb.broken + "'; choose from: " + mutant_names(),
                  {},
                  {}},
            json);
    if (auto ok = check_results(verb.json_file); !ok) return end_with(ok.error(), false);
    if (verb.story) {
        const cluster::Report report = tell(verb);
        for (const cluster::Line& line : report.story) put_line(text_of(line));
        return end_with(report.wrong ? ExitCode::violation : ExitCode::ok, false);
    }
    const Results results = run(verb);
    if (!json) put_report(text_of(verb, results));
    const ExitCode code = write_results(json_of(verb, results).dump(1) + "\n", verb.json_file);
    if (code != ExitCode::ok) return code;
    const bool is_clean = failures_of(results).empty() && missing_of(verb, results).empty();
    if (!is_clean) say("a violation was found, or a path was not covered; see the report");
    return end_with(is_clean ? ExitCode::ok : ExitCode::violation, json);
}

}  // namespace

void add_simulate_commit(CLI::App& program, Chosen& chosen) {
    auto* app = program.add_subcommand(
        "commit",
        "Run transactions under power failures, broken sessions and full logs, and check that all "
        "nodes agree on each outcome: about half a minute");
    auto verb = std::make_shared<CommitVerb>();
    auto* seeds =
        app->add_option("--seeds", verb->seeds, "Number of runs, with seeds from 1 [2000]")
            ->check(number_from(1))
            ->type_name("N");
    auto* seed = app->add_option("--seed", verb->seed, "Run only this seed")
                     ->check(number_from(0))
                     ->type_name("S")
                     ->excludes(seeds);
    app->add_option("--nodes", verb->nodes, "[5]")->check(number_between(1, 99))->type_name("N");
    app->add_option("--transactions", verb->transactions, "Transactions per run [50]")
        ->check(number_between(1, 10'000))
        ->type_name("N");
    app->add_flag("--story", verb->story, "Print every event of the run")->needs(seed);
    app->add_option("--break", verb->broken,
                    "Enable a mutant (an injected bug), to see what a violation looks like; NAME "
                    "is one of " +
                        mutant_names())
        ->type_name("NAME");
    add_jobs_option(*app, verb->jobs);
    add_results_option(*app, verb->json_file);
    run_when_chosen(*app, chosen, [verb] { return simulate_commit(*verb); });
}

}  // namespace cinnabar::tool
