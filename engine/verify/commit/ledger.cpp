#include "verify/commit/ledger.hpp"

#include <algorithm>
#include <cstring>
#include <span>
#include <vector>

namespace cinnabar::cluster {

namespace {

// The state in a checkpoint: who made an item, and which.
struct Entry {
    Tid tid;
    uint32_t item = 0;
};

uint32_t item_in(Bytes record) {
    uint32_t item = 0;
    std::memcpy(&item, record.data(), sizeof item);
    return item;
}

}  // namespace

bool Ledger::is_written_by_others(const Tid& tid, List list) const {
    return std::ranges::any_of(open_, [&](const auto& entry) {
        const auto is_there = [&](uint32_t item) { return list_of(item) == list; };
        return entry.first != tid && std::ranges::any_of(entry.second, is_there);
    });
}
bool Ledger::is_read_by_others(const Tid& tid, List list) const {
    return std::ranges::any_of(read_, [&](const auto& entry) {
        return entry.first != tid && entry.second.contains(list);
    });
}

void Ledger::begin_reading(const Tid& tid) {
    if (!around_.declares_locks) return around_.at_end(tid, [this, tid] { read_.erase(tid); });
    if (!around_.draws_listener()) return;
    listened_.insert(tid);
    around_.at_end(tid, [] {});
}

std::optional<Items> Ledger::read(const Tid& tid, List list) {
    if (is_written_by_others(tid, list)) return {};
    const auto work = enter(tid);
    if (!work) return {};
    if (!read_.contains(tid)) begin_reading(tid);
    read_[tid].insert(list);
    Items items;
    for (const ItemsByTid* there : {&kept_, &open_})
        for (const auto& [writer, written] : *there)
            for (const uint32_t item : written)
                if (list_of(item) == list) items.insert(item);
    return items;
}

bool Ledger::add(const Tid& tid, uint32_t item) {
    const List list = list_of(item);
    if (is_written_by_others(tid, list) || is_read_by_others(tid, list)) return false;
    auto work = enter(tid);
    if (!work) return false;
    if (keeps_records_) {
        const auto bytes = std::as_bytes(std::span(&item, 1));
        std::vector<std::byte> record(std::max(around_.record_bytes, bytes.size()));
        std::ranges::copy(bytes, record.begin());
        if (!work->append(record)) return false;
    }
    open_[tid].insert(item);
    around_.make(tid, item);
    return true;
}

Result<void> Ledger::write_checkpoint() {
    std::vector<Entry> state;
    for (const auto& [tid, items] : kept_)
        for (const uint32_t item : items) state.push_back({tid, item});
    std::vector<Tid> open;
    for (const auto& [tid, items] : open_) open.push_back(tid);
    return checkpoint(std::as_bytes(std::span(state)), open);
}

Result<void> Ledger::recover(Replay& replay) {
    if (const auto& state = replay.checkpoint()) {
        for (size_t at = 0; at < state->size(); at += sizeof(Entry)) {
            Entry entry;
            std::memcpy(&entry, state->data() + at, sizeof entry);
            kept_[entry.tid].insert(entry.item);
        }
    }
    Items replayed;
    for (;;) {
        const auto written = replay.next();
        if (!written) return fail(written.error());
        if (!*written) return {};
        const auto& [lsn, tid, kind, outcome, payload] = **written;
        const uint32_t item = item_in(payload);
        if (!replayed.insert(item).second) around_.complain(tid, "replays an item twice");
        if (outcome == Outcome::committed) kept_[tid].insert(item);
        if (outcome == Outcome::undecided)
            open_[tid].insert(item);
        else
            around_.hear(tid, outcome == Outcome::committed ? Ending::committed : Ending::aborted);
    }
}

std::optional<Vote> Ledger::vote(const Question& question) {
    const Tid& tid = question.tid();
    const Vote vote = around_.vote(question.is_early());
    if (vote == Vote::abort && !keeps_records_) open_.erase(tid);
    if (vote != Vote::none && vote != Vote::abort && read_.contains(tid)) {
        // The node itself must defer this vote if it is early.
        if (around_.declares_locks && !open_.contains(tid)) return Vote::only_locks;
        // It may read on elsewhere, and no lock on what was read survives a restart.
        if (question.is_early() && !around_.unlocks_early) return Vote::none;
        if (around_.unlocks_early) read_.erase(tid);
        if (!open_.contains(tid)) return Vote::read_only;
    }
    return vote == Vote::recoverable && !keeps_records_ ? Vote::volatile_state : vote;
}

// Whoever undoes by the log finds exactly what it did, also in an earlier life.
void Ledger::compare_with_log(const Tid& tid) {
    Items found;
    const auto read =
        read_back(tid, [&](const Written& written) { found.insert(item_in(written.payload)); });
    if (!read) return around_.complain(tid, "cannot read back: " + read.error().message);
    if (found != open_[tid])
        around_.complain(tid, "reads back " + std::to_string(found.size()) + " items, not " +
                                  std::to_string(open_[tid].size()));
}

void Ledger::end(const Tid& tid, Ending how) {
    const bool has_listener = listened_.erase(tid) != 0;
    const bool has_locks = around_.declares_locks && read_.erase(tid) != 0;
    if (how == Ending::lost && has_locks && !open_.contains(tid) && !has_listener)
        return around_.miss_outcome(tid);
    if (keeps_records_) compare_with_log(tid);
    if (how == Ending::committed) kept_[tid] = open_[tid];
    open_.erase(tid);
    around_.hear(tid, how);
}

}  // namespace cinnabar::cluster
