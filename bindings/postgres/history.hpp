// The outcomes of branches that have left the ledger. Such a branch is prepared again after a
// failover to a standby that missed its end, or after a restore of the server.
//
// The history holds ranges of serials whose branches committed or were never prepared. Only an
// abort after PREPARE TRANSACTION or a restart begins a new range, so few ranges reach far back.
// One thread at a time.
#pragma once

#include <cstdint>
#include <istream>
#include <map>
#include <set>
#include <string>

#include "postgres/names.hpp"

namespace cinnabar::postgres {

class History {
  public:
    enum class Verdict : uint8_t { in_progress, committed, presumed_aborted, unknown };

    // Call this before the first branch of a run.
    void start_run(uint32_t incarnation);
    Serial begin_branch();
    void end_branch(const Serial& serial) { in_progress_.erase(serial); }
    bool has_begun_in_this_run(const Serial& serial) const;
    // The branch has committed, or was never prepared.
    void add(const Serial& serial);
    // The server holds no unlogged branch of an earlier run.
    void set_reconciled() { reconciled_ = next_.incarnation - 1; }

    // Decides a branch that is prepared at the server and has no entry in the ledger.
    Verdict verdict_on(const Serial& serial) const;

    // The text is "RECONCILED START COUNT", and then "FIRST END" for each range. START and FIRST
    // are serials. Version 1 of the ledger has only the first number.
    std::string text() const;
    bool read(std::istream& in, int version);

  private:
    bool contains(const Serial& serial) const;
    void trim();

    std::map<Serial, uint64_t> ranges_;  // From the first serial to the number after the last.
    Serial start_;             // The ranges are complete from here on. It is zero before a run.
    uint32_t reconciled_ = 0;  // The unlogged branches up to this incarnation were rolled back.
    Serial next_;
    std::set<Serial> in_progress_;
};

}  // namespace cinnabar::postgres
