#include "commit/write_offs.hpp"

#include <algorithm>
#include <limits>
#include <optional>

#include "base/json.hpp"

namespace cinnabar::commit {

namespace {

constexpr NodeLife kAllWithoutLog{{NodeId::kWithoutLog}, std::numeric_limits<uint32_t>::max()};

uint32_t coordinator_of(const WrittenOff& record) {
    return static_cast<uint32_t>(record.tid.sequence);
}

}  // namespace

bool WriteOffs::add(const Debts& acks, const NodeLife& self, Effects& out) {
    const auto is_without_log = [](const auto& entry) { return !entry.first.has_log(); };
    for (const Debt& ack : acks) {
        if (covers(ack.node, self)) continue;
        const auto without_log =
            static_cast<size_t>(std::ranges::count_if(entries_, is_without_log));
        const bool is_overflow = !ack.node.node.has_log() && without_log >= kWithoutLogMax;
        const WrittenOff record{
            {is_overflow ? kAllWithoutLog : ack.node, kOfNoTransaction | self.incarnation}};
        const std::optional<Lsn> lsn = out.append(record);
        if (!lsn) return false;
        if (ack.node.node.has_log()) out.force(*lsn);
        remember(record);
    }
    return true;
}

void WriteOffs::remember(const WrittenOff& record) {
    const NodeLife& voter = record.tid.birth;
    if (covers(voter, {{}, coordinator_of(record)})) return;
    if (voter == kAllWithoutLog)
        std::erase_if(entries_, [&](const auto& entry) {
            return !entry.first.has_log() && entry.second.coordinator <= coordinator_of(record);
        });
    Incarnations& last = entries_[voter.node];
    last.voter = std::max(last.voter, voter.incarnation);
    last.coordinator = std::max(last.coordinator, coordinator_of(record));
}

bool WriteOffs::has_entry(const NodeLife& voter, uint32_t coordinator) const {
    const auto last = entries_.find(voter.node);
    return last != entries_.end() && voter.incarnation <= last->second.voter &&
           coordinator <= last->second.coordinator;
}

bool WriteOffs::covers(const NodeLife& voter, const NodeLife& coordinator) const {
    return has_entry(voter, coordinator.incarnation) ||
           (!voter.node.has_log() && has_entry(kAllWithoutLog, coordinator.incarnation));
}

bool WriteOffs::needs(const WrittenOff& record) const {
    const NodeId node = record.tid.birth.node;
    const auto last = entries_.find(node);
    return node.has_log() ||
           (last != entries_.end() && last->second.coordinator == coordinator_of(record));
}

std::string WriteOffs::dump() const {
    return json_array(entries_, [](const auto& entry) {
        const auto& [node, last] = entry;
        return json_string(text_of(NodeLife{node, last.voter}) + " until life " +
                           std::to_string(last.coordinator));
    });
}

}  // namespace cinnabar::commit
