// The violations that a team knows and has accepted, each named by its cause (causes.hpp).
//
// In an entry, * stands for any text. An entry that names a lost call, but no earlier failure or
// crash, also matches a cause with one. An entry may end with a bound on the violation's size.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "cinnabar/crash.hpp"

namespace cinnabar::crash::directory {

// "... | lost: write to 'log' | unsynced at most 2 times"
std::string with_bound(const std::string& cause, uint64_t size);
// It is 0 for a violation without a bounded cause.
uint64_t size_of(const Violation& violation);

class AcceptedCauses {
  public:
    static constexpr uint64_t kUnbounded = UINT64_MAX;

    explicit AcceptedCauses(const std::vector<std::string>& entries);

    // The largest size with which an entry accepts this cause, or nothing if none matches it.
    std::optional<uint64_t> bound_on(const std::string& cause) const;
    bool accepts(const Violation& violation) const;
    // The entries that match none of these violations.
    std::vector<std::string> unmatched_by(const std::vector<Violation>& accepted) const;
    // On the entries that are ignored, on violations that have outgrown their entries, and on
    // accepted ones whose growth no entry would notice.
    std::vector<Remark> remarks_on(const Report& report) const;

  private:
    struct Entry {
        std::string text;
        std::string pattern;  // The text without its bound.
        uint64_t bound = kUnbounded;
    };

    std::vector<Entry> entries_;
    std::vector<std::string> ignored_;
};

}  // namespace cinnabar::crash::directory
