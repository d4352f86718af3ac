// The states that a crash at one time can leave, in the form that the explorer and the reducer
// work on. They see an image of cache lines, which here only selects changes:
//
//   - Eight adjacent sectors of a file are the eight words of a line, and are independent.
//   - The size of a file is a line whose stores survive in order.
//   - Each directory operation is a line with one store.
//
// A store writes the number of its change, and a word selects its changes up to that number.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "crashkit/directory/model/directory_state.hpp"
#include "crashkit/directory/model/timeline.hpp"
#include "crashkit/explain/replay.hpp"
#include "crashkit/sim/image.hpp"
#include "crashkit/sim/pending_line.hpp"

namespace cinnabar::crash::directory {

class CrashPoint {
  public:
    // The timeline outlives it.
    CrashPoint(const Timeline& timeline, Time time);
    CrashPoint(const CrashPoint&) = delete;
    CrashPoint& operator=(const CrashPoint&) = delete;

    Time time() const { return time_; }
    const sim::PendingLines& lines() const { return lines_; }
    // Only the lines of directory operations, or those of sizes too.
    sim::PendingLines metadata_lines(bool with_sizes) const;
    // The image in which everything survives.
    std::span<const std::byte> newest() const { return newest_; }
    sim::Image& image() { return image_; }

    // The indexes of the changes that are not durable, and for each whether the image keeps it.
    const std::vector<uint32_t>& pending() const { return pending_; }
    std::vector<bool> survivors() const;
    DirectoryState state() const;
    bool loses(size_t change) const;
    // Makes the image in which these changes are lost, and those that cannot survive without them.
    void lose(const std::function<bool(uint32_t change)>& is_lost);
    // What the image holds, and the reverse.
    explain::Lines selection() const;
    void select(const explain::Lines& selection);
    // Deselects the directory operations that are lost only because an earlier one is. The state
    // stays the same, and a reduction can then blame the later operation alone.
    void deselect_dependents();

    // The index of the change that a store has written into this word.
    static size_t change_in(const sim::Unit& unit, size_t word) { return unit.value[word] - 1; }

  private:
    struct Word {
        uint32_t line = 0;
        uint32_t word = 0;
    };

    void select_changes();
    void make_lines();

    const Timeline& timeline_;
    const Time time_;
    DirectoryState durable_;
    std::vector<uint32_t> pending_;
    std::vector<Word> words_;  // for each pending change
    sim::PendingLines lines_;
    std::vector<std::byte> newest_;
    std::vector<std::byte> memory_;
    sim::Image image_{std::span<std::byte>()};
};

}  // namespace cinnabar::crash::directory
