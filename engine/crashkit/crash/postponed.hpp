// Crash points whose search continues after the workload has ended. Each one keeps its pending
// stores and the lines of memory that changed since the previous one, so the memory needed grows
// with what the workload stores and not with the size of its file.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <unordered_set>
#include <utility>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/sim/pending_line.hpp"
#include "crashkit/sim/sectors.hpp"

namespace cinnabar::crash {

// What the search knows of one crash point, apart from the memory and its pending stores.
struct CrashPoint {
    uint64_t number = 0;
    uint32_t shape = 0;  // Recorder::shape()
    size_t trace_events = 0;
    size_t lines_printed = 0;
    uint64_t bytes_printed = 0;
    double states_log10 = 0;
    std::optional<sim::SectorView> by_sectors = {};  // for a file on a disk
    uint64_t tried = 0;
    std::unordered_set<uint64_t> hashes = {};  // of the images that were tried
    // The number of the violation that each verdict at this crash point belongs to.
    std::map<std::pair<ViolationKind, std::string>, size_t> known = {};
};

class Postponed {
  public:
    struct Entry {
        CrashPoint point;
        std::string where;
        sim::PendingLines pending;
        bool is_finished = false;
    };

    // Copies a crash point. Returns false if the entries would then take more than about
    // `bytes_max`. `live` has the same size in every call.
    bool add(const CrashPoint& point, const std::string& where, const sim::PendingLines& pending,
             std::span<const std::byte> live, uint64_t bytes_max);

    // Visits each unfinished entry in order, with the memory as it was at that crash point.
    using Visit = std::function<void(Entry& entry, std::span<const std::byte> live)>;
    void for_each(const Visit& visit);

  private:
    // The XOR of the old and new content of each changed line. Applying it twice undoes it.
    using Delta = std::vector<std::pair<uint64_t, sim::Line>>;
    void apply(const Delta& delta);

    std::vector<std::pair<Entry, Delta>> entries_;
    std::vector<std::byte> live_;  // as at the last entry
    uint64_t bytes_ = 0;
};

}  // namespace cinnabar::crash
