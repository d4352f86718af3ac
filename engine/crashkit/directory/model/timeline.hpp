// The fault model applied to a recording: when each change becomes durable, which changes cannot
// survive without which others, and where the crash points are. reference/CRASH_DIRECTORY_RULES.md
// has the rules and their sources.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <set>
#include <span>
#include <string_view>
#include <vector>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

class Timeline {
  public:
    // `inserted` are the syncs of a fix. The recording outlives the timeline.
    Timeline(const Recording& recording, FileModel model, std::span<const Sync> inserted = {});

    // For a fix: the change is made in a temporary file, whose durable rename is at this time.
    void hide_until(size_t change, Time time);

    const Recording& recording() const { return recording_; }
    const std::vector<Time>& crash_points() const { return crash_points_; }
    // The number of crash points up to and at this time.
    size_t points_until(Time time) const {
        return static_cast<size_t>(std::ranges::upper_bound(crash_points_, time) -
                                   crash_points_.begin());
    }
    Time end() const { return time_of(recording_.calls.size()); }
    // The length of the output before a crash at that time.
    uint64_t printed_by(Time time) const;
    std::string_view output_before(Time time) const {
        return std::string_view(recording_.output).substr(0, printed_by(time));
    }

    // The change survives every crash after this time.
    Time durable_at(size_t change) const { return durable_at_[change]; }
    // False for an intermediate size that this model cannot leave, and for a hidden change.
    bool is_possible(size_t index) const;
    // Removes from `chosen` the changes that cannot survive without one that is lost. `pending`
    // lists indexes of changes in program order, and `chosen` has an element for each.
    void enforce_order(std::span<const uint32_t> pending, std::vector<bool>& chosen) const;

  private:
    class Durability;
    static constexpr uint32_t kNone = UINT32_MAX;

    void find_predecessors();
    void find_crash_points(std::span<const Sync> syncs);

    const Recording& recording_;
    const bool is_ext4_;
    // For each change, the directory operations and resizes that it survives only after.
    std::vector<std::array<uint32_t, 3>> predecessors_;
    std::vector<Time> durable_at_;
    std::set<size_t> hidden_;
    std::vector<Time> crash_points_;
};

}  // namespace cinnabar::crash::directory
