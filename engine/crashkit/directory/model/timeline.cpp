#include "crashkit/directory/model/timeline.hpp"

#include <algorithm>
#include <map>
#include <set>
#include <unordered_map>
#include <unordered_set>
#include <utility>

namespace cinnabar::crash::directory {

namespace {

constexpr uint64_t kExt4BlockBytes = 4096;

}  // namespace

// Goes through the syncs in order of time, and marks what each makes durable.
class Timeline::Durability {
  public:
    explicit Durability(Timeline& timeline)
        : timeline_(timeline),
          recording_(timeline.recording_),
          unsynced_(recording_.nodes.size()) {}

    // The sectors that come too late are written off for this sync alone. On ext4, an append is
    // complete when it has been submitted.
    void add(const Sync& sync) {
        std::vector<uint32_t> too_late = sync.too_late;
        if (timeline_.is_ext4_)
            std::erase_if(too_late,
                          [&](uint32_t index) { return recording_.changes[index].appends; });
        const auto written_off_at = [&](uint32_t index) -> std::set<uint32_t>& {
            return written_off_[{recording_.changes[index].node,
                                 recording_.changes[index].position}];
        };
        for (const uint32_t index : too_late) written_off_at(index).insert(index);
        apply(sync);
        for (const uint32_t index : too_late) {
            written_off_at(index).erase(index);
            all_durable_ = std::min(all_durable_, index);
        }
    }

  private:
    void apply(const Sync& sync) {
        while (seen_ < sync.covers) see(seen_++);
        now_ = sync.time;
        const auto covered = static_cast<uint32_t>(sync.covers);
        if (sync.has_failed) return write_off(sync);
        if (sync.kind == Sync::Kind::everything) {
            for (; all_durable_ < covered; ++all_durable_)
                if (!is_written_off(recording_.changes[all_durable_]))
                    work_.push_back(all_durable_);
            return drain();
        }
        take(sync.node, covered, [&](const Change& change) {
            if (sync.kind == Sync::Kind::eviction)
                return recording_.calls[change.call].action == Call::Action::evict;
            if (change.kind == Change::Kind::sector)
                return sync.range.contains(change.position) && !is_written_off(change);
            if (change.kind != Change::Kind::naming || sync.kind == Sync::Kind::file) return true;
            // fdatasync of a directory is like fsync. Of a file, it commits only the creation.
            return recording_.nodes[sync.node].kind == Node::Kind::directory ||
                   recording_.calls[change.call].action == Call::Action::create;
        });
        drain();
    }

    // After a failed write-back, Linux counts the pages as clean. Their sectors become durable only
    // with a later change.
    void write_off(const Sync& sync) {
        for (NodeId node = 0; node < unsynced_.size(); ++node) {
            if (node != sync.node && sync.kind != Sync::Kind::everything) continue;
            for (const uint32_t index : unsynced_[node])
                if (const Change& change = recording_.changes[index];
                    index < sync.covers && timeline_.durable_at_[index] == kNever &&
                    change.kind == Change::Kind::sector && sync.range.contains(change.position))
                    written_off_[{node, change.position}].insert(index);
        }
    }

    bool is_written_off(const Change& change) const {
        const auto sector = written_off_.find({change.node, change.position});
        return change.kind == Change::Kind::sector && sector != written_off_.end() &&
               sector->second.contains(static_cast<uint32_t>(&change - recording_.changes.data()));
    }

    void take_written_off(const Change& sector, uint32_t index) {
        if (const auto older = written_off_.find({sector.node, sector.position});
            older != written_off_.end())
            work_.insert(work_.end(), older->second.begin(), older->second.lower_bound(index));
    }

    // Lists the change under each node whose fsync makes it durable.
    void see(uint32_t index) {
        const Change& change = recording_.changes[index];
        const bool is_naming = change.kind == Change::Kind::naming;
        if (!is_naming || timeline_.is_ext4_) unsynced_[change.node].push_back(index);
        if (change.is_stuck) written_off_[{change.node, change.position}].insert(index);
        if (!is_naming) return;
        for (const auto& [name, node] : recording_.naming(change).names)
            unsynced_[name.first].push_back(index);
    }

    template <class Wanted>
    void take(NodeId node, uint32_t before, const Wanted& wanted) {
        std::erase_if(unsynced_[node], [&](uint32_t index) {
            if (timeline_.durable_at_[index] != kNever) return true;
            if (index >= before || !wanted(recording_.changes[index])) return false;
            work_.push_back(index);
            return true;
        });
    }

    void drain() {
        while (!work_.empty()) {
            const uint32_t index = work_.back();
            work_.pop_back();
            if (index == kNone || timeline_.durable_at_[index] != kNever) continue;
            timeline_.durable_at_[index] = now_;
            for (const uint32_t earlier : timeline_.predecessors_[index]) work_.push_back(earlier);
            const Change& change = recording_.changes[index];
            if (change.kind == Change::Kind::sector) take_written_off(change, index);
            if (change.kind == Change::Kind::resize) take_superseded(change, index);
            if (change.kind == Change::Kind::naming && timeline_.is_ext4_ &&
                recording_.naming(change).replaces)
                take_allocated(change.node, index);
        }
    }

    // No crash can show the earlier sizes, or the data that a durable truncation has cut off. The
    // sector that it cuts through is written with it.
    void take_superseded(const Change& resize, uint32_t index) {
        const uint64_t end = resize.position / recording_.store.sector_bytes();
        take(resize.node, index, [&](const Change& change) {
            return change.kind == Change::Kind::sector ? change.position >= end
                                                       : change.kind != Change::Kind::naming;
        });
    }

    void take_allocated(NodeId node, uint32_t before) {
        std::set<uint64_t> sectors;
        for (const uint32_t index : unsynced_[node])
            if (const Change& change = recording_.changes[index];
                index < before && change.allocates)
                sectors.insert(change.position);
        take(node, before, [&](const Change& change) {
            return change.kind != Change::Kind::sector ||
                   (sectors.contains(change.position) && !is_written_off(change));
        });
    }

    Timeline& timeline_;
    const Recording& recording_;
    std::vector<std::vector<uint32_t>> unsynced_;                            // by node
    std::map<std::pair<NodeId, uint64_t>, std::set<uint32_t>> written_off_;  // by sector
    std::vector<uint32_t> work_;
    uint32_t seen_ = 0;
    uint32_t all_durable_ = 0;
    Time now_ = 0;
};

Timeline::Timeline(const Recording& recording, FileModel model, std::span<const Sync> inserted)
    : recording_(recording),
      is_ext4_(model == FileModel::ext4),
      predecessors_(recording.changes.size(), {kNone, kNone, kNone}),
      durable_at_(recording.changes.size(), kNever) {
    find_predecessors();
    std::vector<Sync> syncs;
    std::ranges::merge(recording.syncs, inserted, std::back_inserter(syncs), {}, &Sync::time,
                       &Sync::time);
    Durability durability(*this);
    for (const Sync& sync : syncs) durability.add(sync);
    find_crash_points(syncs);
}

void Timeline::find_predecessors() {
    std::map<Name, uint32_t> last_on_name;
    uint32_t last_in_journal = kNone, last_directory_move = kNone;
    for (uint32_t index = 0; index < recording_.changes.size(); ++index) {
        const Change& change = recording_.changes[index];
        auto& predecessors = predecessors_[index];
        if (change.kind == Change::Kind::sector) continue;
        if (is_ext4_) {
            // With delayed allocation, a growth enters the journal only at write-back.
            predecessors[0] = last_in_journal;
            if (change.kind != Change::Kind::growth) last_in_journal = index;
            continue;
        }
        if (change.kind != Change::Kind::naming) continue;
        size_t count = 0;
        for (const auto& [name, node] : recording_.naming(change).names)
            predecessors.at(count++) =
                std::exchange(last_on_name.try_emplace(name, kNone).first->second, index);
        // Otherwise two moves could leave directories that contain each other.
        if (count == 2 && recording_.nodes[change.node].kind == Node::Kind::directory)
            predecessors[2] = std::exchange(last_directory_move, index);
    }
}

// Whatever a crash can leave at some moment, it can still leave just before the next sync or
// output. The points before a rename or removal add no states, but their states are then tried
// sooner.
void Timeline::find_crash_points(std::span<const Sync> syncs) {
    std::set<Time> candidates(recording_.outputs.begin(), recording_.outputs.end());
    for (const Sync& sync : syncs)
        if (sync.kind != Sync::Kind::eviction) candidates.insert(sync.time);
    for (size_t call = 0; call < recording_.calls.size(); ++call)
        if (const auto action = recording_.calls[call].action;
            action == Call::Action::rename || action == Call::Action::remove)
            candidates.insert(time_of(call));
    candidates.insert(end());
    std::pair<size_t, uint64_t> before = {0, 0};  // changes and output at the last point
    size_t changes = 0;
    for (const Time time : candidates) {
        while (changes < recording_.changes.size() &&
               time_of(recording_.changes[changes].call) < time)
            ++changes;
        const std::pair now(changes, printed_by(time));
        if (std::exchange(before, now) != now) crash_points_.push_back(time);
    }
}

uint64_t Timeline::printed_by(Time time) const {
    return time == 0 ? 0 : recording_.calls[(time - 1) / 2].printed;
}

void Timeline::hide_until(size_t change, Time time) {
    durable_at_[change] = time;
    hidden_.insert(change);
}

bool Timeline::is_possible(size_t index) const {
    const Change& change = recording_.changes[index];
    if (hidden_.contains(index)) return false;
    return !is_ext4_ || change.kind != Change::Kind::growth || !change.appends ||
           change.position % kExt4BlockBytes == 0;
}

void Timeline::enforce_order(std::span<const uint32_t> pending, std::vector<bool>& chosen) const {
    // What has been lost of one file so far.
    struct Losses {
        uint64_t first_appended = UINT64_MAX;  // a sector number
        uint64_t truncated_to = UINT64_MAX;    // likewise
        bool allocation = false;
    };
    const SectorStore& store = recording_.store;
    std::unordered_set<uint32_t> lost;
    std::unordered_map<NodeId, Losses> files;
    for (size_t at = 0; at < pending.size(); ++at) {
        const Change& change = recording_.changes[pending[at]];
        bool survives =
            chosen[at] && std::ranges::none_of(predecessors_[pending[at]], [&](uint32_t earlier) {
                return earlier != kNone && lost.contains(earlier);
            });
        if (is_ext4_) {
            Losses& file = files[change.node];
            switch (change.kind) {
                case Change::Kind::sector:
                    survives = survives && change.position < file.truncated_to;
                    if (!survives && change.appends)
                        file.first_appended = std::min(file.first_appended, change.position);
                    file.allocation = file.allocation || (!survives && change.allocates);
                    break;
                case Change::Kind::growth:
                    survives = survives && store.count_for(change.position) <= file.first_appended;
                    file.allocation = file.allocation || !survives;
                    break;
                case Change::Kind::resize:
                    if (survives)
                        file.first_appended = UINT64_MAX;
                    else
                        file.truncated_to =
                            std::min(file.truncated_to, store.count_for(change.position));
                    break;
                case Change::Kind::naming:
                    survives = survives && !(recording_.naming(change).replaces && file.allocation);
            }
        }
        chosen[at] = survives;
        if (!survives &&
            (change.kind == Change::Kind::naming || change.kind == Change::Kind::resize))
            lost.insert(pending[at]);
    }
}

}  // namespace cinnabar::crash::directory
