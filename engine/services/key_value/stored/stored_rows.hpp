// Reads the key-value stores of a pool without the program that owns them.
//
// It replays the log as recovery does, but changes nothing in the pool, and works beside a writer.
// The result is the state at one durable LSN, which is after every commit that had returned.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <unordered_map>
#include <vector>

#include "cinnabar/locks.hpp"
#include "cinnabar/log.hpp"
#include "services/key_value/cursors.hpp"
#include "services/key_value/snapshot_tree.hpp"

namespace cinnabar::node {
class NodePool;
}

namespace cinnabar::services {

// A pool does not record the class of a participant, so only its records show it.
enum class ParticipantKind : uint8_t { store, other, without_records };

struct StoredRows {
    std::string name;
    ParticipantKind kind = ParticipantKind::without_records;
    std::unique_ptr<SnapshotTree> tree = std::make_unique<SnapshotTree>();
    // The transactions in doubt, with the keys that they lock. The tree lacks their writes.
    std::unordered_map<Tid, std::vector<KeyRange>> in_doubt = {};
};

// Reads the participant of that name, which may be missing, or else all participants.
// Errors: corrupt, gap; unsupported_version (a store also has records of another format);
// below_low_water (a writer has released records meanwhile).
Result<std::vector<StoredRows>> read_participants(node::NodePool& pool,
                                                  const std::optional<std::string>& name);

// Returns the named store, or else the only one. A participant without records counts as an empty
// store if it is named, or if the pool has no other store.
// Errors: not_found; invalid_argument (there are several); unsupported_version (it is no store).
Result<StoredRows> choose_store(std::vector<StoredRows> participants,
                                const std::optional<std::string>& name);

// The same two for a log that is open read-only at `path`. They start again while a writer
// overtakes them, and fail with below_low_water after kReadAttemptsMax attempts.
// Further errors: io (the last commits of a killed writer could not be made durable).
inline constexpr int kReadAttemptsMax = 50;
Result<std::vector<StoredRows>> read_stores(Log log, const std::filesystem::path& path);
Result<StoredRows> read_store(Log log, const std::filesystem::path& path,
                              const std::optional<std::string>& name);

}  // namespace cinnabar::services
