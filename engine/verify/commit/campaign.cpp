#include "verify/commit/campaign.hpp"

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

}  // namespace

std::vector<std::string> SeedsReport::missing() const {
    std::vector<std::string> missing;
    for (const std::string& path : rare_paths())
        if (!counts.paths.contains(path)) missing.push_back(path);
    return missing;
}

SeedsReport run_seeds(Simulator& simulator, const Seeds& seeds) {
    SeedsReport sum;
    for (uint64_t seed = seeds.first; sum.runs < seeds.count && !sum.failure; ++seed) {
        const Scenario scenario = draw_scenario(seed, seeds.nodes, seeds.transactions);
        const Report report = simulator.play(scenario);
        ++sum.runs;
        sum.committed += report.committed;
        sum.aborted += report.aborted;
        add(sum.counts, report.counts);
        if (report.wrong)
            sum.failure = failure_of(simulator, scenario, "seed " + std::to_string(seed));
        if (seeds.look && !seeds.look(sum.runs)) break;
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

PlacesReport run_places(Simulator& simulator, const Scenario& scenario, bool pairs) {
    PlacesReport result{.places = simulator.play(scenario).crash_points};
    const auto play = [&](const std::set<uint64_t>& at) {
        Scenario failing = scenario;
        failing.faults.crashes_at = at;
        const Report report = simulator.play(failing);
        ++result.runs;
        if (report.wrong) {
            std::string places = "power fails at crash point";
            for (const uint64_t place : at) places += " " + std::to_string(place);
            result.failure = failure_of(simulator, failing, places);
        }
        return report.crash_points;
    };
    for (uint64_t first = 0; first < result.places; ++first) {
        const uint64_t places = play({first});
        for (uint64_t second = first + 1; pairs && second < places && !result.failure; ++second)
            play({first, second});
        if (result.failure) break;
    }
    return result;
}

}  // namespace cinnabar::cluster
