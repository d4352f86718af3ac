// Adds rows to a key-value store without the program that owns it: all of them, or none.
//
// The rows are merged with the store's in memory, and the result is written as the store's next
// checkpoint. A crash leaves that checkpoint or the previous one. Unlike a transaction, it leaves
// no records for which the program would need a further checkpoint, and so it works while the
// pool's other participants are absent and the log cannot be released.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "services/key_value/stored/stored_rows.hpp"

namespace cinnabar::services {

// This ends the message of an error that leaves the store as it was.
inline constexpr const char* kNothingImported = "; nothing was imported";

struct ImportOptions {
    std::string path;                  // Of the pool, for messages.
    std::optional<std::string> store;  // It is created if it is missing.
    std::optional<NodeId> node;        // For a pool that no node has opened; by default 1.
    bool restored = false;             // As in NodeOptions.
    std::function<void(const std::string&)> say;  // Receives the node's alarms and notices.
};

class StoreImport {
  public:
    // Reads the store from a log that is open for writing. Nothing changes before commit().
    // Errors: as read_participants and choose_store; invalid_argument (the store must be named; the
    // pool is another node's).
    static Result<StoreImport> begin(Log log, ImportOptions options);

    // Errors: record_too_large; undecided (a transaction in doubt has locked the key).
    Result<void> put(std::string_view key, std::string_view value);
    // Opens the node, writes the checkpoint and closes the pool. The rows are durable at return.
    // Errors: full; as Node::open and CheckpointWriter::finish. The message says if the rows may
    // have been imported nevertheless.
    Result<void> commit();

    const StoredRows& store() const { return store_; }
    bool creates_store() const { return creates_store_; }
    NodeId node() const { return node_; }

  private:
    struct LockedUpTo {
        std::optional<std::string> end;
        Tid tid;
    };

    StoreImport(Log log, ImportOptions options, NodeId node, std::optional<StoredRows> store);
    Result<void> check_space();
    Error too_small(uint64_t pool_bytes, uint64_t segment_bytes, uint64_t largest) const;

    Log log_;
    ImportOptions options_;
    NodeId node_;
    bool creates_store_;
    StoredRows store_;
    // For the first key of each lock in doubt: the lock that reaches furthest of those up to there.
    std::map<std::string, LockedUpTo, std::less<>> locked_;
};

}  // namespace cinnabar::services
