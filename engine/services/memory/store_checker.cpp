#include "services/memory/store_checker.hpp"

#include <cinttypes>
#include <cstdio>

namespace cinnabar::services {

StoreChecker::StoreChecker(const Regions& regions) : regions_(regions) {
    for (size_t index = 0; index < regions.count(); ++index) {
        regions.require_readable_in_file(index << kRegionShift, regions.view(index).size());
        copies_.emplace_back(regions.view(index).data(), regions.view(index).size());
    }
}

std::span<char> StoreChecker::in_copy(uint64_t address, uint64_t bytes) {
    const uint64_t index = address >> kRegionShift;
    return std::span(copies_[index]).subspan(address - (index << kRegionShift), bytes);
}

void StoreChecker::begin_edit(const Tid& tid) {
    std::lock_guard guard(mutex_);
    undo_stores(tid);
    editing_.insert(tid);
}

void StoreChecker::declare(const Tid& tid, uint64_t begin, uint64_t end) {
    std::lock_guard guard(mutex_);
    undo_stores(tid, begin, end);
    require_blameless(tid);
    open_[tid].add(begin, end);
}

void StoreChecker::open(const Tid& tid, uint64_t begin, uint64_t end) {
    std::lock_guard guard(mutex_);
    open_[tid].add(begin, end);
}

void StoreChecker::seal(const Tid& tid) {
    std::lock_guard guard(mutex_);
    editing_.erase(tid);
    if (const auto own = open_.extract(tid))
        for (const auto& [begin, end] : own.mapped().ranges()) {
            std::ranges::copy(regions_.in_view(begin, end - begin),
                              in_copy(begin, end - begin).data());
            sealed_[tid].add(begin, end);
        }
}

void StoreChecker::reopen(const Tid& tid) {
    std::lock_guard guard(mutex_);
    undo_stores(tid);  // They would otherwise outlast the abort, and be blamed on the next edit.
    if (const auto own = sealed_.extract(tid))
        for (const auto& [begin, end] : own.mapped().ranges()) open_[tid].add(begin, end);
}

void StoreChecker::close(const Tid& tid) {
    seal(tid);
    std::lock_guard guard(mutex_);
    sealed_.erase(tid);
    blamed_.erase(tid);
}

void StoreChecker::check(const Tid& tid) {
    std::lock_guard guard(mutex_);
    undo_stores(tid);
    require_blameless(tid);
}

void StoreChecker::require_blameless(const Tid& tid) const {
    if (const auto report = blamed_.find(tid); report != blamed_.end())
        throw_error(Errc::invalid_argument, report->second);
}

void StoreChecker::undo_stores(const Tid& finder, uint64_t from, uint64_t to) {
    const auto undo = [&](uint64_t begin, uint64_t end) {
        const std::span<char> now = regions_.in_view(begin, end - begin);
        const std::span<char> expected = in_copy(begin, end - begin);
        if (std::equal(now.data(), now.data() + now.size(), expected.data())) return;
        for (size_t at = 0; at < now.size(); ++at) {
            if (now[at] != expected[at]) blame(finder, begin + at);
            for (; at < now.size() && now[at] != expected[at]; ++at) now[at] = expected[at];
        }
    };
    RangeSet declared;
    for (const auto& [tid, own] : open_) {
        auto range = own.ranges().upper_bound(from);
        if (range != own.ranges().begin()) --range;
        for (; range != own.ranges().end() && range->first < to; ++range)
            declared.add(range->first, range->second);
    }
    for (size_t index = 0; index < regions_.count(); ++index) {
        const uint64_t base = index << kRegionShift;
        const uint64_t begin = std::max(from, base),
                       end = std::min(to, base + copies_[index].size());
        if (begin < end) declared.for_each_gap(begin, end, undo);
    }
}

// A transaction may also store after its edit, most likely to a range that it had declared.
void StoreChecker::blame(const Tid& finder, uint64_t address) {
    std::set<Tid> suspects = editing_;
    for (const auto& [tid, own] : sealed_) {
        bool had_declared = true;
        own.for_each_gap(address, address + 1, [&](uint64_t, uint64_t) { had_declared = false; });
        if (had_declared || editing_.empty()) suspects.insert(tid);
    }
    if (suspects.empty()) suspects.insert(finder);
    const uint64_t index = address >> kRegionShift;
    char place[100];
    std::snprintf(place, sizeof place, "%p (region %" PRIu64 ", offset %" PRIu64 ")",
                  static_cast<void*>(regions_.in_view(address, 1).data()), index,
                  address - (index << kRegionShift));
    std::string report = std::string("a store to ") + place +
                         " was not declared, and is undone: declare before storing";
    if (editing_.empty()) report += "; it was made outside any edit";
    if (suspects.size() > 1) {
        report += "; each of these transactions can have made it, so all fail:";
        for (const Tid& tid : suspects) report += " " + text_of(tid);
    }
    for (const Tid& tid : suspects) blamed_.try_emplace(tid, report);
}

}  // namespace cinnabar::services
