#include "store_history.hpp"

#include <algorithm>
#include <span>

namespace cinnabar::cluster {

namespace {

void apply(const StoreHistory::Write& write, std::map<std::string, std::string>& state) {
    if (write.value)
        state[write.key] = *write.value;
    else
        state.erase(write.key);
}

// A value is padded with spaces.
std::string describe(const auto& rows) {
    std::string text;
    for (const auto& [key, value] : rows)
        text += " " + key + "=" + value.substr(0, value.find(' '));
    return text.empty() ? " no row" : text;
}

}  // namespace

const std::set<Tid>& StoreHistory::add_snapshot(const Rows& rows) {
    Snapshot& snapshot = snapshots_.emplace_back();
    for (const auto& [key, value] : rows) {
        if (const auto receipt = receipts_.find(key); receipt != receipts_.end())
            snapshot.included.insert(receipt->second);
        else
            snapshot.state[key] = value;
    }
    return snapshot.included;
}

std::set<Tid> StoreHistory::writers() const {
    std::set<Tid> tids;
    for (const auto& [key, tid] : receipts_) tids.insert(tid);
    return tids;
}

// A read that has waited may be reported after an abort has released its locks. So any moment
// between its call and its result may explain it.
Truth::Wrong StoreHistory::judge(const Truth& truth) const {
    for (const Snapshot& snapshot : snapshots_)
        if (Truth::Wrong wrong = judge(snapshot, truth)) return wrong;
    std::vector<State> states(1);
    for (const Write& write : writes_) {
        states.push_back(states.back());
        if (truth.outcome(write.tid) == Outcome::committed) apply(write, states.back());
    }
    for (const Read& read : reads_) {
        const bool is_shared = read.options.mode == LockMode::shared;
        if (!is_shared && truth.outcome(read.tid) != Outcome::committed) continue;
        const auto moments = std::span(states).subspan(read.begun, read.ended - read.begun + 1);
        if (std::ranges::any_of(moments, [&](const State& one) { return explains(one, read); }))
            continue;
        return {std::string(is_shared ? "a shared read has shown" : "a commit has confirmed") +
                    describe(read.rows) + " from key " + read.keys.begin +
                    " on, but the commits give" + describe(moments.back()),
                read.tid};
    }
    return {};
}

Truth::Wrong StoreHistory::judge(const Snapshot& snapshot, const Truth& truth) const {
    for (const Tid& tid : snapshot.included)
        if (truth.outcome(tid) != Outcome::committed)
            return {"a snapshot has shown a transaction that is lost", tid};
    State state;
    std::set<std::string> with_missing_write;
    for (const Write& write : writes_) {
        if (!snapshot.included.contains(write.tid)) {
            if (truth.outcome(write.tid) == Outcome::committed)
                with_missing_write.insert(write.key);
        } else if (with_missing_write.contains(write.key)) {
            return {"a snapshot has a write of " + write.key + " without an earlier one",
                    write.tid};
        } else {
            apply(write, state);
        }
    }
    if (state == snapshot.state) return {};
    return {"a snapshot has" + describe(snapshot.state) + ", but its commits give" +
            describe(state)};
}

bool StoreHistory::explains(State state, const Read& read) const {
    for (const Write& write : std::span(writes_).first(read.begun))
        if (write.tid == read.tid && write.incarnation == read.incarnation) apply(write, state);
    Rows rows(state.lower_bound(read.keys.begin), state.lower_bound(read.keys.end.value()));
    if (read.options.reverse) std::ranges::reverse(rows);
    rows.resize(std::min(rows.size(), read.options.limit.value_or(SIZE_MAX)));
    return rows == read.rows;
}

}  // namespace cinnabar::cluster
