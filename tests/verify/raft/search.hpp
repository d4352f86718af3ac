// Runs the store on a simulated pool, and checks what a crash at each fence or sync may leave.
//
// A run is one process: it opens the store, writes batches and closes it. Its crash points are
// recorded, including those of its recovery, and their images are checked afterwards. The next run
// starts from any of them. Each image must open, equal the model after a prefix of the batches that
// has all acknowledged ones, and accept further batches. Violations are thrown.
#pragma once

#include <set>

#include "verify/raft/model.hpp"
#include "verify/raft/simulated_pool.hpp"

namespace cinnabar::raft_crash {

struct CrashPoint {
    std::string where;
    SimulatedPool::Moment moment;
    std::vector<std::string> allowed;  // These are the digests that a recovery may find.
    bool follows_failed_sync = false;
};

// What a search has met, so that a test can assert that it was not idle.
struct Coverage {
    uint64_t crash_points = 0;
    uint64_t images = 0;
    uint64_t images_without_batch = 0;  // They lack a batch that had begun.
    uint64_t relocated_entries = 0;
    uint64_t batches_cut = 0;  // A release has freed only some of their records.
    uint64_t large_records_cut = 0;
    uint64_t removals = 0;
    uint64_t refusals = 0;  // The pool was full.
    uint64_t failed_completions = 0;
    std::set<Site> failed_syncs;

    std::string text() const;
};

struct SearchOptions {
    Domain domain = Domain::cache_line;
    uint64_t segment_bytes = 2048;
    uint64_t seed = 1;
    uint64_t images_per_crash_point = 6;
    bool fills_pool = false;  // Groups are compacted mainly after an error `full`.
};

struct RunOptions {
    uint64_t seed = 1;
    uint64_t batches = 0;
    std::optional<uint64_t> failing_sync = {};  // The syncs of a run count from 0.
    // If it is set, it makes the batches. They are asynchronous, and no force is done for them.
    std::function<ModelBatch(const Model&)> script = {};
};

class Search {
  public:
    explicit Search(const SearchOptions& options);

    SimulatedPool& pool() { return pool_; }
    const Coverage& coverage() const { return coverage_; }
    uint64_t random() { return random_(); }

    // Returns the run's crash points. The last one is after the close.
    std::vector<CrashPoint> run(const RunOptions& options);
    // This overwrites the pool, so call one of the next two before another run.
    void check(const CrashPoint& point);
    void restart_after_kill(const CrashPoint& point);
    void restart_after_power_failure(const CrashPoint& point);

  private:
    class Run;

    void check_image(const CrashPoint& point);

    const SearchOptions options_;
    SimulatedPool pool_;
    std::mt19937_64 random_;
    std::vector<std::string> allowed_;  // The next run must find one of these digests.
    Coverage coverage_;
};

}  // namespace cinnabar::raft_crash
