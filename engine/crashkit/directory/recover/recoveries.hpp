// Runs the recovery on crash states, once for each distinct state, and judges the results. Each
// slot has an image and a worker. The process has no other children while it exists.
//
// Its functions throw Error and Stopped.
#pragma once

#include <cstdint>
#include <list>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "crashkit/directory/recover/recovery_worker.hpp"
#include "crashkit/search/recovery_time.hpp"

namespace cinnabar::crash::directory {

class Recoveries {
  public:
    // Everything outlives it. `may_refuse` says whether a recovery may refuse an image before any
    // output. By default it may, unless it accepts data that the recording starts with.
    Recoveries(Context& context, const Recording& recording, Subject& subject, uint32_t jobs,
               std::optional<bool> may_refuse = {});

    // Starts the recovery that judge() will need, as soon as a slot is free.
    void prepare(const DirectoryState& state, std::string_view printed);
    // With `confirms`, a failure is confirmed by a second recovery.
    Verdict judge(const DirectoryState& state, std::string_view printed, bool confirms = false);
    // Of a state that was judged: equal for recoveries that change their images in similar ways,
    // and 0 for one that changes nothing.
    uint64_t pattern_of_changes(const DirectoryState& state, std::string_view printed) const;
    // Of a state that was judged: whether the recovery has refused it, rightly or not.
    bool has_refused(const DirectoryState& state, std::string_view printed);
    // What is wrong without a crash, if the recovery fails both before and after the workload.
    std::optional<std::string> failure_without_a_crash();
    bool may_refuse();

    RecoveryTime& time() { return time_; }
    size_t jobs() const { return jobs_; }
    uint64_t count() const { return count_; }
    bool has_opened_an_image() const { return has_opened_; }
    uint64_t refusals() const { return refusals_; }

  private:
    using Key = std::pair<uint64_t, uint64_t>;  // the hashes of the state and the output
    using Outcome = std::pair<Ending, std::string>;
    struct Run {
        const Outcome* outcome = nullptr;
        bool is_started = false;
        bool is_alone = true;
        bool found_address_in_use = false;
        uint64_t pattern_of_changes = 0;
        std::chrono::milliseconds time_max{0};
        std::chrono::steady_clock::time_point began = {};
    };
    struct Known {
        Run first;
        Run second;
        bool is_judged = false;
    };
    struct Slot {
        Slot(const Context& context, const Recording& recording, Subject& subject, uint32_t number);

        DirectoryImage image;
        os::WorkerProcess worker;
        Run* run = nullptr;
    };
    // It is destroyed after the workers.
    struct Reaper {
        ~Reaper() { Tracer::reap_descendants(); }
    };

    Key key_of(const DirectoryState& state, std::string_view printed) const;
    void start(Run& run, const DirectoryState& state, std::string_view printed);
    void finish_one();
    const Outcome& run_alone(Run& run, const DirectoryState& state, std::string_view printed);
    const Outcome& outcome_of(const DirectoryState& state, std::string_view printed);
    Verdict verdict_on(const Outcome& outcome, std::string_view printed);

    Context& context_;
    const Recording& recording_;
    Subject& subject_;
    const uint32_t jobs_;
    std::optional<bool> may_refuse_;
    RecoveryTime time_{context_.options.search};
    Reaper reaper_;
    std::list<Slot> slots_;
    size_t running_ = 0;
    std::set<Outcome> outcomes_;
    std::map<Key, Known> known_;
    uint64_t count_ = 0;
    uint64_t refusals_ = 0;
    bool has_opened_ = false;
};

}  // namespace cinnabar::crash::directory
