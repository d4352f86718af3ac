// The checkpoint that a participant's replay begins with, and the reading of its state.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "node/log/node_pool.hpp"
#include "node/log/state_stream.hpp"

namespace cinnabar::node {

class LastCheckpoint {
  public:
    // Finds the last of the participant's checkpoint records that was finished.
    // Errors: corrupt (also if a finished checkpoint has lost its state); as Reader::next.
    static Result<LastCheckpoint> find(NodePool& pool, ServiceId service,
                                       std::span<const Lsn> records);

    // The header has no state. Its `rest_from` is not 0.
    const std::optional<Checkpoint>& header() const { return header_; }
    // Where the state is in the participant's StateStream, if it is there.
    std::optional<Lsn> large_state() const;

    // An unfinished checkpoint is recognised by the participant's low-water mark, which must not
    // rise before another one is finished.
    bool is_followed_by_unfinished() const { return is_followed_by_unfinished_; }

    // These implement Replay.
    const std::optional<std::vector<std::byte>>& whole_state();
    std::optional<uint64_t> state_bytes() const;
    Result<Bytes> next_piece();

    // The first error that reading the state has met.
    const Result<void>& status() const { return status_; }

  private:
    explicit LastCheckpoint(StateStream states) : states_(std::move(states)) {}
    Result<bool> try_record(const Stream& stream, Lsn lsn, Lsn low_water);
    Result<void> load_large_state();

    StateStream states_;
    std::optional<Checkpoint> header_;
    std::optional<std::vector<std::byte>> whole_;
    StateId id_;
    std::optional<StateStream::Found> large_;
    bool is_followed_by_unfinished_ = false;
    bool has_given_piece_ = false;
    Result<void> status_;
};

}  // namespace cinnabar::node
