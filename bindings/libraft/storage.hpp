// A member's pool and folder, with the operations that libraft expects to block.
#pragma once

#include "cinnabar/raft.hpp"
#include "folder.hpp"

namespace cinnabar::libraft {

struct Settings {
    Folder folder;
    std::filesystem::path pool;
    RaftOptions options;
};

// What raft_start receives. The entries point into the batches.
struct Loaded {
    StoredSnapshot stored_snapshot;
    RaftMemory<raft_snapshot> snapshot;
    uint64_t first_index = 1;
    size_t count = 0;
    RaftMemory<raft_entry> entries;
    std::vector<RaftMemory<char>> batches;
};

// Each change is durable at return. Only log() and folder() may be used by several threads.
class Storage {
  public:
    static Result<Storage> open(Settings settings, raft_id member);

    RaftLog& log() { return log_; }
    const Folder& folder() const { return folder_; }
    const Vote& vote() const { return vote_; }

    Result<Loaded> load() const;
    Result<void> set_vote(const Vote& vote);
    // Errors: already_exists (the member has a term), and those of the log.
    Result<void> bootstrap(const raft_configuration& configuration);
    // Appends the configuration to the log.
    Result<void> recover(const raft_configuration& configuration);

    // Whether writing so many bytes of entries takes only microseconds. That needs persistent
    // memory, and a pool that neither grows nor frees a segment first.
    bool is_quick(uint64_t bytes, const RaftGroup& group) const;

  private:
    Storage(Folder folder, RaftLog log) : folder_(std::move(folder)), log_(std::move(log)) {}

    Result<void> check_format(bool is_folder_marked, const std::filesystem::path& pool);
    Result<void> load_snapshot(Loaded& loaded) const;
    Result<void> load_entries(Loaded& loaded) const;
    Result<void> append_configuration(const raft_configuration& configuration, uint64_t index,
                                      uint64_t term, const Vote& vote);

    Folder folder_;
    RaftLog log_;
    Vote vote_;
};

}  // namespace cinnabar::libraft
