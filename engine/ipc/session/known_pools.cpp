#include "ipc/session/known_pools.hpp"

#include <algorithm>
#include <charconv>
#include <string>

#include "node/log/records.hpp"

namespace cinnabar::ipc {

namespace {

// The record has the form of an operator's reason, because older releases refuse unknown kinds.
Tid tid_of_pool_record(NodeId node) {
    return {{node, UINT32_MAX}, commit::kOfNoTransaction + 1};
}

// A full list may have dropped the run.
bool may_have_had(const PoolRuns& runs, uint64_t run) {
    return run == 0 || run < runs.back() || std::ranges::count(runs, run) != 0;
}

}  // namespace

KnownPools::KnownPools(node::NodeLog& log) : log_(log) {
    for (const auto& [lsn, payload] : log.metadata(node::kReason)) {
        const auto record = node::decode_reason(payload);
        if (!record || record->tid != tid_of_pool_record(record->tid.birth.node)) continue;
        Known& known = pools_[record->tid.birth.node];
        if (known.record) log.drop_metadata(*known.record);
        known = {.record = lsn};
        const char* at = record->text.data();
        const char* const end = at + record->text.size();
        for (uint64_t& number : known.numbers) {
            at = std::from_chars(at, end, number).ptr;
            if (at != end) ++at;
        }
    }
}

std::optional<Lsn> KnownPools::append(NodeId node, const PoolRuns& numbers) {
    if (!log_.has_pool()) return {};
    node::GivenReason record{tid_of_pool_record(node), ""};
    for (const uint64_t number : numbers) record.text += std::to_string(number) + " ";
    const auto lsn = log_.add_metadata_lazily(node::kReason, node::encode(record));
    return lsn ? std::optional(*lsn) : std::nullopt;
}

PoolRuns KnownPools::begin_run(const Peer& self) {
    const Known old = pools_[self.life.node];
    pools_.erase(self.life.node);
    PoolRuns runs = {uint64_t{self.life.incarnation} << 32 | static_cast<uint32_t>(self.salt)};
    std::copy_n(old.numbers.begin(), runs.size() - 1, runs.begin() + 1);
    const std::optional<Lsn> record = append(self.life.node, runs);
    if (!record || !log_.force(*record)) return old.numbers;
    if (old.record) log_.drop_metadata(*old.record);
    return runs;
}

// With a decision register, etcd decides which copy of a pool has the id.
bool KnownPools::is_unrelated(const Peer& peer) const {
    const auto found = pools_.find(peer.life.node);
    if (found == pools_.end() || peer.pool == 0) return false;
    const PoolRuns& known = found->second.numbers;
    if (peer.restored.value_or(0) > known[kRestored]) return false;
    return peer.pool != known[kPool] ||
           (peer.register_id == 0 && !may_have_had(peer.runs, known[kRun]));
}

void KnownPools::remember(const Peer& peer) {
    const NodeId node = peer.life.node;
    const PoolRuns numbers = {peer.pool, peer.restored.value_or(0), peer.runs.front()};
    const Known old = pools_[node];
    if (old.record && old.numbers == numbers) return;
    if (peer.pool == 0 || !node.has_log())
        pools_.erase(node);
    else
        pools_[node] = {numbers, append(node, numbers)};
    if (old.record) log_.drop_metadata(*old.record);
}

}  // namespace cinnabar::ipc
