#include "ipc/session/known_pools.hpp"

#include <charconv>
#include <string>

#include "node/records.hpp"

namespace cinnabar::ipc {

namespace {

// The record has the form of an operator's reason, because older releases refuse unknown kinds.
Tid tid_of_pool_record(NodeId node) {
    return {{node, UINT32_MAX}, commit::kOfNoTransaction + 1};
}

}  // namespace

KnownPools::KnownPools(node::NodeLog& log) : log_(log) {
    for (const auto& [lsn, payload] : log.metadata(node::kReason)) {
        const auto record = node::decode_reason(payload);
        if (!record || record->tid != tid_of_pool_record(record->tid.birth.node)) continue;
        Known& known = pools_[record->tid.birth.node];
        if (known.record) log.drop_metadata(*known.record);
        known.record = lsn;
        const char* const end = record->text.data() + record->text.size();
        const char* const space = std::from_chars(record->text.data(), end, known.pool).ptr;
        if (space != end) std::from_chars(space + 1, end, known.restored);
    }
}

bool KnownPools::is_unrelated(const Peer& peer) const {
    const auto found = pools_.find(peer.life.node);
    return found != pools_.end() && peer.pool != 0 && peer.pool != found->second.pool &&
           peer.restored <= found->second.restored;
}

void KnownPools::remember(const Peer& peer) {
    const NodeId node = peer.life.node;
    Known now{peer.pool, peer.restored.value_or(0)};
    if (const auto found = pools_.find(node); found != pools_.end()) {
        const Known& old = found->second;
        if (old.record && old.pool == now.pool && old.restored == now.restored) return;
        if (old.record) log_.drop_metadata(*old.record);
        pools_.erase(found);
    }
    if (peer.pool == 0 || !node.has_log()) return;
    const node::GivenReason record{tid_of_pool_record(node),
                                   std::to_string(now.pool) + " " + std::to_string(now.restored)};
    if (log_.has_pool())
        if (const auto lsn = log_.add_metadata_lazily(node::kReason, node::encode(record)))
            now.record = *lsn;
    pools_[node] = now;
}

}  // namespace cinnabar::ipc
