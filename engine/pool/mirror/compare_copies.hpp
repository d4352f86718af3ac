// Compares a pool with its mirror, and decides which of the two has each differing part right.
// FORMAT.md, section 16, has the rules. Nothing here changes a byte.
//
// The better copy of a part is never the one that is overwritten, and a half-overwritten copy is
// never the better one. So a repair that is interrupted comes to the same result when it is
// repeated.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "cinnabar/result.hpp"
#include "format/verdict.hpp"
#include "pool/space.hpp"

namespace cinnabar::pool {

// The verdict for a part that verifies, but is older than the other file's. A crash leaves such.
inline constexpr std::string_view kOutdated = "outdated_copy";

// A range that is to be copied from the other file.
struct Difference {
    Side wrong = Side::pool;
    ByteRange range;
    std::string_view verdict;
    std::string stream = {};  // This and the LSN are set for frames.
    std::optional<Lsn> lsn = {};

    friend bool operator==(const Difference&, const Difference&) = default;
};

enum class Scope : uint8_t {
    metadata,  // The catalogue, and the header and link of each segment.
    recovery,  // Also the frames that recovery verifies.
    all,       // All frames of all streams, and the unreadable pages of the whole file.
};

// Whether the last writer of a mirrored pool has closed it. The two files are equal then.
bool was_closed(const Space& space);

// In these three the space has a mirror.
std::vector<Difference> compare_copies(const Space& space, Scope scope);
// The frames of a segment of the space that begin below `end_lsn`.
std::vector<Difference> compare_frames(const Space& space, const format::SegmentLife& life,
                                       const std::string& stream, uint64_t end_lsn);
// The pages of a range that only one of the files can read.
std::vector<Difference> compare_pages(const Space& space, ByteRange range);

// If the space has a mirror with frames below `end_lsn` that the pool lacks, this copies the
// segment to memory, adds those frames, and points `life` at the copy, which it returns. Otherwise
// it returns no bytes. `life` may come from an earlier mapping of the space.
std::vector<std::byte> repaired_copy(const Space& space, format::SegmentLife& life,
                                     uint64_t end_lsn);

}  // namespace cinnabar::pool
