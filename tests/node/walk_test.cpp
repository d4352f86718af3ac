// A node at random: a service that overwrites its state and one that makes its changes again,
// transactions of this node and of another one, refusals, checkpoints at any time, logs that fill,
// and crashes. A model knows what must be there. CINNABAR_SEED=n begins there, CINNABAR_RUNS=n does
// more.
#include <algorithm>
#include <array>
#include <cstdlib>
#include <cstring>
#include <iostream>
#include <map>
#include <memory>
#include <random>
#include <set>
#include <string>
#include <vector>

#include "doubtful.hpp"
#include "fixture.hpp"
#include "in_place.hpp"

namespace cinnabar::node_test {
namespace {

constexpr uint32_t kCells = 12;
constexpr size_t kOpenMax = 6;
constexpr NodeLife kOther = Doubtful::kCoordinator;

using Cells = InPlace::Cells;
using Entry = InPlace::Before;  // of cell 0: of none, to fill the log
Entry entry_in(const Written& written) {
    Entry entry;
    if (written.payload.size() == sizeof entry)
        std::memcpy(&entry, written.payload.data(), sizeof entry);
    return entry;
}

// What both services have in common.
class Store : public Service {
  public:
    explicit Store(std::string name)
        : Service(std::move(name), ServiceClass::two_phase, Keeps::records) {}

    virtual Result<void> put(Work& work, uint32_t cell, int32_t value) = 0;
    virtual Bytes state() = 0;
    virtual const Cells& cells() const = 0;
    Result<Work> join(const Tid& tid) { return enter(tid); }
    Result<void> save() {
        const std::vector<Tid> tids(open_.begin(), open_.end());
        return checkpoint(state(), tids);
    }

    bool refuses = false, has_refused = false;

  protected:
    std::optional<Vote> vote(const Question&) override {
        if (!refuses) return Vote::recoverable;
        has_refused = true;
        return Vote::abort;
    }

    std::set<Tid> open_;
};

class Overwriting final : public Store {
  public:
    explicit Overwriting(Cells& cells) : Store("undo"), cells_(cells) {}

    Result<void> put(Work& work, uint32_t cell, int32_t value) override {
        const Entry before{cell, cells_[cell]};
        if (auto lsn = work.append(std::as_bytes(std::span(&before, 1))); !lsn)
            return fail(lsn.error());
        if (auto done = work.force(); !done) return done;
        open_.insert(work.tid());
        cells_[cell] = value;
        return {};
    }
    Bytes state() override { return {}; }
    const Cells& cells() const override { return cells_; }

  protected:
    Result<void> recover(Replay& replay) override {
        std::vector<std::pair<Entry, Outcome>> found;
        for (;;) {
            const auto written = replay.next();
            if (!written) return fail(written.error());
            if (!*written) break;
            found.emplace_back(entry_in(**written), (*written)->outcome);
            if ((*written)->outcome == Outcome::undecided) open_.insert((*written)->tid);
        }
        InPlace::take_back(cells_, found);
        return {};
    }
    void end(const Tid& tid, Ending how) override {
        open_.erase(tid);
        if (how == Ending::committed) return;
        must(read_back(tid, [&](const Written& written) {
            const Entry before = entry_in(written);
            cells_[before.cell] = before.value;
        }));
    }

  private:
    Cells& cells_;  // outlive the process
};

class Remaking final : public Store {
  public:
    Remaking() : Store("redo") {}

    Result<void> put(Work& work, uint32_t cell, int32_t value) override {
        const Entry after{cell, value};
        if (auto lsn = work.append(std::as_bytes(std::span(&after, 1))); !lsn)
            return fail(lsn.error());
        open_.insert(work.tid());
        pending_[work.tid()].push_back(after);
        return {};
    }
    Bytes state() override {
        state_.clear();
        for (const auto& [cell, value] : cells_) state_.push_back({cell, value});
        return std::as_bytes(std::span(state_));
    }
    const Cells& cells() const override { return cells_; }

  protected:
    Result<void> recover(Replay& replay) override {
        if (const auto& saved = replay.checkpoint()) {
            state_.resize(saved->size() / sizeof(Entry));
            if (!state_.empty()) std::memcpy(state_.data(), saved->data(), saved->size());
            for (const Entry& entry : state_) cells_[entry.cell] = entry.value;
        }
        for (;;) {
            const auto written = replay.next();
            if (!written) return fail(written.error());
            if (!*written) return {};
            const Entry after = entry_in(**written);
            if ((*written)->outcome == Outcome::committed) cells_[after.cell] = after.value;
            if ((*written)->outcome != Outcome::undecided) continue;
            pending_[(*written)->tid].push_back(after);
            open_.insert((*written)->tid);
        }
    }
    void end(const Tid& tid, Ending how) override {
        if (how == Ending::committed)
            for (const Entry& after : pending_[tid]) cells_[after.cell] = after.value;
        pending_.erase(tid);
        open_.erase(tid);
    }

  private:
    Cells cells_;
    std::vector<Entry> state_;
    std::map<Tid, std::vector<Entry>> pending_;
};

// What the other node hears of a call: may its transaction still commit?
class Ear final : public node::Transport {
  public:
    void send(NodeId, const commit::Message&, uint64_t) override {}
    void reply(const CallTag&, const ReplyTag& tag) override {
        is_doomed = static_cast<bool>(tag.doom);
        for (const commit::Report& report : tag.reports)
            is_doomed |= report.vote != Vote::recoverable && report.vote != Vote::read_only;
    }
    bool is_doomed = false;
};

// A transaction under way.
struct Open {
    Tid tid;
    node::Branch* branch = nullptr;  // none: the other node's
    uint32_t calls = 0;
    std::array<Cells, 2> set = {};  // in each store
    std::unique_ptr<Work> work = {};
    uint32_t life = 0;
    bool is_doomed = false;
};

class Walk : public NodeTest {
  protected:
    uint64_t below(uint64_t end) { return random_() % end; }

    void run(uint64_t seed) {
        random_.seed(seed);
        pool_ = folder_ / ("walk" + std::to_string(seed));
        must(Log::create(pool_, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        cells_ = truth_[0] = truth_[1] = {};
        open_.clear();
        saves_rarely_ = seed % 4;
        for (int life = 0; life < 12 && !HasFailure(); ++life) {
            SCOPED_TRACE("CINNABAR_SEED=" + std::to_string(seed) + ", life " +
                         std::to_string(life));
            begin_life();
            for (uint64_t steps = 50 + below(400); steps > 0 && !HasFailure(); --steps) {
                step();
                check();
            }
            crash();
        }
        std::filesystem::remove(pool_);
    }

    void begin_life() {
        stores_[0] = std::make_unique<Overwriting>(cells_);
        stores_[1] = std::make_unique<Remaking>();
        manager_ = must(
            node::open_manager(must(Log::open(pool_, options())),
                               {.id = {1},
                                .services = {stores_[0].get(), stores_[1].get()},
                                .on_alarm = [](const std::string& what) { ADD_FAILURE() << what; }},
                               {.transport = &ear_}));
        // What nobody has voted for is gone.
        for (Open& one : open_)
            if (!manager_->machine().transactions().contains(one.tid)) {
                EXPECT_TRUE(one.is_doomed || one.set[0].size() + one.set[1].size() == 0);
                one.set[0] = one.set[1] = {};
            }
        check();
        for (size_t at = open_.size(); at-- > 0;)
            if (open_[at].is_doomed) end(at, false);
        check();
    }

    // Who overwrites shows what is under way; who does not, what has committed.
    void check() {
        for (uint32_t cell = 1; cell <= kCells; ++cell)
            for (const size_t store : {0, 1}) {
                int32_t expected = value_at(truth_[store], cell);
                for (const Open& one : open_)
                    if (store == 0 && one.set[0].contains(cell)) expected = one.set[0].at(cell);
                EXPECT_EQ(value_at(stores_[store]->cells(), cell), expected)
                    << stores_[store]->name() << ", cell " << cell;
            }
    }
    static int32_t value_at(const Cells& cells, uint32_t cell) {
        const auto found = cells.find(cell);
        return found == cells.end() ? 0 : found->second;
    }

    void step() {
        const uint64_t what = below(20);
        if (what < 5)
            begin();
        else if (what < 8)
            serve();
        else if (what < 13 && !open_.empty())
            end(below(open_.size()), below(3) != 0);
        else if (what < 15 && below(1 + 12 * saves_rarely_) == 0)
            ++(stores_[below(2)]->save() ? saved_ : not_saved_);
        else if (what >= 15 && what < 19)
            fill();
        else if (!open_.empty())
            open_[below(open_.size())].work.reset();
    }

    void begin() {
        if (open_.size() >= kOpenMax) return;
        node::Branch& branch = manager_->begin({});
        open_.push_back({.tid = branch.tid, .branch = &branch});
        if (!write(open_.back())) end(open_.size() - 1, false);
    }

    // The other node calls, for a new transaction or for one of this life.
    void serve() {
        const uint32_t life = manager_->life().incarnation;
        size_t at = below(open_.size() + 1);
        if (at == open_.size() || open_[at].branch != nullptr || open_[at].life != life) {
            if (open_.size() >= kOpenMax) return;
            at = open_.size();
            open_.push_back({.tid = {kOther, ++sequence_}, .life = life});
        }
        Open& one = open_[at];
        const node::Call call{{one.tid, kOther, manager_->life(), ++one.calls, kOther},
                              std::chrono::hours(1)};
        must(manager_->remote().admit(call));
        const bool has_room = write(one);
        if (below(10) == 0) {  // they save while they work for it
            const Work works[] = {must(stores_[0]->join(one.tid)), must(stores_[1]->join(one.tid))};
            for (const auto& store : stores_) (void)store->save();
        }
        for (const auto& store : stores_) store->refuses = below(5) == 0;
        manager_->remote().leave(call.tag, EarlyVote::always);
        bool has_refused = false;
        for (const size_t store : {0, 1}) {
            stores_[store]->refuses = false;
            if (!std::exchange(stores_[store]->has_refused, false)) continue;
            has_refused = one.is_doomed = true;
        }
        refused_ += has_refused;
        const bool is_known = manager_->machine().transactions().contains(one.tid);
        if (!has_refused && (!has_room || !is_known || (ear_.is_doomed && !one.is_doomed)))
            end(at, false);
    }

    // False: the log is full.
    bool write(Open& by) {
        for (uint64_t i = 1 + below(4); i > 0; --i) {
            const size_t store = below(2);
            const auto cell = static_cast<uint32_t>(1 + below(kCells));
            const bool is_locked = std::ranges::any_of(open_, [&](const Open& one) {
                return one.tid != by.tid && one.set[store].contains(cell);
            });
            if (is_locked) continue;
            auto work = stores_[store]->join(by.tid);
            if (!work || !stores_[store]->put(*work, cell, ++value_)) return false;
            by.set[store][cell] = value_;
            if (by.branch != nullptr && below(6) == 0 && !by.work)
                by.work = std::make_unique<Work>(std::move(*work));
        }
        return true;
    }

    void end(size_t at, bool commits) {
        Open one = std::move(open_[at]);
        open_.erase(open_.begin() + static_cast<ptrdiff_t>(at));
        one.work.reset();
        commits &= !one.is_doomed;
        if (one.branch != nullptr)
            commits = must(manager_->finish(*one.branch, commits)).outcome == Outcome::committed;
        else
            manager_->remote().receive(
                kOther,
                commit::Ended{one.tid, commits ? Outcome::committed : Outcome::aborted, {}});
        if (!commits) return;
        for (const size_t store : {0, 1})
            for (const auto& [cell, value] : one.set[store]) truth_[store][cell] = value;
    }

    // A full log is not full for ever.
    void fill() {
        node::Branch& branch = manager_->begin({});
        const std::vector<std::byte> much(sizeof(Entry) + below(15'000));
        bool has_room = true;
        for (uint64_t i = below(12); i > 0 && has_room; --i)
            has_room = must(stores_[below(2)]->join(branch.tid)).append(much).has_value();
        must(manager_->finish(branch, has_room));
        if (has_room || below(10) != 0) return;
        while (!open_.empty()) end(open_.size() - 1, below(2) == 0);
        Result<void> saved;
        for (int i = 0; i < 4; ++i)
            for (const auto& store : stores_) saved = store->save();
        must(std::move(saved));
        ++emptied_;
    }

    void crash() {
        const std::filesystem::path next = pool_.string() + "+";
        std::filesystem::copy_file(pool_, next);
        const Cells cells = cells_;
        for (Open& one : open_) {
            one.work.reset();
            if (one.branch != nullptr) must(manager_->finish(*one.branch, false));
        }
        std::erase_if(open_, [](const Open& one) { return one.branch != nullptr; });
        manager_.reset();
        cells_ = cells;
        std::filesystem::rename(next, pool_);
    }

    std::mt19937_64 random_;
    std::filesystem::path pool_;
    Cells cells_, truth_[2];
    std::vector<Open> open_;
    Ear ear_;
    std::unique_ptr<Store> stores_[2];
    std::unique_ptr<node::Manager> manager_;
    uint64_t sequence_ = 0, saves_rarely_ = 0;
    int32_t value_ = 0;
    int saved_ = 0, not_saved_ = 0, refused_ = 0, emptied_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Node, Walk, testing::Values(log_test::kCacheLine), log_test::medium_name);

TEST_P(Walk, WhatHasCommittedIsThere) {
    const uint64_t first = number_from("CINNABAR_SEED", 1);
    const uint64_t runs = number_from("CINNABAR_RUNS", 20);
    for (uint64_t seed = first; seed < first + runs && !HasFailure(); ++seed) run(seed);
    std::cout << saved_ << " checkpoints, " << not_saved_ << " found no room; " << refused_
              << " refusals; " << emptied_ << " full logs emptied\n";
    EXPECT_TRUE(HasFailure() || (refused_ > 0 && emptied_ > 0));
}

}  // namespace
}  // namespace cinnabar::node_test
