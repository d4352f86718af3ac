// Turns the file calls of a workload into a recording. It does not copy the workload's buffers:
// after a call it reads the affected range back from the file, and records the sectors that differ.
// Stores through a shared mapping are found in the same way, before each crash point and output.
//
// Its functions throw NotModelled and Error.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/directory/model/directory_state.hpp"
#include "crashkit/directory/record/faults.hpp"
#include "crashkit/directory/record/limit_watch.hpp"
#include "crashkit/directory/record/live_files.hpp"
#include "crashkit/directory/record/parts_in_progress.hpp"
#include "crashkit/directory/record/snapshot.hpp"
#include "crashkit/trace/call_sites.hpp"
#include "crashkit/trace/replies.hpp"
#include "crashkit/trace/submission.hpp"
#include "crashkit/trace/tracer.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

class CallRecorder final : public Observer, private RecordedCalls {
  public:
    // Reads the initial state of recording.root. The recording and the options outlive the
    // recorder.
    CallRecorder(Recording& recording, const DirectoryOptions& options, Injection injection = {});

    Next begin(const FileCall& call) override;
    Fault fault_for(const FileCall& call) override;
    void end(const FileCall& call, std::optional<int64_t> result) override;
    void output(std::string_view bytes) override;
    bool before_output(const FileCall& call) override;
    void after_output() override { output_date_.reset(); }
    bool watches_all_calls(pid_t thread) const override { return parts_.awaits_event(thread); }
    void before_any_call(pid_t thread, uint64_t number) override;
    void before_signal(int signal) override;
    void note_stray_signal() override { has_stray_signal_ = true; }
    void process_started(pid_t process) override { faults_.errors().process_started(process); }
    void thread_ended(pid_t thread) override;
    // The workload has ended, and is about to run again.
    void note_restart();
    // The workload has ended. Checks that the recorded calls reproduce the real directory.
    void finish();

    const FaultPlan& faults() const { return faults_; }
    // Whether a mapping was assumed to repeat its stores, because the system does not show them.
    bool has_assumed_stores() const { return has_assumed_stores_; }
    bool has_stray_signal() const { return has_stray_signal_; }
    // Whether the initial state can be written back in place of the directory, with nothing lost.
    bool can_be_restored() const;

  private:
    uint64_t count() const override { return recording_.calls.size(); }
    bool has_sync(uint64_t first, uint64_t end) const override;

    struct InFlight {
        NodeId node = 0;
        os::Descriptor file{-1};
        uint64_t covers = 0;
        std::vector<uint32_t> too_late;  // for a sync
        uint64_t context = 0;            // of a part of a submission
        FaultPlan::Decision injected;
        std::map<uint64_t, InFlight> parts;  // by control block
    };
    struct SyncedRange {
        NodeId node = 0;
        std::string path;
        SectorRange range = {};
    };

    std::optional<Name> name_of(const std::string& path) const;
    NodeId find(const std::string& path, const std::optional<struct stat>& status) const;
    NodeId add_node(const std::string& path, const struct stat& status);

    bool creates(const FileCall& call, NodeId node) const;
    Next begin_call(const FileCall& call, InFlight& flight);
    Next begin_on_file(const FileCall& call, InFlight& flight);
    Next begin_submission(const FileCall& call, InFlight& flight);
    void end_call(const FileCall& call, InFlight flight, std::optional<int64_t> result);
    void end_in_error(const FileCall& call, InFlight flight, int error);
    void end_on_file(const FileCall& call, InFlight flight, uint64_t length);
    void end_open(const FileCall& call, InFlight flight, std::optional<int64_t> result);
    void end_attributes(const FileCall& call, NodeId node);
    void end_map(const FileCall& call, InFlight flight);
    void end_submission(const FileCall& call, InFlight flight);
    std::vector<SyncedRange> ranges_of_sync(const FileCall& call, NodeId node) const;
    void end_sync(const FileCall& call, const InFlight& flight, int error);
    void add_sync(Sync sync);
    void add_failed_sync(const FileCall& call, const InFlight& flight, Sync sync,
                         const std::string& path, const std::string& text);
    void evict_for(const FileCall& call);
    void evict(NodeId node, const std::string& handle, const std::vector<SectorRange>& ranges);
    void end_on_names(const FileCall& call, NodeId node);
    void end_rename(const FileCall& call, NodeId moved);

    void find_completions(const FileCall& call);
    void find_stores();
    void add_store(NodeId node, const os::Descriptor& file);
    void record_naming(NodeId node, Naming naming);
    void add_change(Change change);
    // The changes that were added since the last call belong to this one.
    void add_call(Call::Action action, NodeId node, const std::string& path,
                  const std::string& source = "", std::string function = "");
    void check_size() const;

    Recording& recording_;
    const DirectoryOptions& options_;
    FaultPlan faults_;
    bool has_assumed_stores_ = false;
    std::map<Inode, NodeId> inodes_;
    dev_t device_ = 0;
    DirectoryState names_;  // Only its names are kept up to date.
    std::map<NodeId, int> links_;
    LiveFiles files_{recording_, [this](Change change) { add_change(change); }};
    std::map<NodeId, os::Descriptor> mapped_;
    std::map<pid_t, InFlight> in_flight_;
    PartsInProgress parts_;
    CallSites call_sites_;
    std::map<CallSite, uint32_t> site_numbers_{{{}, 0}};
    Replies replies_{recording_.root, *this};
    LimitWatch limits_{recording_, options_.failing_calls};
    std::optional<uint64_t> output_date_;  // of the output that is being written
    std::vector<uint64_t> print_dates_;    // for each print call
    bool has_stray_signal_ = false;
};

}  // namespace cinnabar::crash::directory
