#include "ipc/core/continuity.hpp"

#include <algorithm>

#include "ipc/core/mutant.hpp"

namespace cinnabar::ipc {

namespace {

// A full list may have dropped the known run. That one has ended before all that are listed.
bool reaches_position(const node::PoolRuns& runs, const node::KnownPool& known) {
    if (known.run == 0) return true;
    const auto listed = std::ranges::find(runs, known.run, &node::PoolRun::id);
    const bool is_dropped = known.run < runs.back().id && !mutant(Mutant::old_run_refused);
    if (listed == runs.end() && !is_dropped) return mutant(Mutant::missing_run_accepted);
    const Lsn end = listed != runs.end() ? listed->end : runs.back().end;
    return end == Lsn{} || end >= known.durable || mutant(Mutant::shorter_run_accepted);
}

}  // namespace

uint64_t run_of(const Peer& peer) {
    return node::make_run_id(peer.life.incarnation, static_cast<uint32_t>(peer.salt));
}

node::KnownPool pool_of(const Peer& peer) {
    return {.id = peer.pool,
            .restored = peer.restored.value_or(0),
            .run = peer.runs.front().id,
            .durable = peer.runs.front().end,
            .last_process = run_of(peer)};
}

// A release before 0.5.0 does not name its pool, and is judged by its incarnation alone.
std::optional<Discontinuity> find_discontinuity(const node::KnownPool& known, const Peer& peer) {
    if (run_of(peer) == known.last_process) return {};
    const bool is_later = peer.life.incarnation > node::incarnation_of_run(known.last_process);
    const uint32_t restored = peer.restored.value_or(0);
    if (is_later && peer.pool == 0) return {};
    if (is_later && restored > known.restored && !mutant(Mutant::restored_pool_refused)) return {};
    const bool is_other_pool = peer.pool != 0 && known.id != 0 && peer.pool != known.id;
    if (is_other_pool && !mutant(Mutant::other_pool_accepted)) return Discontinuity::other_pool;
    if (is_later && restored == known.restored && reaches_position(peer.runs, known)) return {};
    return Discontinuity::rolled_back;
}

// A relay of release 0.6.0 passes on only the first 200 bytes, so the remedies come early.
std::string explain(Discontinuity what, NodeId refusing, NodeId refused) {
    const std::string id = text_of(refused);
    const std::string other = "node " + text_of(refusing);
    const char* const fault = what == Discontinuity::other_pool
                                  ? "is not the one that it had before"
                                  : "was rolled back or is an older copy";
    return other + " refuses node " + id + ", whose pool " + fault +
           ": start it on its latest pool, or open it once as restored (NodeOptions::restored, "
           "--restored), or resolve its transactions at " +
           other + " and run 'cinnabar txn forget --node " + id +
           " --node ADDRESS' with its address. If two nodes have the same id " + id +
           ": give each its own (NodeOptions::id, which defaults to 1)";
}

}  // namespace cinnabar::ipc
