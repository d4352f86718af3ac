#include "crashkit/crash/postponed.hpp"

#include <cstring>

namespace cinnabar::crash {

bool Postponed::add(const CrashPoint& point, const std::string& where,
                    const sim::PendingLines& pending, std::span<const std::byte> live,
                    uint64_t bytes_max) {
    uint64_t bytes = bytes_ + sizeof(Entry) + where.size();
    for (const auto& [line, stores] : pending)
        bytes += sizeof stores + stores.units.size() * sizeof(sim::Unit);
    if (point.by_sectors)
        for (const auto& [proxy, states] : point.by_sectors->sectors)
            for (const auto& [content, state] : states)
                bytes += sizeof(sim::Unit) + (state.size() + 1) * sizeof state.front();
    if (bytes > bytes_max) return false;
    if (live_.empty()) live_.assign(live.begin(), live.end());
    Delta delta;
    for (size_t at = 0; at < live.size(); at += sim::kLineBytes) {
        if (std::memcmp(&live[at], &live_[at], sim::kLineBytes) == 0) continue;
        const uint64_t line = at / sim::kLineBytes;
        const sim::Line before = sim::line_at(live_, line);
        sim::Line change = sim::line_at(live, line);
        for (size_t word = 0; word < change.size(); ++word) change[word] ^= before[word];
        delta.emplace_back(line, change);
    }
    apply(delta);
    bytes_ = bytes + delta.size() * sizeof(Delta::value_type);
    entries_.emplace_back(Entry{.point = point, .where = where, .pending = pending},
                          std::move(delta));
    return true;
}

void Postponed::for_each(const Visit& visit) {
    for (const auto& [entry, delta] : entries_) apply(delta);  // Back to the first entry.
    for (auto& [entry, delta] : entries_) {
        apply(delta);
        if (!entry.is_finished) visit(entry, live_);
    }
}

void Postponed::apply(const Delta& delta) {
    for (const auto& [line, change] : delta) {
        sim::Line value = sim::line_at(live_, line);
        for (size_t word = 0; word < value.size(); ++word) value[word] ^= change[word];
        sim::put_line(live_, line, value);
    }
}

}  // namespace cinnabar::crash
