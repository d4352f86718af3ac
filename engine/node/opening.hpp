// The ways to open a transaction manager. Each returns it recovered and ready for use.
// Errors: as Node::open and Node::open_without_log.
#pragma once

#include <filesystem>
#include <memory>

#include "node/manager.hpp"

namespace cinnabar::node {

using OpenedManager = Result<std::unique_ptr<Manager>>;

OpenedManager open_manager(const std::filesystem::path& path, const NodeOptions& options,
                           const Surroundings& surroundings = {});
// Takes a log that is open already, and ignores `options.log`.
OpenedManager open_manager(Log log, const NodeOptions& options,
                           const Surroundings& surroundings = {});

// Draws the node's id and incarnation at random. No participant may keep records.
OpenedManager open_manager_without_log(const NodeOptions& options,
                                       const Surroundings& surroundings = {});
// The same with an id and incarnation that no node has had before.
OpenedManager open_manager_without_log(const NodeLife& life, const NodeOptions& options,
                                       const Surroundings& surroundings);

// Takes a log that is open for reading. The manager supports only transactions(), counters() and
// outcome().
OpenedManager open_manager_read_only(Log log, NodeId id);

}  // namespace cinnabar::node
