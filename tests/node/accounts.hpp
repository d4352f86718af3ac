// A service as a user would write it: balances by name. Changes are kept apart until their
// transaction has committed; the log gets each change, to be made again after a crash.
#pragma once

#include <cstring>
#include <map>
#include <mutex>
#include <string>
#include <vector>

#include "cinnabar/node.hpp"

namespace cinnabar::node_test {

struct Change {
    uint32_t account = 0;
    int32_t by = 0;
};

class Accounts : public Service {
  public:
    explicit Accounts(std::string name)
        : Service(std::move(name), ServiceClass::two_phase, Keeps::records) {}

    Result<void> add(const Tid& tid, uint32_t account, int32_t by, bool is_forced = false) {
        auto work = enter(tid);
        if (!work) return fail(std::move(work.error()));
        const Change change{account, by};
        const auto lsn = work->append(std::as_bytes(std::span(&change, 1)));
        if (!lsn) return fail(lsn.error());
        if (is_forced)
            if (auto done = work->force(); !done) return done;
        std::lock_guard lock(mutex_);
        open_[tid].push_back(change);
        return {};
    }

    Work work(const Tid& tid) { return std::move(*enter(tid)); }

    // Of no account: to fill the log.
    Result<void> write_much(const Tid& tid, Bytes bytes) {
        auto work = enter(tid);
        if (!work) return fail(std::move(work.error()));
        const auto lsn = work->append(bytes, 1);
        if (!lsn) return fail(lsn.error());
        return {};
    }

    int64_t balance(uint32_t account) {
        std::lock_guard lock(mutex_);
        return balances_[account];
    }

    // Transactions that have changed something, and not ended.
    size_t open() {
        std::lock_guard lock(mutex_);
        return open_.size();
    }

    Result<void> write_checkpoint() {
        std::lock_guard lock(mutex_);
        std::vector<int64_t> state;
        for (const auto& [account, balance] : balances_)
            state.insert(state.end(), {account, balance});
        std::vector<Tid> open;
        for (const auto& [tid, changes] : open_) open.push_back(tid);
        return checkpoint(std::as_bytes(std::span(state)), open);
    }

    Result<void> write_checkpoint_of(Bytes state) { return checkpoint(state, {}); }
    Result<void> write_checkpoint_with(const Tid& open) { return checkpoint({}, {&open, 1}); }

    Vote answer = Vote::recoverable;
    std::vector<Ending> told;
    uint64_t replayed = 0;
    bool bears_gaps = false;

  protected:
    Result<void> recover(Replay& replay) override {
        if (const auto& state = replay.checkpoint()) {
            std::vector<int64_t> values(state->size() / sizeof(int64_t));
            if (!state->empty()) std::memcpy(values.data(), state->data(), state->size());
            for (size_t i = 0; i < values.size(); i += 2)
                balances_[static_cast<uint32_t>(values[i])] = values[i + 1];
        }
        for (;;) {
            const auto written = replay.next();
            if (!written && written.error().code == Errc::gap && bears_gaps) continue;
            if (!written) return fail(written.error());
            if (!*written) return {};
            ++replayed;
            if ((*written)->outcome == Outcome::committed) apply(change_in(**written));
            if ((*written)->outcome == Outcome::undecided)
                open_[(*written)->tid].push_back(change_in(**written));
        }
    }

    std::optional<Vote> vote(const Question&) override { return answer; }

    void end(const Tid& tid, Ending how) override {
        std::lock_guard lock(mutex_);
        told.push_back(how);
        if (how == Ending::committed)
            for (const Change& change : open_[tid]) apply(change);
        open_.erase(tid);
    }

    static Change change_in(const Written& written) {
        Change change;
        if (written.payload.size() == sizeof change)
            std::memcpy(&change, written.payload.data(), sizeof change);
        return change;
    }

  private:
    void apply(const Change& change) { balances_[change.account] += change.by; }

    std::mutex mutex_;
    std::map<uint32_t, int64_t> balances_;
    std::map<Tid, std::vector<Change>> open_;
};

}  // namespace cinnabar::node_test
