// The violations of a search, one for each cause, and the files that show them.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "cinnabar/crash.hpp"
#include "crashkit/explain/finding.hpp"
#include "crashkit/explain/violation.hpp"
#include "crashkit/sim/trace.hpp"

namespace cinnabar::crash {

inline constexpr size_t kDigestBytesMax = size_t{16} << 20;  // of what a recovery returns

struct Verdict {
    ViolationKind kind = ViolationKind::wrong;
    std::string what = {};  // It is empty if the image is recovered correctly.
    // The recovery refused a directory before any output. That is correct unless it accepts the
    // data that the directory started with.
    bool is_refusal = false;
};

Verdict ask_oracle(const Oracle& check, std::string_view digest, const History& history);

// Whether the two differ only in numbers and quoted data.
bool is_same_failure(const Verdict& verdict, const Violation& violation);

// A violation, and what is needed to try its fix and to write its files.
struct Explanation {
    Violation violation;
    explain::Finding finding = {};
    std::shared_ptr<const sim::Trace> trace = {};  // It is set if a page is wanted.
    std::function<Result<void>(const std::string& path)> write_image = {};
    std::set<uint64_t> failing_points = {};
    // Only a directory test sets the rest.
    std::optional<uint64_t> blamed_call = {};
    uint64_t time = 0;
    std::vector<uint32_t> lost_changes = {};  // All that the image lacks, in order.
    std::string replaced = {};                // It may help to replace this path by a rename.

    explain::Cause cause() const { return {violation, finding.order}; }
    void set_order(explain::Order order);
    void count_image_at(uint64_t point);
};

// What two violations with one cause have in common.
enum class Grouping : uint8_t { by_order_and_words, by_order };

// Returns the index of the violation in `all` that has the cause of `one`, which is appended if
// there is none. Of two with one cause, the one at the earlier crash point stays. It gets the
// counts of both.
size_t merge(std::vector<Explanation>& all, Explanation one,
             Grouping grouping = Grouping::by_order_and_words);

// Writes "violation-N" with the `ending` of an image, and the page, where the options have folders
// for them. The page shows `replay` in place of the token. Returns the violation with their paths.
Violation write_files(const Explanation& found, size_t index, const Options& options,
                      const char* ending, const std::string& replay);

// A crashed recovery is searched like a workload. These two translate its results for the report of
// the workload. `crash` has the place of the crash whose image was recovered.
void count_crashed_recovery(const Report& inside, Report& report);
void place_in_recovery(const Violation& crash, Violation& violation);

}  // namespace cinnabar::crash
