#include "verify/commit/campaign.hpp"

#include <algorithm>
#include <atomic>
#include <set>
#include <utility>

namespace cinnabar::cluster {

namespace {

Failure failure_of(Simulator& simulator, const Scenario& scenario, const std::string& where) {
    const Report again = simulator.play(scenario, true);
    return {where, again.wrong.what, time_line(again)};
}

void add(Counts& sum, const Counts& counts) {
    sum.messages += counts.messages;
    sum.crashes += counts.crashes;
    sum.cuts += counts.cuts;
    for (const auto& [path, times] : counts.paths) sum.paths[path] += times;
}

// Returns the reports of the runs up to the first that fails, or that was left out.
template <class Part, class Play>
std::vector<Part> until_failure(const ForEachRun& for_each, size_t count, const Play& play) {
    std::vector<Part> parts(count);
    std::atomic<size_t> failed = count;  // Some run that has failed, after which none is needed.
    for_each(count, [&](size_t run, Simulator& simulator) {
        if (run > failed) return;
        parts[run] = play(run, simulator);
        if (parts[run].failure) failed = run;
    });
    const auto last = std::ranges::find_if(
        parts, [](const Part& part) { return part.failure || part.runs == 0; });
    if (last != parts.end()) parts.erase(last + 1, parts.end());
    return parts;
}

}  // namespace

ForEachRun in_turn(Simulator& simulator) {
    return [&simulator](size_t count, const RunBody& body) {
        for (size_t run = 0; run < count; ++run) body(run, simulator);
    };
}

std::vector<std::string> SeedsReport::missing() const {
    std::vector<std::string> missing;
    for (const std::string& path : rare_paths())
        if (!counts.paths.contains(path)) missing.push_back(path);
    return missing;
}

SeedsReport run_seeds(const ForEachRun& for_each, const Seeds& seeds) {
    constexpr uint64_t kSeedsAtOnce = 4096;  // This bounds the memory for their reports.
    SeedsReport sum;
    for (uint64_t done = 0; done == sum.runs && done < seeds.count && !sum.failure;
         done += kSeedsAtOnce) {
        const auto play = [&](size_t run, Simulator& simulator) {
            const uint64_t seed = seeds.first + done + run;
            Scenario scenario = draw_scenario(seed, seeds.nodes, seeds.transactions);
            if (seeds.adapt) seeds.adapt(scenario);
            const Report report = simulator.play(scenario);
            return SeedsReport{1, report.committed, report.aborted, report.counts,
                               report.wrong
                                   ? failure_of(simulator, scenario, "seed " + std::to_string(seed))
                                   : Failure()};
        };
        for (const SeedsReport& one : until_failure<SeedsReport>(
                 for_each, std::min(kSeedsAtOnce, seeds.count - done), play)) {
            sum.runs += one.runs;
            sum.committed += one.committed;
            sum.aborted += one.aborted;
            add(sum.counts, one.counts);
            sum.failure = one.failure;
        }
    }
    return sum;
}

std::vector<Small> small_scenarios() {
    const auto one = [](uint32_t nodes, std::vector<Job> calls) {
        return Scenario{.nodes = nodes,
                        .transactions = {{Time{} + microseconds(1000), {{1}, 1, std::move(calls)}}},
                        .safe_from = Time{} + microseconds(100'000)};
    };
    const Job at_2{{2}}, at_3{{3}}, at_4{{4}};
    // Node 3 has no log.
    Scenario client{
        .nodes = 2,
        .clients = 1,
        .transactions = {{Time{} + microseconds(1000), {{3}, 0, {{{1}}, at_2}, {}, true}}},
        .safe_from = Time{} + microseconds(100'000)};
    Scenario registered = one(3, {at_2, at_3});
    registered.registers = true;
    return {{"1 calls 2", one(2, {at_2})},
            {"1 calls 2 and 3", one(3, {at_2, at_3})},
            {"1 calls 2, which calls 3", one(3, {{{2}, 1, {at_3}}})},
            {"1 calls 2, which calls 3 and does nothing itself", one(3, {{{2}, 0, {at_3}}})},
            {"1 calls 2 and 3, which both call 4", one(4, {{{2}, 1, {at_4}}, {{3}, 1, {at_4}}})},
            {"1 calls 2 and 3, and has it decided in a register", std::move(registered)},
            {"a client without a log calls 1 and 2 at once", std::move(client)}};
}

PlacesReport run_places(const ForEachRun& for_each, const Scenario& scenario, bool pairs) {
    PlacesReport sum;
    for_each(1, [&](size_t, Simulator& simulator) {
        sum.places = simulator.play(scenario).crash_points;
    });
    const auto play_from = [&](uint64_t first, Simulator& simulator) {
        PlacesReport part;
        const auto play = [&](const std::set<uint64_t>& at) {
            Scenario failing = scenario;
            failing.faults.crashes_at = at;
            const Report report = simulator.play(failing);
            ++part.runs;
            if (report.wrong) {
                std::string places = "power fails at crash point";
                for (const uint64_t place : at) places += " " + std::to_string(place);
                part.failure = failure_of(simulator, failing, places);
            }
            return report.crash_points;
        };
        const uint64_t places = play({first});
        for (uint64_t second = first + 1; pairs && second < places && !part.failure; ++second)
            play({first, second});
        return part;
    };
    for (const PlacesReport& part : until_failure<PlacesReport>(for_each, sum.places, play_from)) {
        sum.runs += part.runs;
        sum.failure = part.failure;
    }
    return sum;
}

}  // namespace cinnabar::cluster
