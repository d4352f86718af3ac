// What a workload did to a directory: its initial content, the calls in the order in which they
// took effect, and the changes that each call made. It does not depend on a fault model.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "cinnabar/crash_directory.hpp"
#include "crashkit/directory/model/attributes.hpp"
#include "crashkit/directory/model/limits.hpp"
#include "crashkit/directory/model/sector_store.hpp"

namespace cinnabar::crash::directory {

// An inode. Zero is none.
using NodeId = uint32_t;
inline constexpr NodeId kRoot = 1;

struct Node {
    enum class Kind : uint8_t { file, directory, symlink, special };

    Kind kind = Kind::file;
    Attributes attributes;  // before the workload, or at the creation
    uint64_t links = 0;     // at that time; it is not saved
    std::string target;     // of a symlink
    // The state before the workload. A node that the workload creates starts empty.
    uint64_t size = 0;
    Sectors sectors;
    std::map<std::string, NodeId> entries;
};

struct Call {
    enum class Action : uint8_t {
        write,
        store,
        truncate,
        allocate,
        create,
        link,
        rename,
        remove,
        sync,
        print,
        attributes,
        failure,  // A call that was made to fail, a sync that has failed, a kill or a restart.
        evict,    // Pages whose write-back has failed show the device's content again.
    };

    Action action = Action::write;
    std::string function;  // of a sync or a failure
    std::string path;      // relative to the directory; the new name of a link or rename
    std::string source;    // the old name
    NodeId node = 0;       // the file that is changed, named, removed or synced
    uint64_t printed = 0;  // the length of the workload's output after this call
    int64_t modified = 0;  // the new time of the file, or of the directory of a name
    uint32_t site = 0;     // an index into Recording::sites
};

inline constexpr const char* kRestart = "restart";  // as Call::function

inline bool is_restart(const Call& call) {
    return call.function == kRestart;
}

// It is not subject to a crash: it holds from its call on.
struct AttributeChange {
    uint32_t call = 0;
    NodeId node = 0;
    Attributes attributes;
};

// Call i takes effect at time 2i. A sync that is part of it, or that a fix inserts, follows at
// 2i + 1. A crash at time t comes before whatever happens at t.
using Time = uint64_t;
inline constexpr Time kNever = UINT64_MAX;
constexpr Time time_of(uint64_t call) {
    return 2 * call;
}

// The unit that survives a crash whole or not at all.
struct Change {
    enum class Kind : uint8_t {
        sector,  // `position` is a sector number.
        growth,  // A write extends the file. `position` is the new size.
        resize,  // An explicit change of size, to `position`.
        naming,  // `position` is an index into Recording::namings.
    };

    Kind kind = Kind::sector;
    // The sector reaches beyond the previous end of the file, or the growth is only a part of one.
    bool appends = false;
    bool allocates = false;  // The sector appends, or it held only zeros.
    uint32_t call = 0;
    NodeId node = 0;
    ContentId content = 0;
    uint64_t position = 0;
    bool is_stuck = false;  // No sync makes the sector durable (rule P10).
};

using Name = std::pair<NodeId, std::string>;  // a directory, and a name in it

// One directory operation. A rename sets two names atomically, the new one last.
struct Naming {
    std::vector<std::pair<Name, NodeId>> names;
    bool replaces = false;  // It is a rename onto an existing file.
};

struct Sync {
    // fsync, fdatasync and sync. What an eviction shows is on the device already.
    enum class Kind : uint8_t { file, data, everything, eviction };

    Kind kind = Kind::file;
    Time time = 0;
    uint64_t covers = 0;  // So many changes were complete when the call began.
    NodeId node = 0;
    SectorRange range = {};
    bool has_failed = false;  // No later sync writes the sectors that it covers.
    // It does not cover these changes of sectors, whose writes were still in progress.
    std::vector<uint32_t> too_late = {};
};

struct Recording {
    explicit Recording(uint64_t sector_bytes) : store(sector_bytes) {}

    const Naming& naming(const Change& change) const { return namings[change.position]; }
    bool is_initial(NodeId node) const { return node < initial_nodes; }
    void meet(Limit limit, const std::string& example = "") { limits.try_emplace(limit, example); }

    std::string root;  // absolute, without links
    SectorStore store;
    std::vector<Node> nodes{1};
    NodeId initial_nodes = 0;
    std::vector<Call> calls;
    UnforkedVector<Change> changes;
    std::vector<Naming> namings;
    std::vector<Sync> syncs;  // in order of time
    std::string output;
    std::vector<Time> outputs;            // when a write of output begins a new line
    std::set<std::string> outward_links;  // the targets of links that lead out of the directory
    std::vector<Time> operations;         // when the operations of a history begin
    std::vector<AttributeChange> attribute_changes;
    std::vector<std::string> sites{""};  // the source lines of calls
    bool has_output_dated_back = false;  // to the reply that led to it
    bool may_hide_early_reply = false;   // A sync lies between a reply and the date of its line.
    bool asks_for_io_uring = false;
    std::string workload_end;  // as in a report
    // Processes have died of these, but the workload has ended well.
    std::vector<std::string> unnoticed_faults;
    std::map<Limit, std::string> limits;  // The workload has met these, each first at that place.
};

// Moves each print call to just before the call whose index `dates` gives for it, and its text
// with it. The pieces of a line stay together.
void move_prints(Recording& recording, const std::vector<uint64_t>& dates);

// Identifies a recording and the model under which it was searched.
uint32_t checksum_of(const Recording& recording, FileModel model);

// Only the build that wrote the file reads it. Both functions throw Error.
void save(const Recording& recording, const std::string& path);
Recording load(const std::string& path);

}  // namespace cinnabar::crash::directory
