// What happens in one simulated run: who does what when, and what goes wrong.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "cinnabar/tid.hpp"
#include "seam/executor.hpp"
#include "verify/commit/disk.hpp"
#include "verify/commit/truth.hpp"
#include "verify/commit/world.hpp"

namespace cinnabar::cluster {

class Cluster;
class Network;
class Workload;

// A call to a node, and the calls that its handler makes.
struct Job {
    NodeId node;
    uint32_t items = 1;
    std::vector<Job> calls = {};
    std::vector<List> reads = {};  // before it calls others
    bool at_once = false;          // it calls all without waiting for a reply
};

// No run lasts this long, so such a transaction must end without the help of its deadline.
inline constexpr std::chrono::milliseconds kLongDeadline = std::chrono::hours(24);

struct Planned {
    Time when;
    Job job;  // the owner's own, without a call
    bool commits = true;
    std::optional<NodeId> heir = {};  // whom its owner hands it over to, which commits
    std::chrono::milliseconds deadline = kLongDeadline;
};

// Something that a node does by itself, or that happens to it.
struct At {
    Time when;
    NodeId node;
};

// How often what happens; of 1.
struct Faults {
    double crash = 0;  // at each fence, message and reply of a node
    double pause = 0;  // a node stands still for a while, when something comes
    double cut = 0;    // a session breaks, at whatever is sent over it; now and then all of a node
    double loss = 0;   // of a message, a call or a reply, while the session stands
    double silence = 0;  // of all that a node sends to another, for a while
    double repeat = 0;   // of a message
    double operate =
        0;  // when a session has broken: somebody decides for all that wait for its end
    // A sync of a disk fails. The node goes on for a while, and then loses power.
    double sync = 0;
    // Power fails at these of all fences, messages and replies, counted from 0.
    std::set<uint64_t> crashes_at = {};
};

// A node's pool is lost, and restored from a copy.
struct Restore {
    NodeId node;
    Time copied, restored;
};

struct Services {
    double votes_abort = 0;
    double votes_later = 0;     // not yet, where the vote would ride on a reply
    bool unlock_early = false;  // what was read, with a vote on a reply: wrong
    size_t record_bytes = 4;    // of an item
    size_t segments = Disk::kSegmentsMax;
    // A reader votes `only_locks`. Otherwise it votes `read_only`, and unlocks in Node::on_end.
    bool declares_locks = false;
    double listens = 0;                  // A one-phase participant joins such a reader.
    bool has_lock_free_readers = false;  // A commit that has returned must be in each ledger.
};

struct Scenario {
    uint64_t seed = 1;  // of all that is drawn on the way
    uint32_t nodes = 1;
    uint32_t clients = 0;  // nodes without a log, numbered behind the others
    std::vector<Planned> transactions = {};
    std::vector<At> checkpoints = {};
    std::vector<At> crashes = {};  // beside those of `faults`: while it does nothing
    std::optional<Restore> restore = {};
    bool registers = false;  // nodes have it decided in a register
    Services services = {};
    Faults faults = {};
    Time safe_from = {};  // no more faults
    // They are gone then, until the others have settled what they can without them.
    std::vector<NodeId> away = {};
    Domain domain = Domain::cache_line;  // With `page`, the logs are on disks.
    RoundRole role = RoundRole::none;    // of the thread that reads packets and runs jobs
    double async_commits = 0.5;          // The share of commit_async where forces are shared.
    // If it is empty, the network is a MessageNetwork.
    std::function<std::unique_ptr<Network>(Cluster&)> make_network = {};
    // If it is empty, the nodes have only their ledgers.
    std::function<std::unique_ptr<Workload>(Cluster&)> make_workload = {};

    // Whether packets, handlers and owners leave their forces to the node's ForceQueue.
    bool shares_forces() const { return domain == Domain::page || role != RoundRole::none; }
};

Scenario draw_scenario(uint64_t seed, uint32_t nodes, uint32_t transactions);

}  // namespace cinnabar::cluster
