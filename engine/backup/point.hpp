// A restore point with all pieces that it needs, which may be listed by several manifests. Errors
// are thrown.
#pragma once

#include <deque>
#include <set>

#include "backup/folder.hpp"

namespace cinnabar::backup {

inline constexpr const char* kSkewedNote =
    "several streams never stood still together, so the point has their ends of moments that are "
    "some microseconds apart; a node is consistent nevertheless";
inline constexpr const char* kNewerDataNote =
    "the folder has data that is newer than its last point: a backup is running or was "
    "interrupted, "
    "or that point's manifest was not copied";

using Pieces = std::deque<Piece>;
using IsLost = std::function<bool(const Piece&)>;

// The pieces of a stream are contiguous. They begin with a segment, at or before the first retained
// one, and end with the stream. Those of a region cover its file.
class Point {
  public:
    // With `keeps_released`, pieces stay when the pool has released them.
    explicit Point(bool keeps_released = false) : keeps_released_(keeps_released) {}

    // Whether the manifest can be applied.
    bool leads_to(const Manifest& next) const {
        return next.is_full || next.previous == manifest_.time;
    }
    // Becomes the next point. `is_lost` is asked about each piece of the manifest. After the error
    // `corrupt`, the object is of no use.
    void apply(const Folder& folder, Manifest next, const IsLost& is_lost = {});

    const Manifest& manifest() const { return manifest_; }  // It has no pieces.
    const PoolState& pool() const { return manifest_.pool; }
    // These are empty if there is no such stream or region.
    const Pieces& of_stream(uint32_t number) const;
    const Pieces& of_region(size_t index) const;
    std::vector<Piece> all_pieces() const;
    bool has_lost_pieces() const { return !lost_.empty(); }

    // The last full manifest, and how many have followed it.
    Time full_time() const { return full_time_; }
    uint64_t changes_since_full() const { return changes_since_full_; }

  private:
    using Source = std::pair<bool, uint32_t>;  // Whether it is a region, and its number.

    const Pieces& of(const Source& source) const;
    void add(const Piece& piece, bool is_lost);
    void drop_unneeded();
    bool covers_everything() const;

    bool keeps_released_;
    Manifest manifest_;
    std::map<Source, Pieces> pieces_;
    std::set<std::pair<Source, uint64_t>> lost_;  // By the start of the piece.
    Time full_time_ = 0;
    uint64_t changes_since_full_ = 0;
};

// Reads the manifests that the point needs, and checks that its data files exist.
// Errors: not_found and truncated (it is incomplete); corrupt.
Point load_point(const Folder& folder, Time time);
// The same, but it goes back to the base, or as far as pruning has left the history. It adds a note
// if it cannot use older points that a copy of the folder has kept.
Point load_with_released(const Folder& folder, Time time, std::vector<std::string>& notes);

// Calls `visit`, in order, for each of the points whose manifests are sound and whose pieces are
// not lost. `report` gets the errors of the other manifests.
void for_each_complete_point(const Folder& folder, std::span<const Time> points,
                             const IsLost& is_lost, const std::function<void(const Point&)>& visit,
                             const std::function<void(Time, const Error&)>& report);

// The newest of the points that lacks no file, and is wanted. It does not read the data. It throws
// if a newer one cannot be examined.
std::optional<Time> last_complete_point(const Folder& folder, std::span<const Time> points,
                                        const std::function<bool(const Point&)>& is_wanted = {});

// Says that the folder lacks the point which its heartbeat names.
Error newest_point_missing(const Folder& folder, Time point);

// Reads and checks the pieces, and calls `report` for those that fail.
void verify_pieces(const Folder& folder, std::span<const Piece> pieces, const BulkRunner& runner,
                   const std::function<void(const Piece&, const Error&)>& report);

// Whether the error is one of a file that an interrupted copy may have left out, or cut short.
inline bool is_incomplete(const Error& error) {
    return error.code == Errc::not_found || error.code == Errc::truncated;
}

}  // namespace cinnabar::backup
