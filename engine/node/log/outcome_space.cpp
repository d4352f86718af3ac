#include "node/log/outcome_space.hpp"

#include <utility>

#include "node/log/records.hpp"

namespace cinnabar::node {

Result<void> OutcomeSpace::reserve(Stream& stream, const Tid& tid, uint32_t records, From from) {
    CNB_CHECK(records > 0 && records <= kRecordsMax, {"records", records});
    if (const Held* const held = held_.find(tid); held != nullptr && held->records >= records)
        return {};
    if (records == kRecordsMax && !spare_.empty()) {
        held_[tid] = {std::move(spare_.back()), records};
        spare_.pop_back();
        return {};
    }
    auto space = from == From::free_space ? stream.reserve(kOutcomeBytes, records)
                                          : stream.reserve_again(kOutcomeBytes, records);
    if (!space) return fail(std::move(space.error()));
    held_[tid] = {std::move(*space), records};
    return {};
}

Reservation* OutcomeSpace::find(const Tid& tid) {
    Held* const held = held_.find(tid);
    return held == nullptr ? nullptr : &held->space.value();
}

void OutcomeSpace::note_use(const Tid& tid) {
    Held* const held = held_.find(tid);
    CNB_CHECK(held != nullptr && held->records > 0, {"transaction", tid.sequence});
    if (--held->records == 0) release(tid);
}

void OutcomeSpace::release(const Tid& tid) {
    constexpr size_t kSpareMax = 64;
    Held* const held = held_.find(tid);
    if (held == nullptr) return;
    if (held->records == kRecordsMax && spare_.size() < kSpareMax)
        spare_.push_back(std::move(held->space.value()));
    held_.erase(tid);
    if (held_.empty()) spare_.clear();
}

}  // namespace cinnabar::node
