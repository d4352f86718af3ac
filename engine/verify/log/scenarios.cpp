#include "verify/log/scenarios.hpp"

#include <array>

#include "verify/log/scenario_bodies.hpp"

namespace cinnabar::trials {

namespace {

constexpr std::array kScenarios = {
    Scenario{"appending", "lazy and forced appends, low-water marks, segment recycling", appending},
    Scenario{"new_space", "the same in space that was never used", new_space},
    Scenario{"recycling", "the same in a log of two segments", recycling},
    Scenario{"killing", "process kill, recovery, power loss", killing},
    Scenario{"failing", "a failed msync, a restart, power loss", failing, Domain::page},
    Scenario{"failing_and_going_on", "a failed msync, after which the process continues",
             failing_and_going_on, Domain::page},
    Scenario{"failing_threads", "a failed msync while two streams are forced", failing_threads,
             Domain::page},
    Scenario{"sharing_syncs", "three threads force one stream each, with group commit",
             sharing_syncs, Domain::page},
    Scenario{"appending_during_a_sync", "an append that a sync in progress does not cover",
             appending_during_a_sync, Domain::page},
    Scenario{"reviving", "power loss, recovery, an append, power loss", reviving},
    Scenario{"two_threads", "two threads append to a shared stream", two_threads},
    Scenario{"three_threads", "three threads, short records", three_threads},
    Scenario{"group_forcing", "three threads, each forcing after its appends", group_forcing},
    Scenario{"overtaken", "three threads, one of them slow", overtaken},
    Scenario{"crossing_threads", "three threads, long records", crossing_threads},
    Scenario{"batching_threads", "two threads append batches", batching_threads},
    Scenario{"killed_threads", "process kill with three threads, more appends, power loss",
             killed_threads},
    Scenario{"reviving_threads", "three threads, power loss, recovery, more appends, power loss",
             reviving_threads},
    Scenario{"carrying", "one thread relocates a record, another forces it", carrying},
    Scenario{"killed_appending",
             "process kill at each point of an append, more appends, power loss", killed_appending},
    Scenario{"killed_opening", "process kill while spare segments are prepared", killed_opening},
    Scenario{"killed_releasing", "process kill while a low-water mark is raised", killed_releasing},
    Scenario{"killed_erasing", "power loss, process kill during recovery, more appends, power loss",
             killed_erasing},
    Scenario{"killed_renewing", "the same with segments after the recovered end of the log",
             killed_renewing},
    Scenario{"preparing_twice", "two power losses while one segment is prepared", preparing_twice},
    Scenario{"recovering", "power loss during recovery", recovering},
    Scenario{"closing", "a clean close, power loss, bit rot", closing},
    Scenario{"releasing_too_far", "a low-water mark above the durable LSN", releasing_too_far},
    Scenario{"reading_what_is_released", "a reader on a released segment",
             reading_what_is_released},
    Scenario{"full_log", "reserved space in a full log, after a crash", full_log},
    Scenario{"reserving", "outcomes, a checkpoint and a low-water mark in a full log", reserving},
    Scenario{"carrying_forward", "live records relocated out of the oldest segment",
             carrying_forward},
    Scenario{"many_lives", "10 000 runs of one record, each ended by a power loss", many_lives},
    Scenario{"in_doubt", "10 000 runs with an in-doubt record, in a full log", in_doubt},
    Scenario{"on_a_weaker_medium", "one run in the byte domain, the next in a weaker domain",
             on_a_weaker_medium, Domain::cache_line},
    Scenario{"in_space_of_another_pool", "appending over frames of another pool",
             in_space_of_another_pool},
    Scenario{"in_space_of_long_ago", "appending over frames that are 2^32 generations old",
             in_space_of_long_ago},
    Scenario{"damaging", "bit rot and misdirected writes", damaging},
    Scenario{"large_segments", "appending in new segments of 1 MiB", large_segments},
    Scenario{"two_streams", "process kill and repeated power loss, with two streams", two_streams},
    Scenario{"two_services", "recycling under the low-water marks of two services", two_services},
    Scenario{"over_old_bytes", "appending over ones, noise and half-overwritten frames",
             over_old_bytes},
    Scenario{"large_records", "large records: appended, streamed and relocated", large_records},
    Scenario{"atomic_batches", "atomic batches within and across segments", atomic_batches},
    Scenario{"abandoning", "streamed records that are abandoned or fill the log", abandoning},
    Scenario{"threads_in_runs", "two threads append atomic batches and streamed records",
             threads_in_runs},
    Scenario{"interrupted_runs", "a crash in a batch or large record, appends, power loss",
             interrupted_runs},
    Scenario{"truncating", "truncations and appends", truncating},
    Scenario{"interrupted_truncation", "a crash in a truncation, an append, power loss",
             interrupted_truncation},
    Scenario{"growing", "power loss or process kill while segments are added", growing},
    Scenario{"mirroring", "power loss with a mirror, with and without the loss of either file",
             mirroring},
    Scenario{"interrupted_mirroring", "a crash with a mirror, an append, power loss",
             interrupted_mirroring},
    Scenario{"requesting_forces", "forces of two streams that the pool's forcer makes",
             requesting_forces, Domain::page},
    Scenario{"sharing_spares", "neighbouring segments that share their syncs", sharing_spares,
             Domain::page},
    Scenario{"losing_the_tail", "the newest records vanish after a process kill or a clean close",
             losing_the_tail},
};

}  // namespace

std::span<const Scenario> scenarios() {
    return kScenarios;
}

const Scenario* find_scenario(std::string_view name) {
    for (const Scenario& scenario : kScenarios)
        if (scenario.name == name) return &scenario;
    return nullptr;
}

}  // namespace cinnabar::trials
