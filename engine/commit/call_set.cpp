#include "commit/call_set.hpp"

#include <algorithm>

namespace cinnabar::commit {

bool CallSet::insert(uint32_t number) {
    if (!runs_.empty() && (runs_.end() - 1)->last + 1 == number) {  // nearly always
        (runs_.end() - 1)->last = number;
        return true;
    }
    for (const Run& run : runs_)
        if (run.first <= number && number <= run.last) return false;
    add({number, number});
    return true;
}

void CallSet::add(Run run) {
    // Those that it overlaps or touches become one with it.
    const auto before = [&](const Run& other) { return uint64_t{other.last} + 1 < run.first; };
    const auto begin = std::ranges::find_if_not(runs_, before);
    auto end = begin;
    for (; end != runs_.end() && end->first <= uint64_t{run.last} + 1; ++end) {
        run.first = std::min(run.first, end->first);
        run.last = std::max(run.last, end->last);
    }
    if (begin == runs_.end())
        runs_.push_back(run);
    else
        replace(begin, end, {&run, 1});
}

void CallSet::replace(const Run* begin, const Run* end, std::span<const Run> by) {
    const std::span<const Run> old = runs();
    SmallVector<Run, 1> all;
    for (const auto part :
         {std::span(old.data(), begin), by, std::span(end, old.data() + old.size())})
        for (const Run& run : part) all.push_back(run);
    runs_ = std::move(all);
}

void CallSet::erase(uint32_t number) {
    const auto holds = [&](const Run& run) { return run.first <= number && number <= run.last; };
    const auto found = std::ranges::find_if(runs_, holds);
    if (found == runs_.end()) return;
    SmallVector<Run, 2> rest;
    if (found->first < number) rest.push_back({found->first, number - 1});
    if (number < found->last) rest.push_back({number + 1, found->last});
    replace(found, found + 1, {rest.begin(), rest.size()});
}

void CallSet::merge(const CallSet& other) {
    for (const Run& run : other.runs_) add(run);
}

bool CallSet::includes(const CallSet& other) const {
    return std::ranges::all_of(other.runs_, [&](const Run& run) {
        return std::ranges::any_of(runs_, [&](const Run& mine) {
            return mine.first <= run.first && run.last <= mine.last;
        });
    });
}

std::string CallSet::text() const {
    std::string out;
    for (const Run& run : runs_) {
        if (!out.empty()) out += ',';
        out += std::to_string(run.first);
        if (run.last != run.first) out += '-' + std::to_string(run.last);
    }
    return out;
}

}  // namespace cinnabar::commit
