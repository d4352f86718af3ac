// The runs of a pool's writers, by which a restore proves that a backup and an archive are of one
// history.
//
// A pool that has an archive draws a random id at each open for writing, and the archive records
// which run that one followed. A rollback or a clone gives one run two successors. Records cannot
// show that where a truncation has erased them, or where they were never archived.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace cinnabar::log {

using StreamEnds = std::map<uint32_t, uint64_t>;  // LSNs by stream number.

struct WriterRun {
    uint64_t id = 0;
    uint64_t parent = 0;  // 0: it is the first.
    // The pool's last stream number and the ends of its streams when the run began.
    uint64_t last_stream = 0;
    StreamEnds start;

    // A line of the archive's file 'runs', without the newline.
    std::string line() const;
    static std::optional<WriterRun> from_line(const std::string& line);

    // Whether the streams had reached these ends when the run began.
    bool began_after(const StreamEnds& ends) const;
};
using WriterRuns = std::map<uint64_t, WriterRun>;  // By id.

enum class Kinship : uint8_t { same_history, unproved, other_history };

// Relates archived segments to one backup.
class Lineage {
  public:
    Lineage(WriterRuns runs, uint64_t backup_run, StreamEnds backup_ends);
    Lineage(const Lineage&) = delete;
    Lineage& operator=(const Lineage&) = delete;

    // `run` has archived a segment that ends at `end`. `truncates` says that the segment discards
    // records of the backup.
    Kinship of_segment(uint64_t run, const StreamEnds& end, bool truncates);

  private:
    // The runs that follow the last common one on either side. Null if that side ends with it.
    struct Fork {
        const WriterRun* to_backup = nullptr;
        const WriterRun* to_segment = nullptr;
    };
    std::optional<Fork> fork_of(uint64_t run);

    const WriterRuns runs_;
    const StreamEnds backup_ends_;
    std::map<uint64_t, const WriterRun*> ancestors_;  // Of the backup, each with its successor.
    std::map<uint64_t, std::optional<Fork>> known_;
};

}  // namespace cinnabar::log
