// The machine, the build and the media of a run.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "harness/clock.hpp"
#include "harness/place.hpp"
#include "harness/statistics.hpp"

namespace cinnabar::bench {

struct MediumKind {
    Domain domain = Domain::page;
    bool emulated = false;         // It is treated as persistent memory, and is not.
    bool may_be_volatile = false;  // As in MediumInfo.
};

struct Environment {
    std::string cpu, kernel;
    std::string began;     // The date and time, in UTC.
    std::string governor;  // It is "unknown" where it cannot be read.
    std::string compiler, build_type, version, checksum_path, clock;
    double timer_ns = 0;       // The clock adds this to each timed operation.
    double timer_step_ns = 0;  // Readings differ by multiples of this.
    uint32_t cores = 0;
    bool pinned = false;
    MediumPlace medium;
    std::optional<MediumPlace> disk;
    MediumKind floor;  // What bare stores would find: `emulated` unless it is persistent memory.
    Emulate emulate = Emulate::no;
    ModelledLatency modelled;
    double seconds = 0;
    bool has_own_warnings = false;  // The report itself says whether the medium is durable.

    // Notes where the run's logs are, and what they have found there.
    void note_medium(const Scratch& scratch, const MediumInfo& found);
    // For a benchmark whose logs in memory always emulate persistent memory.
    void note_emulated_or_disk(const Scratch& scratch, bool is_on_disk);
    // Returns whether bare stores reach persistent memory, real or emulated.
    bool has_direct_stores() const { return !floor.emulated || emulate != Emulate::no; }
};

// The number of processors that this process may run on.
unsigned cores_allowed();
// Returns all that does not depend on the run.
Environment find_environment(const Clock& clock);

// Lines that describe the machine, each medium as it really is, and the checksum path.
std::vector<std::string> labels_of(const Environment& environment);
std::string medium_name(const Environment& environment);
Json to_json(const Environment& environment);

}  // namespace cinnabar::bench
