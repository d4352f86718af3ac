#include "write_queue.hpp"

#include <algorithm>

#include "values.hpp"

namespace cinnabar::libraft {

WriteQueue::WriteQueue(uint64_t first_index, std::span<const raft_entry> entries)
    : last_index_(first_index - 1) {
    add_terms(entries);
    stored_ = stored_after_batch_ = last_index_;
}

void WriteQueue::add_terms(std::span<const raft_entry> entries) {
    for (const raft_entry& entry : entries) {
        ++last_index_;
        if (term_from_.empty() || term_from_.rbegin()->second != entry.term)
            term_from_.emplace(last_index_, entry.term);
    }
}

void WriteQueue::append(raft_io_append* request, std::span<const raft_entry> entries) {
    appends_.push_back({request, last_index_ + 1, last_index_ + entries.size(), entries});
    add_terms(entries);
}

void WriteQueue::truncate(uint64_t index) {
    if (index > last_index_) return;
    for (Append& append : appends_) {
        const uint64_t kept = index - std::min(index, append.first_index);
        append.entries = append.entries.first(std::min(append.entries.size(), kept));
    }
    term_from_.erase(term_from_.lower_bound(index), term_from_.end());
    last_index_ = index - 1;
    stored_ = std::min(stored_, last_index_);
    stored_after_batch_ = std::min(stored_after_batch_, last_index_);
}

bool WriteQueue::has_entry(uint64_t index, uint64_t term) const {
    const auto after = term_from_.upper_bound(index);
    return index <= last_index_ && after != term_from_.begin() && std::prev(after)->second == term;
}

void WriteQueue::restart_after(uint64_t index) {
    truncate(1);
    last_index_ = stored_ = stored_after_batch_ = index;
}

std::vector<RaftChange> WriteQueue::entry_batch(uint64_t last_index_in_pool, uint64_t bytes_max) {
    std::vector<RaftChange> batch;
    if (last_index_in_pool > stored_)
        batch.push_back(RaftChange::truncate_from(kGroup, stored_ + 1));
    stored_after_batch_ = stored_;
    uint64_t bytes = 0;
    for (const Append& append : appends_) {
        uint64_t index = append.first_index;
        for (const raft_entry& entry : append.entries) {
            if (index++ <= stored_) continue;
            const std::string_view data(static_cast<const char*>(entry.buf.base), entry.buf.len);
            batch.push_back(RaftChange::append(kGroup, ++stored_after_batch_, entry.term, data,
                                               static_cast<uint8_t>(entry.type)));
            bytes += data.size() + 1;
            if (bytes >= bytes_max) return batch;
        }
    }
    return batch;
}

// A follower applies committed entries before it has stored them, so even its own snapshot can be
// ahead of the pool. The entries up to that snapshot then need not be written any more.
std::vector<RaftChange> WriteQueue::snapshot_batch(uint64_t index, uint64_t term, uint64_t trailing,
                                                   bool is_from_leader) {
    stored_after_batch_ = std::max(stored_, index);
    while (term_from_.size() > 1 && std::next(term_from_.begin())->first <= index)
        term_from_.erase(term_from_.begin());
    if (is_from_leader || stored_ < index) return {RaftChange::reset(kGroup, index, term)};
    return {RaftChange::compact_to(kGroup, index - std::min(index, trailing))};
}

// libraft takes a completion to cover whichever of the request's entries its log has then. A
// truncated entry may have been appended again, so the request waits for all entries at its
// indexes.
raft_io_append* WriteQueue::take_durable() {
    if (appends_.empty() || std::min(appends_.front().last_index, last_index_) > stored_)
        return nullptr;
    return take_any();
}

raft_io_append* WriteQueue::take_any() {
    if (appends_.empty()) return nullptr;
    raft_io_append* const request = appends_.front().request;
    appends_.pop_front();
    return request;
}

bool WriteQueue::has_request_up_to(uint64_t index) const {
    return std::ranges::any_of(appends_,
                               [&](const Append& append) { return append.first_index <= index; });
}

}  // namespace cinnabar::libraft
