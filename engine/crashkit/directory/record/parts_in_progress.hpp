// The direct writes and syncs of Linux AIO whose completion the program has not collected yet.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "crashkit/directory/model/recording.hpp"
#include "crashkit/trace/file_call.hpp"

namespace cinnabar::crash::directory {

class PartsInProgress {
  public:
    struct Part {
        pid_t thread = 0;
        uint64_t context = 0;
        uint32_t completion = 0;
        NodeId node = 0;
        std::string path;
        std::vector<uint32_t> sectors;  // indices into Recording::changes
        std::optional<Sync> sync;       // It takes effect at the completion.
        bool has_eventfd = false;
        bool may_be_known = false;  // The eventfd may have told of its completion.
    };

    void add(Part part) { parts_.push_back(std::move(part)); }
    // Whether the thread has a part of whose completion an eventfd may still tell.
    bool awaits_event(pid_t thread) const;
    void note_events_shown(pid_t thread);
    // Removes those that have completed by the time of this call.
    std::vector<Part> take_completed(const FileCall& call);
    // The changes that a sync of this node does not cover. Zero stands for all nodes.
    std::vector<uint32_t> sectors_of(NodeId node) const;

  private:
    std::vector<Part> parts_;
};

}  // namespace cinnabar::crash::directory
