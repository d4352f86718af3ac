// Turns the file calls of a workload into a recording. It does not copy the workload's buffers:
// after a call it reads the affected range back from the file, and records the sectors that differ.
// Stores through a shared mapping are found in the same way, before each crash point and output.
//
// Its functions throw NotModelled and Failed.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "crashkit/directory/directory_state.hpp"
#include "crashkit/directory/recording.hpp"
#include "crashkit/directory/snapshot.hpp"
#include "crashkit/directory/tracer.hpp"
#include "os/file.hpp"

namespace cinnabar::crash::directory {

class CallRecorder final : public Observer {
  public:
    // Reads the initial state of recording.root. The recording outlives the recorder.
    CallRecorder(Recording& recording, uint64_t bytes_max);

    Next begin(const FileCall& call) override;
    void end(const FileCall& call, std::optional<int64_t> result) override;
    void output(std::string_view bytes) override;
    void before_output() override { find_stores(); }
    // The workload has ended. Checks that the recorded calls reproduce the real directory.
    void finish();

  private:
    // A file as the page cache has it.
    struct LiveFile {
        uint64_t size = 0;
        uint64_t kept = UINT64_MAX;  // as in FileState
        std::map<uint64_t, ContentId> sectors;
    };
    struct InFlight {
        NodeId node = 0;
        os::Descriptor file{-1};
        uint64_t covers = 0;
    };

    std::optional<Name> name_of(const std::string& path) const;
    NodeId find(const std::string& path, const std::optional<struct stat>& status) const;
    NodeId add_node(const std::string& path, const struct stat& status);
    LiveFile& live(NodeId node);
    Sectors live_sectors(NodeId node, SectorRange range);

    Next begin_on_file(const FileCall& call, NodeId node);
    void end_on_file(const FileCall& call, InFlight flight, uint64_t length);
    void end_open(const FileCall& call, InFlight flight, std::optional<int64_t> result);
    void end_sync(const FileCall& call, const InFlight& flight);
    void end_on_names(const FileCall& call, NodeId node);
    void end_rename(const FileCall& call, NodeId moved);

    void find_stores();
    void read_back(NodeId node, int file, SectorRange range, bool is_write);
    void record_sectors(NodeId node, int file, uint64_t size, SectorRange range);
    void record_growth(NodeId node, uint64_t from, uint64_t to);
    void record_naming(NodeId node, Naming naming);
    void add_change(Change change);
    // The changes that were added since the last call belong to this one.
    void add_call(Call::Action action, NodeId node, const std::string& path,
                  const std::string& source = "", std::string function = "");
    void check_size() const;

    Recording& recording_;
    const uint64_t bytes_max_;
    std::map<Inode, NodeId> inodes_;
    dev_t device_ = 0;
    DirectoryState names_;  // Only its names are kept up to date.
    std::map<NodeId, int> links_;
    std::map<NodeId, LiveFile> files_;
    std::map<NodeId, os::Descriptor> mapped_;
    std::map<pid_t, InFlight> in_flight_;
};

}  // namespace cinnabar::crash::directory
