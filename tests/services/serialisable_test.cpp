// Records what concurrent transactions read, write and scan, and checks that the history is
// serialisable: the graph of their dependencies has no cycle.
#include <array>
#include <random>

#include "cinnabar/retry.hpp"
#include "fixture.hpp"
#include "locks/deadlock_detector.hpp"
#include "locks/handler_turns.hpp"
#include "services/locks/lock_manager.hpp"

namespace cinnabar::services_test {
namespace {

constexpr uint64_t kHistoryKeys = 12;

// The value of a key is the number of commits that have written it.
struct Access {
    uint64_t key, version;
    bool is_write;
};
using History = std::vector<std::vector<Access>>;

// Version v of a key is written before it is read, and is read before version v + 1 is written.
bool is_serialisable(const History& history) {
    std::map<std::pair<uint64_t, uint64_t>, size_t> writers;
    for (size_t one = 0; one < history.size(); ++one)
        for (const Access& access : history[one])
            if (access.is_write &&
                !writers.emplace(std::pair(access.key, access.version), one).second)
                return false;
    std::vector<std::vector<size_t>> successors(history.size());
    std::vector<size_t> predecessors(history.size());
    const auto order = [&](size_t first, size_t second) {
        if (first == second) return;
        successors[first].push_back(second);
        ++predecessors[second];
    };
    for (size_t one = 0; one < history.size(); ++one)
        for (const auto& [key, version, is_write] : history[one]) {
            if (writers.contains({key, version})) order(writers[{key, version}], one);
            if (writers.contains({key, version + 1})) order(one, writers[{key, version + 1}]);
        }
    std::vector<size_t> serial;
    for (size_t one = 0; one < history.size(); ++one)
        if (predecessors[one] == 0) serial.push_back(one);
    for (size_t next = 0; next < serial.size(); ++next)
        for (const size_t later : successors[serial[next]])
            if (--predecessors[later] == 0) serial.push_back(later);
    return serial.size() == history.size();
}

class Versions final : public LoggedState {
  public:
    using LoggedState::LoggedState;
    using Service::enter;

    Result<void> scan(const Tid& tid, uint64_t first, uint64_t count, std::vector<Access>& seen) {
        const KeyRange keys = count == 1 ? KeyRange(name_of_key(first))
                                         : KeyRange(name_of_key(first), name_of_key(first + count));
        return read(tid, keys, [&](auto) {
            for (uint64_t key = first; key < first + count; ++key)
                seen.push_back({key, versions_.at(key), false});
        });
    }
    Result<void> change(const Tid& tid, uint64_t key) {
        return write(tid, name_of_key(key), {text_of(tid), std::to_string(key)});
    }

    // For handlers. The versions include the transaction's own writes.
    Result<void> use(const Tid& tid, uint64_t first, uint64_t count, bool writes,
                     std::vector<Access>& seen) {
        const auto look = [&](std::span<const Fields* const> own) {
            for (uint64_t key = first; key < first + count; ++key) {
                uint64_t version = versions_.at(key);
                for (const Fields* record : own) version += (*record)[1] == std::to_string(key);
                seen.push_back({key, version, false});
            }
        };
        const KeyRange keys = count == 1 ? KeyRange(name_of_key(first))
                                         : KeyRange(name_of_key(first), name_of_key(first + count));
        auto done = look_up(tid, keys, look, writes ? LockMode::exclusive : LockMode::shared);
        if (!done || !writes) return done;
        std::this_thread::sleep_for(std::chrono::microseconds(20));
        seen.push_back({seen.back().key, seen.back().version + 1, true});
        return change(tid, seen.back().key);
    }

    std::map<std::string, std::vector<Access>> applied;

  private:
    static std::string name_of_key(uint64_t key) { return {static_cast<char>('a' + key)}; }
    void apply(const Fields& record) override {
        const uint64_t key = std::stoull(record[1]);
        applied[record[0]].push_back({key, ++versions_.at(key), true});
    }
    void save(const Emit&) const override {}

    std::array<uint64_t, kHistoryKeys> versions_ = {};
};

// The same on a table of addresses, in which keys lie across the borders of cells. Its mutant
// releases the locks of a read at once.
class AddressedVersions final : public Service {
  public:
    explicit AddressedVersions(bool releases_early)
        : Service("addressed", ServiceClass::two_phase), releases_early_(releases_early) {}

    Result<void> scan(const Tid& tid, uint64_t first, uint64_t count, std::vector<Access>& seen) {
        return lock(tid, first, count, LockMode::shared).map([&](const Work&) {
            std::lock_guard guard(mutex_);
            for (uint64_t key = first; key < first + count; ++key)
                seen.push_back({key, versions_.at(key), false});
            if (releases_early_) locks_.release(tid);
        });
    }
    Result<void> change(const Tid& tid, uint64_t key) {
        return lock(tid, key, 1, LockMode::exclusive).map([&](const Work&) {
            std::lock_guard guard(mutex_);
            pending_[tid].push_back(key);
        });
    }

    std::map<std::string, std::vector<Access>> applied;

  private:
    // A range that includes the last key is wide.
    Result<Work> lock(const Tid& tid, uint64_t first, uint64_t count, LockMode mode) {
        const uint64_t end = first + count;
        return locks_.acquire(tid, first * 300, end == kHistoryKeys ? 1 << 20 : end * 300, mode);
    }
    void end(const Tid& tid, Ending how) override {
        std::unique_lock guard(mutex_);
        if (const auto own = pending_.extract(tid); own && how == Ending::committed)
            for (const uint64_t key : own.mapped())
                applied[text_of(tid)].push_back({key, ++versions_.at(key), true});
        guard.unlock();
        locks_.release(tid);
    }

    const bool releases_early_;
    services::LockManager locks_{[this](const Tid& tid) { return enter(tid); }};
    std::mutex mutex_;
    std::map<Tid, std::vector<uint64_t>> pending_;
    std::array<uint64_t, kHistoryKeys> versions_ = {};
};

// Runs functions as the handlers of calls, each in a thread, without a link between nodes.
class Handlers final : private HandlerTurns::Host {
  public:
    using Body = std::function<Result<void>(std::mt19937_64&, std::vector<Access>&)>;

    explicit Handlers(bool take_turns) : take_turns_(take_turns) {}
    // The node must be closed before this object is destroyed.
    void run_in_node_of(const Work& work) {
        waits_ = &waits_of(work);
        deadlocks_ = &detector_of(work);
    }

    // Each handler does a part of its work in a call that comes back. Adds a line to the history
    // for each handler.
    Result<void> run(const Tid& tid, uint64_t seed, const Body& body, History& history) {
        history.assign(3, {});
        std::vector<std::future<Result<void>>> calls;
        for (std::vector<Access>& seen : history)
            calls.push_back(call(
                tid,
                [&, own_seed = ++seed] {
                    std::mt19937_64 random(own_seed);
                    const auto work = [&] { return body(random, seen); };
                    return work()
                        .and_then([&] { return call(tid, work, false).get(); })
                        .and_then(work);
                },
                true));
        Result<void> done;
        for (auto& one : calls)
            if (auto returned = one.get(); !returned) done = returned;
        return done;
    }

  private:
    std::future<Result<void>> call(const Tid& tid, const std::function<Result<void>()>& handler,
                                   bool is_owner) {
        const HandlerTurns::Handler::Call call{
            tid, ++calls_, {}, 0, turns_.lineage_of_call(tid, {2}, is_owner), take_turns_};
        return std::async(std::launch::async, [this, call, handler] {
            HandlerTurns::Handler own(turns_, call);
            return own.attach().and_then(handler);
        });
    }
    const detail::Waits& waits() const override { return *waits_; }
    DeadlockDetector& deadlocks() const override { return *deadlocks_; }
    bool is_undecided(const Tid&) const override { return true; }
    milliseconds time_left(const Tid&) const override { return milliseconds::max(); }
    NodeId id() const override { return {1}; }
    void send(NodeId, const Tid&, const TurnMessage&) const override {}
    void doom(const Tid&) const override {}

    const bool take_turns_;
    const detail::Waits* waits_ = nullptr;
    DeadlockDetector* deadlocks_ = nullptr;
    std::atomic<uint64_t> calls_ = 0;
    HandlerTurns turns_{*this};
};

class Serialisable : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        std::printf("CINNABAR_SEED=%lu\n", seed_);
    }

    template <class Participant>
    static Result<void> random_calls(Participant& store, const Tid& tid, std::mt19937_64& random,
                                     std::vector<Access>& seen) {
        Result<void> done;
        for (uint64_t calls = 1 + random() % 4; done && calls > 0; --calls) {
            const uint64_t key = random() % kHistoryKeys, choice = random() % 20;
            const uint64_t count = choice == 0 ? 1 + random() % (kHistoryKeys - key) : 1;
            done = choice < 10 ? store.scan(tid, key, count, seen) : store.change(tid, key);
            if (random() % 4 == 0) std::this_thread::sleep_for(std::chrono::microseconds(20));
        }
        return done;
    }

    template <class Participant>
    History record(Participant& store) {
        const uint64_t each = number_from("CINNABAR_TEST_FULL", 0) != 0 ? 20'000 : 400;
        const auto node = open_node({&store}, make_pool(++pools_));
        std::map<std::string, std::vector<Access>> reads;
        const auto run = [&](uint64_t thread) {
            std::mt19937_64 random(seed_ * 1000 + thread);
            for (uint64_t commit = 0; commit < each; ++commit) {
                std::pair<std::string, std::vector<Access>> last;
                must(run_transaction(*node, [&](const Tid& tid) {
                    last = {text_of(tid), {}};
                    return random_calls(store, tid, random, last.second);
                }));
                std::lock_guard guard(mutex_);
                reads.insert(std::move(last));
            }
        };
        std::vector<std::future<void>> threads(4);
        for (size_t i = 0; i < threads.size(); ++i)
            threads[i] = std::async(std::launch::async, run, i);
        for (auto& thread : threads) thread.get();
        History history;
        for (auto& [tid, accesses] : reads) {
            accesses.insert(accesses.end(), store.applied[tid].begin(), store.applied[tid].end());
            history.push_back(std::move(accesses));
        }
        EXPECT_EQ(store.applied.size(), history.size());  // No aborted attempt was applied.
        return history;
    }

    // The history has a line for each handler, so it shows whether they ran in turn.
    History record_handlers(bool take_turns) {
        const uint64_t each = number_from("CINNABAR_TEST_FULL", 0) != 0 ? 2000 : 60;
        Versions store("versions");
        Handlers handlers(take_turns);
        const auto node = open_node({&store}, make_pool(++pools_));
        handlers.run_in_node_of(must(store.enter(node->begin().tid())));
        History history;
        const auto run = [&](uint64_t thread) {
            std::mt19937_64 seeds(seed_ * 1000 + thread);
            for (uint64_t commit = 0; commit < each; ++commit) {
                History last;
                must(run_transaction(*node, [&](const Tid& tid) {
                    const auto use = [&](std::mt19937_64& random, std::vector<Access>& seen) {
                        const uint64_t key = random() % (kHistoryKeys - 1);
                        return store.use(tid, key, 1 + (random() % 8 == 0), random() % 2 == 0,
                                         seen);
                    };
                    return handlers.run(tid, seeds(), use, last);
                }));
                std::lock_guard guard(mutex_);
                history.insert(history.end(), last.begin(), last.end());
            }
        };
        auto other = std::async(std::launch::async, run, 1);
        run(0);
        other.get();
        return history;
    }

    const uint64_t seed_ = number_from("CINNABAR_SEED", 1);
    int pools_ = 0;
};
INSTANTIATE_TEST_SUITE_P(Services, Serialisable, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(Serialisable, KeysAndRangesOfALoggedState) {
    Versions store("versions");
    EXPECT_TRUE(is_serialisable(record(store)));
}

TEST_P(Serialisable, RangesOfAddresses) {
    AddressedVersions store(false);
    EXPECT_TRUE(is_serialisable(record(store)));
}

TEST_P(Serialisable, TheHandlersOfOneTransaction) {
    EXPECT_TRUE(is_serialisable(record_handlers(true)));
}

TEST_P(Serialisable, HandlersThatTakeNoTurnsAreCaught) {
    bool is_caught = false;
    for (int attempt = 0; attempt < 20 && !is_caught; ++attempt)
        is_caught = !is_serialisable(record_handlers(false));
    EXPECT_TRUE(is_caught);
}

TEST_P(Serialisable, ALockThatIsReleasedEarlyIsCaught) {
    bool is_caught = false;
    for (int attempt = 0; attempt < 20 && !is_caught; ++attempt) {
        AddressedVersions store(true);
        is_caught = !is_serialisable(record(store));
    }
    EXPECT_TRUE(is_caught);
}

}  // namespace
}  // namespace cinnabar::services_test
