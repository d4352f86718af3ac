// Records the workload's own flushes, fences and stores. Flushes and fences have breakpoints, and
// stores fault on guarded mappings. The signal handler executes and records each of them under the
// RecordingLock, so the recording has the true order of all threads.
//
// Many programs have a flush somewhere in their code, and never execute it. So there are stages:
//   1. While no loaded code has a flush or a non-temporal store, nothing is guarded.
//   2. Then stores are traced, but only held. Each call of libpmem or msync drops them, and is
//      recorded as in the first stage. A budget bounds the time that this can waste.
//   3. From the first such instruction on the file, every store is recorded. The recorder no longer
//      compares the file at each call.
//
// A process has one tracer, which is never destroyed.
#pragma once

#include <pthread.h>

#include <csignal>
#include <set>

#include "crashkit/mapped/preload/instructions/breakpoints.hpp"
#include "crashkit/mapped/preload/instructions/guarded_mappings.hpp"
#include "crashkit/mapped/preload/instructions/held_stores.hpp"
#include "crashkit/mapped/preload/instructions/instruction_places.hpp"
#include "crashkit/mapped/record/foreign.hpp"
#include "crashkit/mapped/record/notes.hpp"

namespace cinnabar::crash::preload {

class InstructionTracer final : public StoreTracer {
  public:
    InstructionTracer(Notes notes, Rules rules);

    // For a step that only these rules take. It notes that the recording depends on the rules, and
    // returns false if there is no tracer.
    static bool follows(Rules rules);
    // Returns null until the file is mapped, and for the tester's own calls. The functions from
    // here to the overrides take the lock themselves.
    static InstructionTracer* for_workload();
    bool guards(AddressRange range) const;
    // `change` unmaps, moves or protects the range.
    void change_mappings(AddressRange range, const std::function<void()>& change);
    void after_unmapping() { ++mapping_changes_; }
    void after_load();
    void after_write(int file, const char* function);  // The descriptor may be of any file.
    void after_making_executable(AddressRange range);
    // It is cheap unless the thread has a flush to complete.
    void fence(const char* what, std::optional<Rules> only_under = {});

    void after_mapping(void* at, size_t length, bool is_candidate) override;
    void before_call(const Call& call, const std::string& place) override;
    void after_call() override;
    void before_end() override;
    std::optional<uint64_t> mapping_changes() const override { return mapping_changes_; }
    std::optional<uint64_t> offset_of(const void* at, size_t length) override;
    void* alias_of(const void* at, size_t length) override;

  private:
    bool on_fault(const siginfo_t& signal, ucontext_t& context);
    void on_breakpoint(const Instruction& instruction, mcontext_t& context, bool is_workload);
    bool on_store(uintptr_t address, mcontext_t& context, bool is_workload);
    void flush(const Instruction& instruction, const mcontext_t& context);
    void store(const Instruction& instruction, mcontext_t& context, bool is_workload);
    std::optional<uint64_t> record_all_from(AddressRange range, const std::string& place);
    void guard();
    void suspend();
    void after_unguarded_stores(const std::string& place);
    void look_for_untraced_changes(const std::string& place);
    void doubt(const std::string& reason);
    void look_for_failed_call();
    void look_for_unseen_mapping(AddressRange flushed);

    const Notes notes_;
    const Rules rules_;
    bool has_noted_rules_ = false;
    std::atomic<bool> is_file_mapped_ = false;
    std::atomic<uint64_t> mapping_changes_ = 0;
    Breakpoints breakpoints_;
    GuardedMappings mappings_;
    bool is_guarding_ = false;
    bool has_guarded_ = false;
    bool has_failed_call_ = false;
    InstructionPlaces places_;
    std::map<uintptr_t, std::optional<Instruction>> stores_;  // By their address.
    HeldStores held_;
    uint64_t held_budget_;
    bool has_call_dropped_stores_ = false;
    Recorder* recorder_ = nullptr;  // These two are set in the third stage.
    std::string file_;
    // Whether the program has only synced, in which case a flush that it may have means nothing.
    std::optional<bool> is_on_disk_;
    bool has_doubt_ = false;
    std::set<uintptr_t> flushed_regions_;  // They lie outside of the guarded mappings.
    pthread_key_t end_of_thread_ = 0;
};

}  // namespace cinnabar::crash::preload
