#include "node/remote/run_history.hpp"

#include <algorithm>
#include <vector>

#include "base/check.hpp"
#include "node/remote/pool_records.hpp"

namespace cinnabar::node {

RunHistory::RunHistory(NodeId self, NodeLog& log)
    : self_(self),
      log_(log),
      opened_at_(log.has_pool() && !log.pool().is_read_only() ? log.durable() : Lsn{}) {}

// The record has the ids of all runs, and then their ends. Release 0.6.0 writes only the ids, and
// no run can have ended after this one began.
void RunHistory::recover() {
    for (const PoolRecord& record : read_pool_records(log_)) {
        if (record.node != self_) continue;
        if (record_) log_.drop_metadata(*record_);
        record_ = record.origin;
        for (size_t i = 0; i < earlier_.size(); ++i)
            earlier_[i] = {record.number(i), {record.number(earlier_.size() + i)}};
    }
    bool has_changed = false;
    for (PoolRun& run : earlier_) {
        if (run.id == 0 || run.end != Lsn{}) continue;
        run.end = opened_at_;
        has_changed = true;
    }
    if (has_changed) write(earlier_);
}

void RunHistory::log_run(uint64_t id) {
    CNB_CHECK(id != 0);
    const std::lock_guard lock(mutex_);
    if (!log_.has_pool() || run_record_.load() != kNoLsn) return;
    PoolRuns runs = {{{.id = id}}};
    std::copy_n(earlier_.begin(), runs.size() - 1, runs.begin() + 1);
    if (write(runs)) run_record_ = record_.value_or(kNoLsn);
}

bool RunHistory::write(const PoolRuns& runs) {
    std::vector<uint64_t> numbers;
    for (const PoolRun& run : runs) numbers.push_back(run.id);
    for (const PoolRun& run : runs) numbers.push_back(run.end.value);
    return replace_pool_record(log_, record_, self_, numbers);
}

}  // namespace cinnabar::node
