// One state of a recorded directory, held as its difference from the initial state.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "crashkit/directory/model/recording.hpp"

namespace cinnabar::crash::directory {

struct FileState {
    uint64_t size = 0;
    uint64_t kept = 0;  // So many sectors of the initial content were never truncated away.
    Sectors written;    // These sectors replace the initial content.
    uint64_t hash = 0;
    std::optional<uint32_t> last_call = {};  // that has changed it
};

class DirectoryState {
  public:
    using Names = std::map<Name, NodeId>;
    using Files = std::map<NodeId, std::shared_ptr<const FileState>>;

    // The initial state. The recording outlives it.
    explicit DirectoryState(const Recording& recording) : recording_(&recording) {}

    // Applies these changes, which are in program order.
    void apply(std::span<const Change* const> changes);
    // Applies the changes of attributes that precede this time.
    void apply_attributes(Time time);
    // Equal for states that look the same to a recovery, and almost certainly different for others.
    uint64_t hash() const;

    NodeId node_at(const Name& name) const;
    std::map<std::string, NodeId> entries_of(NodeId directory) const;
    std::shared_ptr<const FileState> file(NodeId node) const;
    Sectors sectors_of(NodeId node, SectorRange range) const;
    Attributes attributes_of(NodeId node) const;

    // What differs from the initial state. A name that was removed refers to node 0.
    const Names& names() const { return names_; }
    const Files& files() const { return files_; }
    // For each directory whose names have changed, the last call that did so.
    const std::map<NodeId, uint32_t>& last_namings() const { return last_namings_; }
    size_t attribute_changes() const { return attribute_changes_; }

  private:
    NodeId initial_node_at(const Name& name) const;
    void apply_to_file(NodeId node, std::span<const Change* const> changes);
    uint64_t hash_of_node(NodeId node) const;
    uint64_t hash_of_names(NodeId directory) const;

    const Recording* recording_;
    Names names_;
    Files files_;
    std::map<NodeId, uint32_t> last_namings_;
    size_t attribute_changes_ = 0;
};

// The state after all calls, without a crash.
DirectoryState final_state_of(const Recording& recording);

}  // namespace cinnabar::crash::directory
