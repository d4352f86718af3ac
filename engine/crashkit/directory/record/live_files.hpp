// The recorded files as the page cache has them. It compares them with the real files, and turns
// the differences into changes. Its functions throw Failed.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

class LiveFiles {
  public:
    // The recording outlives it. `add` appends a change to the recording.
    LiveFiles(Recording& recording, std::function<void(Change)> add)
        : recording_(recording), add_(std::move(add)) {}

    uint64_t size_of(NodeId node) { return live(node).size; }
    // Records what differs in this range of the open file, which has that size.
    void record_sectors(NodeId node, int file, uint64_t size, SectorRange range);
    // The same, and then the change of the size.
    void read_back(NodeId node, int file, uint64_t size, SectorRange range, bool is_write);

    // Node 0 stands for all files.
    void note_failed_sync(NodeId node);
    // The file's changes from `first_change` on, and the range `written`, have dirtied pages.
    void record_pages_again(NodeId node, size_t first_change, SectorRange written);
    // What a synchronous write of this range makes durable.
    SectorRange synced_by_write(NodeId node, SectorRange range);

  private:
    struct LiveFile {
        uint64_t size = 0;
        uint64_t kept = UINT64_MAX;  // as in FileState
        std::map<uint64_t, ContentId> sectors;
        bool has_failed_sync = false;
    };

    LiveFile& live(NodeId node);
    Sectors live_sectors(NodeId node, SectorRange range);
    SectorRange pages_of(SectorRange range) const;
    void record_growth(NodeId node, uint64_t from, uint64_t to);

    Recording& recording_;
    const std::function<void(Change)> add_;
    std::map<NodeId, LiveFile> files_;
};

}  // namespace cinnabar::crash::directory
