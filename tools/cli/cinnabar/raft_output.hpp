// What info and dump show of a pool that holds a Raft log (FORMAT.md, section 18).
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cinnabar/raft.hpp"
#include "output.hpp"
#include "pool_options.hpp"

namespace cinnabar::tool {

// The member and the groups, or the reason why they cannot be read.
class RaftState {
  public:
    // Replays the Raft log, if `log` has one, in a read-only open of its own.
    RaftState(const PoolOptions& options, const Log& log);

    Json json() const;  // It is null for a pool without a Raft log.
    void put_text() const;
    // It is ok unless records are corrupt or lost.
    ExitCode exit_code() const;

  private:
    bool exists_;
    std::string member_;
    std::vector<RaftGroup> groups_;
    std::optional<Error> error_;
};

bool is_raft_stream(const Log& log, const std::string& stream);

// These describe the items of one whole record, live or not, and need no replay. If the record is
// not valid, they describe the items before the fault, and return the error.
// Errors: corrupt, unsupported_version.
Result<void> put_raft_lines(const Record& record);
Result<void> add_raft_items(const Record& record, Json& out);

}  // namespace cinnabar::tool
