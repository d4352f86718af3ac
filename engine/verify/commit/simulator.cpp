#include "verify/commit/simulator.hpp"

#include <stdlib.h>
#include <unistd.h>

#include <chrono>
#include <span>
#include <utility>

#include "base/check.hpp"

namespace cinnabar::cluster {

namespace {

// Once all nodes are up, each must learn every outcome within this time. A node does not notice
// that the register is back, so with one the longest backoff applies, twice. The same holds for
// sessions that are opened only for a message.
constexpr std::chrono::seconds kUntilKnown{1}, kUntilKnownLate{21};
// By then the coordinators have also given up on the nodes that will never acknowledge.
constexpr std::chrono::minutes kUntilSettled{10};

// In memory, where there is some: the disks are simulated anyway.
std::filesystem::path make_folder() {
    std::error_code error;
    const bool has_memory = std::filesystem::is_directory("/dev/shm", error);
    const auto parent = has_memory ? "/dev/shm" : std::filesystem::temp_directory_path();
    std::string name =
        (parent / ("cinnabar-cluster." + std::to_string(::getpid()) + ".XXXXXX")).string();
    CNB_CHECK(::mkdtemp(name.data()) != nullptr);
    return name;
}

}  // namespace

Simulator::Simulator() : folder_(make_folder()) {}

Simulator::~Simulator() {
    disks_.clear();
    std::error_code ignored;
    std::filesystem::remove_all(folder_, ignored);
}

Report Simulator::play(const Scenario& scenario, bool tells) {
    std::vector<std::unique_ptr<Disk>>& disks = disks_[scenario.domain];
    const std::string kind = scenario.domain == Domain::page ? "disk-" : "memory-";
    while (disks.size() < scenario.nodes)
        disks.push_back(std::make_unique<Disk>(folder_ / (kind + std::to_string(disks.size() + 1)),
                                               scenario.domain));
    World world(scenario.seed);
    if (tells) world.tell_story();
    Cluster cluster(world, std::span(disks).first(scenario.nodes), scenario);
    cluster.run(scenario.safe_from);
    const uint64_t crash_points = cluster.crash_points();
    cluster.end_faults();
    if (!scenario.away.empty()) {
        cluster.take_away(scenario.away);
        cluster.run(world.now() + kUntilSettled);
        cluster.check_who_waits();
        cluster.bring_back();
    }
    cluster.run(world.now() +
                (scenario.registers || scenario.make_network ? kUntilKnownLate : kUntilKnown));
    cluster.check_outcomes_are_known();
    cluster.run(world.now() + kUntilSettled);
    cluster.check();
    const uint64_t committed = cluster.truth().count(Outcome::committed);
    const uint64_t aborted = cluster.truth().count(Outcome::aborted);
    cluster.go_on_everywhere();
    cluster.restart_all();
    cluster.run(world.now() + kUntilSettled);
    cluster.check();
    cluster.forget_mismatches();
    return {.wrong = cluster.truth().wrong(),
            .committed = committed,
            .aborted = aborted,
            .crash_points = crash_points,
            .counts = cluster.counts(),
            .story = world.story()};
}

std::vector<std::string> time_line(const Report& report) {
    std::vector<std::string> lines;
    for (const Line& line : report.story)
        if (!report.wrong.tid || !line.tid || line.tid == report.wrong.tid)
            lines.push_back(text_of(line));
    return lines;
}

}  // namespace cinnabar::cluster
