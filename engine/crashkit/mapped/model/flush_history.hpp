// Remembers the flushes of the lines that are not durable, to say what a lost store lacks.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "crashkit/explain/finding.hpp"
#include "crashkit/sim/crash_medium.hpp"

namespace cinnabar::crash {

class FlushHistory {
  public:
    // `sequence` is the number of the next store.
    void add(const sim::PendingLines& pending, uint64_t offset, uint64_t length, uint64_t sequence,
             Site place);
    void note_acknowledgement(uint64_t sequence);
    // Names the flush or fence that is missing between the lost store of a finding and its
    // surviving store, a later store that is durable, or the crash. It returns nothing if no flush
    // or fence would help.
    std::string what_is_missing(const explain::Finding& finding, const sim::CrashMedium& medium,
                                const explain::Names& name) const;

  private:
    struct Flush {
        uint64_t sequence = 0;
        Site place = Site::none;
        uint64_t acknowledgements = 0;  // So many came before it.
    };

    std::map<uint64_t, std::vector<Flush>> by_line_;
    uint64_t acknowledgements_ = 0;
    uint64_t acknowledged_stores_ = 0;  // So many stores came before the last one.
};

}  // namespace cinnabar::crash
