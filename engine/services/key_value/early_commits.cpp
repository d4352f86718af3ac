#include "services/key_value/early_commits.hpp"

#include <algorithm>
#include <iterator>

#include "base/check.hpp"
#include "services/key_value/row_record.hpp"

namespace cinnabar::services {

void EarlyCommits::add(Lsn commit, std::span<Fields> records) {
    const auto [place, is_new] = commits_.emplace(
        commit,
        std::make_shared<const std::vector<Fields>>(std::make_move_iterator(records.begin()),
                                                    std::make_move_iterator(records.end())));
    CNB_CHECK(is_new, {"lsn", commit.value});
    for (const Fields& record : *place->second) {
        auto next = changes_.lower_bound(key_in(record));
        if (next != changes_.end() && next->first == key_in(record)) {
            CNB_CHECK(next->second.commit <= commit, {"lsn", commit.value});
            next = changes_.erase(next);
        }
        changes_.emplace_hint(next, key_in(record), Change{&record, commit});
    }
}

void EarlyCommits::remove_oldest() {
    CNB_CHECK(!commits_.empty());
    for (const Fields& record : *commits_.begin()->second) {
        const auto last = changes_.find(key_in(record));
        CNB_CHECK(last != changes_.end(), {"lsn", commits_.begin()->first.value});
        if (last->second.record == &record) changes_.erase(last);
    }
    commits_.erase(commits_.begin());
    CNB_CHECK(!commits_.empty() || changes_.empty());
}

Lsn EarlyCommits::last_in(const LockView& keys) const {
    Lsn last;
    for (auto change = changes_.lower_bound(keys.begin);
         change != changes_.end() && keys.contains(change->first); ++change)
        last = std::max(last, change->second.commit);
    return last;
}

}  // namespace cinnabar::services
