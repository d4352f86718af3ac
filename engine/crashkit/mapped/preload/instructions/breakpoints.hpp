// The breakpoints in the program and its libraries. A breakpoint is `hlt`, which raises SIGSEGV as
// a store to a guarded page does, so the tracer needs only that one signal.
//
// Flushes always have one. The other instructions get theirs when they begin to matter. A library
// of the system gets none unless it has a flush, or implements locks. Except in find(), the caller
// holds the RecordingLock.
#pragma once

#include <atomic>
#include <map>
#include <set>

#include "crashkit/mapped/preload/instructions/code_scanner.hpp"

namespace cinnabar::crash::preload {

// Whether the distribution has installed the library.
bool is_system_object(std::string_view path);

class Breakpoints {
  public:
    // Scans what was loaded since the last call. Returns whether that has flushes or non-temporal
    // stores.
    bool scan_new_objects();
    bool has_flushes() const { return has_flushes_; }  // Non-temporal stores count too.
    bool has_cached_flushes() const;                   // Here they do not.
    bool has_transactions() const { return has_transactions_; }
    // Whether the scan has found such an instruction at this address.
    bool is_traced(uintptr_t address, Effect effect) const;
    static bool is_at(const uint8_t* code);
    void enable(Effect effect);
    void disable(Effect effect);
    // Why a flush may have no breakpoint. It is empty if there is no such reason.
    const std::string& doubt() const { return doubt_; }
    // Looks for flushes in the executable memory that belongs to no object.
    void check_generated_code(AddressRange range);

    // Returns the instruction that has or had a breakpoint at this address, or null. It takes no
    // lock.
    const Instruction* find(uintptr_t address) const;

  private:
    struct Object {
        std::string path;
        uintptr_t bias = 0;
        std::vector<AddressRange> code;
        std::vector<CodeSite> sites = {};
        bool is_traced = false;
    };
    using Table = std::map<uintptr_t, Instruction>;

    static std::vector<Object> loaded_objects();
    bool scan(Object& object);
    void publish_table();
    void patch(const Object& object);
    void apply();

    std::vector<Object> objects_;
    uint64_t loads_and_unloads_ = 0;
    std::set<Effect> enabled_{Effect::ordered_flush, Effect::flush};
    std::atomic<const Table*> table_ = new Table;  // Older ones stay, since handlers may use them.
    bool has_flushes_ = false;
    bool has_transactions_ = false;
    std::string doubt_;
};

}  // namespace cinnabar::crash::preload
