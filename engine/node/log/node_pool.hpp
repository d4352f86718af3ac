// A pool that belongs to a node.
//
// Owns the open log, the node's stream, and the node's rows in the pool's table of services. The
// manager has one row, whose name says which node the pool belongs to. Each participant that keeps
// records has another. A row holds a low-water mark.
//
// Needs no lock: the members do not change after the pool is claimed, and the log is thread-safe.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "cinnabar/log.hpp"
#include "cinnabar/tid.hpp"
#include "format/node_names.hpp"

namespace cinnabar::node {

using format::kManagerRowPrefix;

// Returns the node that the pool belongs to, if any.
std::optional<NodeId> node_of(const Log& log);

class NodePool {
  public:
    // Creates the stream and the manager's row if the pool is new, and begins a new incarnation.
    // A pool that was restored from a copy first skips all incarnations up to `last_incarnation`,
    // which defaults to the seconds since 1970. So does a pool that a copy, a restore or a
    // salvage made, at its first claim. Errors: invalid_argument (the id is invalid, the
    // pool is another node's, or the clock is behind); as Log::add_stream.
    static Result<NodePool> claim(Log log, NodeId id, bool is_restored = false,
                                  std::optional<uint32_t> last_incarnation = {});
    // Writes nothing to the pool. The incarnation is 0. Errors: corrupt, not_found.
    static Result<NodePool> inspect(Log log, NodeId id);

    const NodeLife& life() const { return life_; }
    bool is_read_only() const { return life_.incarnation == 0; }
    // The last incarnation that was skipped after a restore; 0 if the pool was never restored.
    uint32_t restored() const { return row_of(manager_id_).restored; }

    // If the pool was found to be a new copy, and treated as restored without being told: the last
    // incarnation that it has from its original. Otherwise it is 0.
    uint32_t copied_after() const { return copied_after_; }

    // The start of the pool's id, which `cp` keeps, and which a copy or a restore draws anew.
    uint64_t short_id() const;
    // It stands for the pool's file until the machine restarts. The file's lock keeps two processes
    // with the same value from running at once.
    uint64_t file_id() const;

    Log& log() { return log_; }
    const Log& log() const { return log_; }
    Stream& stream() { return stream_; }
    const Stream& stream() const { return stream_; }

    // The service id of the manager's own records.
    ServiceId manager_id() const { return manager_id_; }
    Lsn low_water_of(ServiceId service) const { return row_of(service).low_water; }
    std::vector<ServiceInfo> participant_rows() const;
    std::optional<ServiceId> find_participant(const std::string& name) const;
    // Returns the id of the participant's row, and adds the row if it is missing.
    Result<ServiceId> ensure_participant(const std::string& name);

  private:
    NodePool(Log log, Stream stream, NodeId id);

    ServiceInfo row_of(ServiceId service) const;
    Result<void> ensure_manager_row();
    bool has_gap() const;
    Result<void> skip_incarnations(std::optional<uint32_t> last);

    Log log_;
    Stream stream_;
    NodeLife life_;
    ServiceId manager_id_;
    uint32_t copied_after_ = 0;
};

}  // namespace cinnabar::node
