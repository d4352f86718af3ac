// The regions of a running node's recoverable memories, held so that they can be copied. Any later
// state of the log recovers the copies for as long as this object exists. Errors are thrown.
#pragma once

#include "backup/piece_writer.hpp"
#include "backup/point.hpp"
#include "services/memory/memory_core.hpp"

namespace cinnabar::backup {

// Errors: invalid_argument (the node has no log), forked, replaced.
std::filesystem::path pool_path_of(Node& node);

class NodeRegions {
  public:
    // A null node has no regions.
    explicit NodeRegions(Node* node);

    const std::vector<RegionEntry>& entries() const { return entries_; }
    // Returns the pieces of all regions. Those that `last` has unchanged are not stored again.
    std::vector<Piece> copy(const Point* last, PieceWriter& writer, const BulkRunner& runner) const;

  private:
    std::vector<std::unique_ptr<services::HeldRegions>> held_;
    std::vector<RegionEntry> entries_;
    std::vector<os::File> files_;
};

}  // namespace cinnabar::backup
