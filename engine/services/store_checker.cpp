#include "services/store_checker.hpp"

#include <cinttypes>
#include <cstdio>

namespace cinnabar::services {

StoreChecker::StoreChecker(const Regions& regions) : regions_(regions) {
    for (size_t index = 0; index < regions.count(); ++index)
        copies_.emplace_back(regions.view(index).data(), regions.view(index).size());
}

std::span<char> StoreChecker::in_copy(uint64_t address, uint64_t bytes) {
    const uint64_t index = address >> kRegionShift;
    return std::span(copies_[index]).subspan(address - (index << kRegionShift), bytes);
}

void StoreChecker::open(const Tid& tid, uint64_t begin, uint64_t end) {
    std::lock_guard guard(mutex_);
    open_[tid].add(begin, end);
}

void StoreChecker::seal(const Tid& tid) {
    std::lock_guard guard(mutex_);
    if (const auto own = open_.extract(tid))
        for (const auto& [begin, end] : own.mapped().ranges()) {
            std::ranges::copy(regions_.in_view(begin, end - begin),
                              in_copy(begin, end - begin).data());
            sealed_[tid].add(begin, end);
        }
}

void StoreChecker::reopen(const Tid& tid) {
    std::lock_guard guard(mutex_);
    if (const auto own = sealed_.extract(tid))
        for (const auto& [begin, end] : own.mapped().ranges()) open_[tid].add(begin, end);
}

void StoreChecker::close(const Tid& tid) {
    seal(tid);
    std::lock_guard guard(mutex_);
    sealed_.erase(tid);
}

void StoreChecker::check() {
    std::lock_guard guard(mutex_);
    RangeSet declared;
    for (const auto& [tid, own] : open_)
        for (const auto& [begin, end] : own.ranges()) declared.add(begin, end);
    char report[200] = "";
    for (size_t index = 0; index < regions_.count(); ++index) {
        const uint64_t base = index << kRegionShift;
        declared.for_each_gap(
            base, base + copies_[index].size(), [&](uint64_t begin, uint64_t end) {
                const std::span<char> now = regions_.in_view(begin, end - begin);
                const std::span<char> expected = in_copy(begin, end - begin);
                if (std::equal(now.data(), now.data() + now.size(), expected.data())) return;
                for (size_t at = 0; at < now.size(); ++at) {
                    if (now[at] == expected[at]) continue;
                    if (report[0] == '\0')
                        std::snprintf(report, sizeof report,
                                      "a store to %p (region %zu, offset %" PRIu64
                                      ") was not declared, and is undone: declare before storing",
                                      static_cast<void*>(&now[at]), index, begin - base + at);
                    now[at] = expected[at];
                }
            });
    }
    if (report[0] != '\0') throw_error(Errc::invalid_argument, report);
}

}  // namespace cinnabar::services
