#include "postgres/history.hpp"

#include <algorithm>

namespace cinnabar::postgres {

namespace {

// These take a few kilobytes in a checkpoint.
constexpr size_t kRangesMax = 256;

std::string fields_of(const Serial& serial) {
    return " " + std::to_string(serial.incarnation) + " " + std::to_string(serial.number);
}

}  // namespace

void History::start_run(uint32_t incarnation) {
    next_ = {incarnation, 1};
    if (start_ == Serial()) start_ = next_;
}

Serial History::begin_branch() {
    in_progress_.insert(in_progress_.end(), next_);
    return {next_.incarnation, next_.number++};
}

bool History::has_begun_in_this_run(const Serial& serial) const {
    return serial.incarnation == next_.incarnation && serial < next_;
}

bool History::contains(const Serial& serial) const {
    auto range = ranges_.upper_bound(serial);
    if (range == ranges_.begin()) return false;
    --range;
    return range->first.incarnation == serial.incarnation && serial.number < range->second;
}

void History::add(const Serial& serial) {
    if (contains(serial)) return;
    uint64_t end = serial.number + 1;
    if (const auto after = ranges_.extract({serial.incarnation, end})) end = after.mapped();
    if (contains({serial.incarnation, serial.number - 1}))
        std::prev(ranges_.upper_bound(serial))->second = end;
    else
        ranges_.emplace(serial, end);
    trim();
}

// The start passes no branch that a crash may have left prepared and unlogged, or may yet. Recovery
// could not presume its abort otherwise.
void History::trim() {
    while (ranges_.size() > kRangesMax && reconciled_ + 1 == next_.incarnation) {
        const Serial end = {ranges_.begin()->first.incarnation, ranges_.begin()->second};
        if (!in_progress_.empty() && *in_progress_.begin() < end) return;
        start_ = std::max(start_, end);
        ranges_.erase(ranges_.begin());
    }
}

History::Verdict History::verdict_on(const Serial& serial) const {
    if (in_progress_.contains(serial)) return Verdict::in_progress;
    if (serial >= next_) return Verdict::unknown;  // Another copy of the pool has made it.
    if (contains(serial)) return Verdict::committed;
    const bool is_left_by_version_1 =
        serial.incarnation > reconciled_ && serial.incarnation < start_.incarnation;
    return serial >= start_ || is_left_by_version_1 ? Verdict::presumed_aborted : Verdict::unknown;
}

std::string History::text() const {
    std::string text =
        std::to_string(reconciled_) + fields_of(start_) + " " + std::to_string(ranges_.size());
    for (const auto& [first, end] : ranges_) text += fields_of(first) + " " + std::to_string(end);
    return text;
}

bool History::read(std::istream& in, int version) {
    size_t count = 0;
    in >> reconciled_;
    if (version > 1) in >> start_.incarnation >> start_.number >> count;
    for (Serial first; count > 0 && in >> first.incarnation >> first.number; --count)
        in >> ranges_[first];
    return !in.fail();
}

}  // namespace cinnabar::postgres
