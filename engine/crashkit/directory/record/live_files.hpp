// The recorded files as the page cache has them. It compares them with the real files, and turns
// the differences into changes. Its functions throw Error.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <utility>

#include "crashkit/directory/record/failed_pages.hpp"

namespace cinnabar::crash::directory {

class LiveFiles {
  public:
    // The recording outlives it. `add` appends a change to the recording.
    LiveFiles(Recording& recording, std::function<void(Change)> add)
        : recording_(recording), add_(std::move(add)) {}

    uint64_t size_of(NodeId node) { return live(node).size; }
    // Records what differs in this range of the open file, and then the change to that size.
    void read_back(NodeId node, int file, uint64_t size, SectorRange range, bool is_write);

    FailedPages& failed_pages(NodeId node) { return live(node).failed; }
    // The sync is not in the recording yet.
    void note_failed_sync(const Sync& sync, FileModel model);
    void note_sync(const Sync& sync);
    // The file's changes from `first_change` on, and the range `written`, have dirtied pages. A
    // direct write takes its pages out of the cache.
    void record_pages_again(NodeId node, size_t first_change, SectorRange written,
                            bool is_direct = false);
    // What a synchronous write of this range makes durable.
    SectorRange synced_by_write(NodeId node, SectorRange range);

    // A store of the same bytes shows only in the real page cache, as a dirty page. So this cleans
    // the real file, after its sync was made to fail.
    void watch_stores(NodeId node, int file);
    bool sees_all_stores(NodeId node) { return live(node).sees_all_stores; }
    // Records the stores through the mappings of this open file.
    void record_stores(NodeId node, int file);
    // Gives the failed pages of the range the device's content, in the real file too.
    void evict(NodeId node, const std::string& handle, SectorRange range);

  private:
    struct LiveFile {
        uint64_t size = 0;
        uint64_t kept = UINT64_MAX;  // as in FileState
        std::map<uint64_t, ContentId> sectors;
        bool has_failed_sync = false;
        bool sees_all_stores = false;
        FailedPages failed;
    };

    LiveFile& live(NodeId node);
    Sectors live_sectors(NodeId node, SectorRange range);
    void record_sectors(NodeId node, int file, uint64_t size, SectorRange range);
    void record_growth(NodeId node, uint64_t from, uint64_t to);

    Recording& recording_;
    const std::function<void(Change)> add_;
    std::map<NodeId, LiveFile> files_;
};

}  // namespace cinnabar::crash::directory
