#include "crashkit/directory/model/crash_point.hpp"

#include <algorithm>
#include <bitset>
#include <map>
#include <tuple>

namespace cinnabar::crash::directory {

CrashPoint::CrashPoint(const Timeline& timeline, Time time)
    : timeline_(timeline), time_(time), durable_(timeline.recording()) {
    durable_.apply_attributes(time);
    select_changes();
    make_lines();
    newest_.resize((lines_.size() + 1) * sim::kLineBytes);
    for (const auto& [number, line] : lines_) sim::put_line(newest_, number, line.newest());
    memory_.resize(newest_.size());
    image_ = sim::Image(memory_);
    image_.begin(newest_, lines_);
}

// The data of a new file matters only while some crash can leave the file with a name.
void CrashPoint::select_changes() {
    const Recording& recording = timeline_.recording();
    const auto& changes = recording.changes;
    const auto count = static_cast<uint32_t>(
        std::ranges::partition_point(
            changes, [&](const Change& change) { return time_of(change.call) < time_; }) -
        changes.begin());
    std::vector<bool> is_named(recording.nodes.size());
    std::vector<const Change*> durable;
    for (uint32_t index = 0; index < count; ++index) {
        if (changes[index].kind != Change::Kind::naming) continue;
        if (timeline_.durable_at(index) < time_)
            durable.push_back(&changes[index]);
        else
            is_named[changes[index].node] = true;
    }
    durable_.apply(durable);
    for (const auto& [name, node] : durable_.names()) is_named[node] = true;
    durable.clear();
    for (uint32_t index = 0; index < count; ++index) {
        const Change& change = changes[index];
        if (!is_named[change.node] && !recording.is_initial(change.node)) continue;
        if (timeline_.durable_at(index) >= time_) {
            if (timeline_.is_possible(index)) pending_.push_back(index);
        } else if (change.kind != Change::Kind::naming) {
            durable.push_back(&change);
        }
    }
    durable_.apply(durable);
}

void CrashPoint::make_lines() {
    using Kind = Change::Kind;
    std::map<std::tuple<Kind, NodeId, uint64_t>, uint32_t> numbers;
    for (const uint32_t index : pending_) {
        const Change& change = timeline_.recording().changes[index];
        const bool is_sector = change.kind == Kind::sector;
        const auto key =
            is_sector ? std::tuple(Kind::sector, change.node, change.position / sim::kWordsPerLine)
            : change.kind == Kind::naming ? std::tuple(Kind::naming, change.node, change.position)
                                          : std::tuple(Kind::resize, change.node, uint64_t{0});
        const Word word{
            numbers.try_emplace(key, static_cast<uint32_t>(numbers.size())).first->second,
            is_sector ? static_cast<uint32_t>(change.position % sim::kWordsPerLine) : 0};
        words_.push_back(word);
        std::vector<sim::Unit>& units = lines_[word.line].units;
        if (!is_sector || units.empty() || units.back().call != change.call)
            units.push_back(
                {.kind = is_sector ? sim::Unit::Kind::non_temporal : sim::Unit::Kind::word,
                 .sequence = index,
                 .call = change.call});
        units.back().mask |= static_cast<uint8_t>(1U << word.word);
        units.back().value.at(word.word) = uint64_t{index} + 1;
    }
}

sim::PendingLines CrashPoint::metadata_lines(bool with_sizes) const {
    sim::PendingLines metadata;
    for (const auto& line : lines_) {
        const Change::Kind kind = timeline_.recording().changes[line.second.units[0].sequence].kind;
        if (kind == Change::Kind::naming || (with_sizes && kind != Change::Kind::sector))
            metadata.insert(line);
    }
    return metadata;
}

std::vector<bool> CrashPoint::survivors() const {
    std::vector<bool> chosen(pending_.size());
    for (size_t at = 0; at < pending_.size(); ++at)
        chosen[at] = image_.line(words_[at].line).at(words_[at].word) > pending_[at];
    timeline_.enforce_order(pending_, chosen);
    return chosen;
}

bool CrashPoint::loses(size_t change) const {
    const auto at = std::ranges::lower_bound(pending_, change);
    return at != pending_.end() && *at == change &&
           !survivors()[static_cast<size_t>(at - pending_.begin())];
}

void CrashPoint::lose(const std::function<bool(uint32_t change)>& is_lost) {
    std::vector<sim::Line> values(lines_.size());
    std::vector<std::bitset<sim::kWordsPerLine>> has_loss(lines_.size());
    for (size_t at = 0; at < pending_.size(); ++at) {
        const auto [line, word] = words_[at];
        if (is_lost(pending_[at])) has_loss[line].set(word);
        if (!has_loss[line][word]) values[line].at(word) = uint64_t{pending_[at]} + 1;
    }
    for (size_t line = 0; line < values.size(); ++line) image_.put(line, values[line]);
}

explain::Lines CrashPoint::selection() const {
    explain::Lines selection;
    for (const auto& [line, stores] : lines_) selection[line] = image_.line(line);
    return selection;
}

void CrashPoint::select(const explain::Lines& selection) {
    for (const auto& [line, value] : selection) image_.put(line, value);
}

void CrashPoint::deselect_dependents() {
    const std::vector<bool> survives = survivors();
    for (size_t at = 0; at < pending_.size(); ++at)
        if (!survives[at] &&
            timeline_.recording().changes[pending_[at]].kind == Change::Kind::naming)
            image_.put(words_[at].line, {});
}

DirectoryState CrashPoint::state() const {
    const std::vector<bool> survives = survivors();
    std::vector<const Change*> changes;
    for (size_t at = 0; at < pending_.size(); ++at)
        if (survives[at]) changes.push_back(&timeline_.recording().changes[pending_[at]]);
    DirectoryState state = durable_;
    state.apply(changes);
    return state;
}

}  // namespace cinnabar::crash::directory
