#include "log/backup/runs.hpp"

#include <algorithm>
#include <sstream>

#include "base/crc32c.hpp"
#include "format/codec.hpp"

namespace cinnabar::log {

std::string WriterRun::line() const {
    std::string text =
        std::to_string(id) + ' ' + std::to_string(parent) + ' ' + std::to_string(last_stream);
    for (const auto& [stream, end] : start)
        text += ' ' + std::to_string(stream) + ' ' + std::to_string(end);
    return text + " #" + std::to_string(crc32c(format::kSumSeed, text.data(), text.size()));
}

std::optional<WriterRun> WriterRun::from_line(const std::string& line) {
    WriterRun run;
    std::istringstream words(line);
    words.imbue(std::locale::classic());
    words >> run.id >> run.parent >> run.last_stream;
    uint32_t stream = 0;
    for (uint64_t end = 0; words >> stream >> end;) run.start[stream] = end;
    if (run.id == 0 || run.line() != line) return {};
    return run;
}

// A stream that the run did not find was either removed before it or added later.
bool WriterRun::began_after(const StreamEnds& ends) const {
    return std::ranges::all_of(ends, [this](const auto& one) {
        const auto found = start.find(one.first);
        return found != start.end() ? one.second <= found->second
                                    : one.first <= last_stream || one.second == 0;
    });
}

Lineage::Lineage(WriterRuns runs, uint64_t backup_run, StreamEnds backup_ends)
    : runs_(std::move(runs)), backup_ends_(std::move(backup_ends)) {
    if (backup_run == 0) return;
    ancestors_[backup_run] = nullptr;
    auto at = runs_.find(backup_run);
    while (at != runs_.end() && ancestors_.emplace(at->second.parent, &at->second).second)
        at = runs_.find(at->second.parent);
}

std::optional<Lineage::Fork> Lineage::fork_of(uint64_t run) {
    if (run == 0) return {};
    const auto [known, is_new] = known_.try_emplace(run);
    const WriterRun* successor = nullptr;
    for (size_t steps = 0; is_new && steps <= runs_.size(); ++steps) {
        if (const auto common = ancestors_.find(run); common != ancestors_.end())
            return known->second = Fork{common->second, successor};
        const auto found = runs_.find(run);
        if (found == runs_.end()) break;
        successor = &found->second;
        run = successor->parent;
    }
    return known->second;
}

// A snapshot may be taken within a run, so the order of the runs alone proves nothing: the later
// side must also have begun with all that the earlier side has.
Kinship Lineage::of_segment(uint64_t run, const StreamEnds& end, bool truncates) {
    const auto fork = fork_of(run);
    if (!fork) return Kinship::unproved;
    const auto is_before_fork = [&](const StreamEnds& ends) {
        return (fork->to_backup == nullptr || fork->to_backup->began_after(ends)) &&
               (fork->to_segment == nullptr || fork->to_segment->began_after(ends));
    };
    if (fork->to_backup == nullptr && is_before_fork(backup_ends_)) return Kinship::same_history;
    if (truncates) return Kinship::other_history;
    if (fork->to_segment == nullptr && is_before_fork(end)) return Kinship::same_history;
    // One side has appended nothing since the fork, but it may have truncated.
    return is_before_fork(backup_ends_) || is_before_fork(end) ? Kinship::unproved
                                                               : Kinship::other_history;
}

}  // namespace cinnabar::log
