// Transactions of one process: what commits is there after a kill, what does not leaves nothing.
#include "fixture.hpp"
#include "in_place.hpp"
#include "node/log/records.hpp"

#include <malloc.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include <atomic>
#include <cstdlib>
#include <iostream>
#include <random>
#include <thread>

namespace cinnabar::node_test {
namespace {

class Commit : public NodeTest {};
INSTANTIATE_TEST_SUITE_P(Node, Commit, kBoth, log_test::medium_name);

TEST_P(Commit, WhatCommitsIsThereAfterAKill) {
    std::filesystem::path killed;
    {
        const auto node = open_node();
        Transaction payment = node->begin();
        must(left_.add(payment.tid(), 7, -5));
        must(right_.add(payment.tid(), 7, 5));
        EXPECT_EQ(left_.balance(7), 0);
        must(payment.commit());
        EXPECT_EQ(left_.balance(7), -5);
        Transaction aborted = node->begin();
        must(left_.add(aborted.tid(), 7, 100));
        aborted.abort();
        Transaction open = node->begin();
        must(right_.add(open.tid(), 7, 1000));
        killed = as_killed();
    }
    for (const auto& path : {path_, killed}) {
        Accounts left("left"), right("right");
        const auto node = open_node({&right, &left}, path);  // in any order
        EXPECT_EQ(left.balance(7), -5);
        EXPECT_EQ(right.balance(7), 5);
        EXPECT_EQ(left.replayed, 2u);
    }
    EXPECT_TRUE(alarms_.empty());
}

TEST_P(Commit, WhatHasBecomeOfATransactionIsKnownLater) {
    Tid kept, undone;
    for (int life = 1; life <= 2; ++life) {
        Accounts accounts("accounts");
        const auto node = open_node({&accounts}, path_);
        if (life == 1) {
            Transaction committed = node->begin(), aborted = node->begin();
            kept = committed.tid(), undone = aborted.tid();
            EXPECT_EQ(must(node->outcome(kept)), Outcome::undecided);
            must(accounts.add(kept, 1, 1));
            must(accounts.add(undone, 1, 1));
            must(committed.commit());
            aborted.abort();
            EXPECT_EQ(must(node->outcome(undone)), Outcome::aborted);
        } else {
            EXPECT_EQ(code_of(node->outcome(undone)), Errc::not_found);
        }
        // Whatever this life has done beside.
        for (int i = 0; i < 3; ++i) must(node->begin().commit());
        EXPECT_EQ(must(node->outcome(kept)), Outcome::committed);
    }
}

// What is held for a transaction, without a service.
TEST_P(Commit, WhatIsHeldGoesAtTheEnd) {
    const auto node = open_node();
    for (const bool commits : {true, false}) {
        std::string gone;
        Transaction transaction = node->begin();
        const auto hold = [&](ServiceClass when, const std::string& what) {
            return node->on_end(transaction.tid(), when, what, [&gone, what](Ending how) {
                gone += what + " " + std::string(name_of(how)) + "\n";
                if (what == "file") throw std::runtime_error("disk is gone");
            });
        };
        must(hold(ServiceClass::delayed, "memory"));
        must(hold(ServiceClass::standard, "lock"));
        must(hold(ServiceClass::standard, "file"));
        must(hold(ServiceClass::immediate, "window"));
        EXPECT_EQ(code_of(hold(ServiceClass::two_phase, "row")), Errc::invalid_argument);
        EXPECT_EQ(gone, "");
        if (commits)
            must(transaction.commit());
        else
            transaction.abort();
        EXPECT_EQ(gone, commits ? "window begins\nfile committed\nlock committed\n"
                                  "memory committed\n"
                                : "file aborted\nlock aborted\nwindow aborted\nmemory aborted\n");
        EXPECT_TRUE(contains(alarms_, "threw (file: disk is gone)")) << alarms_;
        alarms_.clear();
        EXPECT_EQ(code_of(hold(ServiceClass::standard, "late")), Errc::not_found);
    }
}

TEST_P(Commit, AThreadKnowsForWhichTransactionItWorks) {
    const auto node = open_node();
    const Transaction outer = node->begin(), inner = node->begin();
    EXPECT_FALSE(current_tid());
    {
        const Attachment to_outer(outer.tid());
        {
            const Attachment to_inner(inner.tid());
            EXPECT_EQ(current_tid(), inner.tid());
            std::thread([] { EXPECT_FALSE(current_tid()); }).join();
        }
        EXPECT_EQ(current_tid(), outer.tid());
    }
    EXPECT_FALSE(current_tid());
}

TEST_P(Commit, ForcesTheLogOnceAndOnlyIfItMustSurvive) {
    class Window : public Service {
      public:
        Window() : Service("window", ServiceClass::two_phase) {}
        void open(const Tid& tid) { const Work joined = must(enter(tid)); }

      protected:
        void end(const Tid&, Ending) override {}
    } window;
    const auto node = open_node({&left_, &right_, &window}, path_);
    const auto forces = [&] {
        return must(const_cast<Log*>(node->log())->stream("transactions")).counters().forces;
    };
    for (const bool writes : {true, false}) {
        Transaction transaction = node->begin();
        window.open(transaction.tid());
        if (writes) {
            must(left_.add(transaction.tid(), 1, 1));
            must(right_.add(transaction.tid(), 1, 1));
        }
        const uint64_t before = forces();
        must(transaction.commit());
        EXPECT_EQ(forces() - before, writes ? 1u : 0u);
        EXPECT_EQ(transaction.end().cost.forces(), writes ? 1u : 0u);
    }
}

// Money moves between the accounts of two services, by several threads that are killed: none is
// made, and of what was acknowledged none is lost.
TEST_P(Commit, PaymentsSurviveAKillWholeOrNotAtAll) {
    constexpr int kThreads = 3, kAmountMax = 99;
    struct Told {
        std::atomic<int> payments{0};
        std::atomic<int64_t> sum{0};
    };
    auto* const told = new (::mmap(nullptr, sizeof(Told), PROT_READ | PROT_WRITE,
                                   MAP_SHARED | MAP_ANONYMOUS, -1, 0)) Told;
    const auto pay = [&](Node& node, Accounts& left, Accounts& right, uint32_t seed) {
        for (std::mt19937_64 random(seed);;) {
            Transaction payment = node.begin();
            const auto amount = static_cast<int32_t>(random() % (kAmountMax + 1));
            must(left.add(payment.tid(), 1, -amount));
            must(right.add(payment.tid(), 1, amount));
            if (random() % 4 == 0) continue;
            must(payment.commit());
            told->sum += amount;
            ++told->payments;
            if (random() % 100 == 0) must(left.write_checkpoint());
            if (random() % 100 == 0) must(right.write_checkpoint());
        }
    };
    for (uint32_t life = 0; life < 6; ++life) {
        const pid_t child = ::fork();
        if (child == 0) {
            const auto node = open_node();
            std::vector<std::thread> threads;
            for (uint32_t thread = 0; thread < kThreads; ++thread)
                threads.emplace_back(
                    [&, thread] { pay(*node, left_, right_, life * kThreads + thread); });
            for (std::thread& thread : threads) thread.join();
            ::_exit(1);
        }
        for (const int enough = told->payments + 200; told->payments < enough;)
            std::this_thread::sleep_for(milliseconds(1));
        ::kill(child, SIGKILL);
        int status = 0;
        ASSERT_EQ(::waitpid(child, &status, 0), child);
        ASSERT_TRUE(WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) << status;
        Accounts left("left"), right("right");
        const auto node = open_node({&left, &right}, path_);
        EXPECT_EQ(left.balance(1) + right.balance(1), 0);
        EXPECT_GE(right.balance(1), told->sum);
        EXPECT_LE(right.balance(1), told->sum + kThreads * kAmountMax);
        told->sum = right.balance(1);
    }
    ::munmap(told, sizeof(Told));
}

#if !defined(__SANITIZE_ADDRESS__) && !defined(__SANITIZE_THREAD__)  // they have their own heaps
// However many there were: CINNABAR_RUNS=10000000 for a long life.
TEST_P(Commit, WhatHasEndedTakesNoMemory) {
    const auto node = open_node();
    const auto run = [&](uint64_t count) {
        for (uint64_t i = 1; i <= count; ++i) {
            Transaction transaction = node->begin();
            must(left_.add(transaction.tid(), 1, 1));
            must(right_.add(transaction.tid(), 1, -1));
            if (i % 16 != 0) must(transaction.commit());
            if (i % 1000 != 0) continue;
            for (Accounts* const accounts : {&left_, &right_}) {
                must(accounts->write_checkpoint());
                accounts->told.clear();
            }
        }
        return static_cast<int64_t>(::mallinfo2().uordblks);
    };
    const int64_t before = run(5'000);  // the last few thousand are known by name
    const int64_t grown = run(number_from("CINNABAR_RUNS", 5'000)) - before;
    std::cout << "grown by " << grown << " bytes\n";
    EXPECT_LT(grown, 64 << 10);
}
#endif

TEST_P(Commit, OneVoteAgainstUndoesAll) {
    const auto node = open_node();
    Transaction transaction = node->begin();
    must(left_.add(transaction.tid(), 1, 1));
    must(right_.add(transaction.tid(), 1, 1));
    right_.answer = Vote::abort;
    const auto refused = transaction.commit();
    EXPECT_EQ(code_of(refused), Errc::aborted);
    EXPECT_TRUE(contains(refused.error().message, "refused, service 'right'"));
    EXPECT_EQ(transaction.end().cause.reason, Reason::refused);
    EXPECT_EQ(left_.told, std::vector{Ending::aborted});
    EXPECT_EQ(right_.told, std::vector{Ending::aborted});
    EXPECT_EQ(left_.balance(1), 0);
    EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);  // it stays so
}

TEST_P(Commit, ATransactionThatIsDroppedAborts) {
    const auto node = open_node();
    Tid tid;
    {
        Transaction transaction = node->begin();
        tid = transaction.tid();
        must(left_.add(tid, 1, 1));
    }
    EXPECT_EQ(left_.told, std::vector{Ending::aborted});
    EXPECT_EQ(code_of(left_.add(tid, 1, 1)), Errc::not_found);
}

TEST_P(Commit, TidsAndNodesAreNeverTakenForOthers) {
    Tid first;
    {
        const auto node = open_node({}, path_);
        EXPECT_EQ(node->life(), (NodeLife{{1}, 1}));
        first = node->begin().tid();
    }
    {
        const auto node = open_node();
        EXPECT_GT(node->begin().tid(), first);
        EXPECT_EQ(code_of(left_.add(first, 1, 1)), Errc::not_found);
    }
    const auto other = Node::open(path_, {.id = {2}, .log = options()});
    EXPECT_EQ(code_of(other), Errc::invalid_argument);
    EXPECT_TRUE(contains(other.error().message, "belongs to node 1"));
}

TEST_P(Commit, ACheckpointStandsForWhatItReleases) {
    std::filesystem::path killed;
    {
        const auto node = open_node();
        for (int i = 0; i < 3000; ++i) {
            Transaction transaction = node->begin();
            must(left_.add(transaction.tid(), 1, 1));
            must(right_.add(transaction.tid(), 1, 1));
            must(transaction.commit());
        }
        const uint32_t free_before = node->log()->segments_free();
        Transaction across = node->begin();
        must(left_.add(across.tid(), 1, 10));
        must(left_.write_checkpoint());
        must(right_.write_checkpoint());
        EXPECT_GT(node->log()->segments_free(), free_before);
        must(left_.add(across.tid(), 1, 100));
        must(across.commit());
        killed = as_killed();
    }
    Accounts left("left"), right("right");
    const auto node = open_node({&left, &right}, killed);
    EXPECT_EQ(left.balance(1), 3110);
    EXPECT_EQ(right.balance(1), 3000);
    EXPECT_EQ(left.replayed, 2u);
}

// One makes its changes again after a crash, the other takes back what it has overwritten.
TEST_P(Commit, EachServiceRecoversInItsOwnWay) {
    InPlace::Cells cells, killed_cells;
    std::filesystem::path killed;
    {
        InPlace in_place("in place", cells);
        const auto node = open_node({&left_, &in_place}, path_);
        const auto change_both = [&](const Transaction& transaction, int32_t to) {
            must(left_.add(transaction.tid(), 1, to));
            must(in_place.set(transaction.tid(), 1, to));
        };
        Transaction committed = node->begin();
        change_both(committed, 1);
        must(committed.commit());
        Transaction aborted = node->begin();
        change_both(aborted, 10);
        change_both(aborted, 20);
        aborted.abort();
        EXPECT_EQ(cells[1], 1);
        Transaction again = node->begin();
        change_both(again, 2);
        must(again.commit());
        Transaction open = node->begin();
        change_both(open, 100);
        change_both(open, 200);
        killed = as_killed();
        killed_cells = cells;
    }
    EXPECT_EQ(killed_cells[1], 200);
    Accounts left("left");
    InPlace in_place("in place", killed_cells);
    const auto node = open_node({&left, &in_place}, killed);
    EXPECT_EQ(left.balance(1), 3);
    EXPECT_EQ(killed_cells[1], 2);
}

// Changes its state at once, and takes that back if the transaction aborts.
class Register : public Service {
  public:
    Register() : Service("register", ServiceClass::two_phase, Keeps::records) {}

    // False: the log is full.
    bool try_set(const Tid& tid, int value) {
        Work work = must(enter(tid));
        if (!work.append(std::as_bytes(std::span(&value_, 1)))) return false;  // what was there
        value_ = value;
        return true;
    }
    void set(const Tid& tid, int value) { ASSERT_TRUE(try_set(tid, value)); }
    int value() const { return value_; }
    Result<void> write_checkpoint() { return checkpoint({}, {}); }

  protected:
    void end(const Tid& tid, Ending how) override {
        if (how != Ending::aborted) return;
        must(read_back(tid, [this](const Written& written) {
            std::memcpy(&value_, written.payload.data(), sizeof value_);
        }));
    }

  private:
    int value_ = 1;
};

TEST_P(Commit, WhatWasDoneAtOnceIsUndoneNewestFirst) {
    Register cell;
    const auto node = open_node({&cell, &left_}, path_);
    Transaction transaction = node->begin();
    cell.set(transaction.tid(), 2);
    must(left_.add(transaction.tid(), 1, 1));
    cell.set(transaction.tid(), 3);
    cell.set(transaction.tid(), 4);
    EXPECT_EQ(cell.value(), 4);
    transaction.abort();
    EXPECT_EQ(cell.value(), 1);
}

// Others are in the middle of writing what stands before the records that undo needs.
TEST_P(Commit, UndoReadsBesideOthersThatWrite) {
    Register cell;
    const auto node = open_node({&cell, &left_}, path_);
    std::atomic<bool> is_done{false};
    std::vector<std::thread> others;
    for (int i = 0; i < 6; ++i)
        others.emplace_back([&] {
            while (!is_done) {
                Transaction transaction = node->begin();
                for (int change = 0; change < 20; ++change)
                    (void)left_.add(transaction.tid(), 1, 1);  // the log may be full
            }
        });
    for (int i = 0; i < 300; ++i) {
        Transaction transaction = node->begin();
        if (!cell.try_set(transaction.tid(), 2)) break;
        transaction.abort();
        ASSERT_EQ(cell.value(), 1);
    }
    is_done = true;
    for (std::thread& other : others) other.join();
    EXPECT_EQ(alarms_, "");
}

// Its records are carried forward, past many times what the pool holds, and count once.
TEST_P(Commit, ATransactionThatStaysOpenDoesNotKeepTheLog) {
    std::vector<std::filesystem::path> killed;
    {
        Register cell;
        const auto node = open_node({&cell, &left_, &right_}, path_);
        Transaction kept = node->begin(), undone = node->begin();
        must(left_.add(kept.tid(), 1, 10));
        must(left_.add(kept.tid(), 1, 20));
        must(left_.add(undone.tid(), 1, 1000));
        cell.set(undone.tid(), 2);
        cell.set(undone.tid(), 3);
        const std::vector<std::byte> much(15'000);
        for (int filled = 0; filled < 16; ++filled) {
            for (int i = 0; i < 100; ++i) must(right_.write_much(node->begin().tid(), much));
            must(left_.write_checkpoint());
            must(right_.write_checkpoint());
            must(cell.write_checkpoint());
        }
        must(left_.add(kept.tid(), 1, 40));
        killed.push_back(as_killed());
        must(kept.commit());
        undone.abort();
        EXPECT_EQ(cell.value(), 1);
        killed.push_back(as_killed());
    }
    for (const int balance : {0, 70}) {
        Accounts left("left"), right("right");
        const auto node = open_node({&left, &right}, killed[balance == 0 ? 0 : 1]);
        EXPECT_EQ(left.balance(1), balance);
    }
}

// Another service holds the log between the two changes: of the first a copy counts, behind the
// second.
TEST_P(Commit, WhatIsCarriedTwiceKeepsItsOrder) {
    for (const bool works_on : {false, true}) {
        const auto path = make_pool(works_on ? 2 : 1);
        InPlace::Cells cells;
        Accounts left("left");
        InPlace in_place("in place", cells);
        {
            const auto node = open_node({&left, &in_place}, path);
            Transaction open = node->begin();
            must(in_place.set(open.tid(), 1, 1));
            must(left.write_checkpoint());
            must(in_place.set(open.tid(), 1, 2));
            must(in_place.write_checkpoint(open.tid()));
            std::optional<Work> work;
            if (works_on) work.emplace(in_place.work(open.tid()));
            must(in_place.write_checkpoint(open.tid()));
            std::filesystem::copy_file(path, path.string() + ".killed");
        }
        EXPECT_EQ(std::exchange(cells[1], 2), 0);  // it has aborted; as the crash left it
        InPlace killed("in place", cells);
        Accounts other("left");
        open_node({&other, &killed}, path.string() + ".killed");
        EXPECT_EQ(cells[1], 0);
    }
}

// Its first records are carried out of a full log, and the later ones stay: they are still undone
// newest first.
TEST_P(Commit, AFullLogKeepsTheOrderOfWhatIsOpen) {
    std::vector<std::pair<std::filesystem::path, InPlace::Cells>> killed;
    {
        InPlace::Cells cells;
        InPlace in_place("in place", cells);
        const auto node = open_node({&in_place, &left_}, path_);
        const Transaction open = node->begin();
        const std::vector<std::byte> much(15'000);
        const auto fill = [&] {
            Transaction filling = node->begin();
            return left_.write_much(filling.tid(), much) && filling.commit();
        };
        for (int round = 0; round < 8; ++round) {
            for (int change = 1; change <= 4 && in_place.set(open.tid(), 1, change); ++change)
                for (int i = 0; i < 50; ++i) fill();
            while (fill()) {
            }
            killed.emplace_back(as_killed(), cells);
            for (const auto& done :
                 {left_.write_checkpoint(), in_place.write_checkpoint(open.tid())})
                EXPECT_TRUE(done) << round << done.error().message;
            killed.emplace_back(as_killed(), cells);
        }
    }
    for (auto& [path, cells] : killed) {
        EXPECT_GT(cells[1], 0);
        InPlace in_place("in place", cells);
        Accounts left("left");
        open_node({&in_place, &left}, path);
        EXPECT_EQ(cells[1], 0);
    }
}

// Writes a checkpoint while it works for a transaction that its state does not know yet.
class Hasty : public Service {
  public:
    Hasty() : Service("hasty", ServiceClass::two_phase, Keeps::records) {}

    void work(const Tid& tid) {
        Work work = must(enter(tid));
        const std::byte record{42};
        must(work.append({&record, 1}, 3));
        must(checkpoint({}, {}));
    }
    std::vector<Written> found;

  protected:
    Result<void> recover(Replay& replay) override {
        while (const auto written = must(replay.next())) found.push_back(*written);
        return {};
    }
    void end(const Tid&, Ending) override {}
};

TEST_P(Commit, ACheckpointLeavesOutWhatHasNotEnded) {
    Tid tid;
    {
        Hasty hasty;
        const auto node = open_node({&hasty}, path_);
        Transaction transaction = node->begin();
        tid = transaction.tid();
        hasty.work(tid);
        must(transaction.commit());
    }
    Hasty hasty;
    const auto node = open_node({&hasty}, path_);
    ASSERT_EQ(hasty.found.size(), 1u);
    EXPECT_EQ(hasty.found[0].tid, tid);
    EXPECT_EQ(hasty.found[0].kind, 3);
    EXPECT_EQ(hasty.found[0].outcome, Outcome::committed);
}

// Writes nothing until it is asked.
class Late : public Service {
  public:
    explicit Late(std::string name)
        : Service(std::move(name), ServiceClass::two_phase, Keeps::records) {}

    void join(const Tid& tid) { const Work joined = must(enter(tid)); }
    uint64_t found = 0;

  protected:
    Result<void> recover(Replay& replay) override {
        while (const auto written = must(replay.next()))
            found += written->outcome == Outcome::committed ? 1u : 0u;
        return {};
    }
    std::optional<Vote> vote(const Question& question) override {
        const std::byte record{1};
        must(question.append({&record, 1}));
        return Vote::recoverable;
    }
    void end(const Tid&, Ending) override {}
};

TEST_P(Commit, ARecordMayBeWrittenWithTheVote) {
    {
        Late late("late");
        const auto node = open_node({&late}, path_);
        Transaction transaction = node->begin();
        late.join(transaction.tid());
        must(transaction.commit());
    }
    Late late("late");
    const auto node = open_node({&late}, path_);
    EXPECT_EQ(late.found, 1u);
}

// Its number in the pool is another's then, whose log still holds its records.
TEST_P(Commit, AServiceThatWasRemovedLeavesNothingToAnother) {
    {
        const auto node = open_node();
        Transaction transaction = node->begin();
        must(left_.add(transaction.tid(), 1, 1));
        must(right_.add(transaction.tid(), 1, 1));
        must(transaction.commit());
        must(left_.write_checkpoint());
    }
    ServiceId removed;
    {
        Log log = open();
        for (const ServiceInfo& known : log.services())
            if (known.name == "left") removed = known.service;
        must(log.remove_service(removed));
    }
    for (int life = 0; life < 2; ++life) {
        Accounts heir("heir"), right("right");
        const auto node = open_node({&heir, &right}, path_);
        for (const ServiceInfo& known : node->log()->services()) {
            EXPECT_EQ(known.name == "heir", known.service == removed);
        }
        EXPECT_EQ(heir.replayed, 0u);
        EXPECT_EQ(heir.balance(1), 0);
        EXPECT_EQ(right.balance(1), 1);
    }
}

// A life that was killed between the two leaves the log full of what nobody needs.
TEST_P(Commit, ACheckpointThatReleasedNothingDoesSoAtTheNextOpen) {
    uint32_t free_before = 0;
    {
        const auto node = open_node({&left_}, path_);
        while (node->log()->segments_free() > 10) {
            Transaction transaction = node->begin();
            for (int i = 0; i < 500; ++i) must(left_.add(transaction.tid(), 1, 1));
            must(transaction.commit());
        }
        free_before = node->log()->segments_free();
    }
    {
        Log log = open();
        ServiceId service;
        for (const ServiceInfo& known : log.services())
            if (known.name == "left") service = known.service;
        const int64_t state[] = {1, 7000};
        const std::vector<std::byte> nothing_open =
            node::encode(node::Checkpoint{.rest_from = {}, .open = {}});
        const Bytes pieces[] = {nothing_open, std::as_bytes(std::span(state))};
        must(must(log.stream("transactions"))
                 .append(pieces, {.service = service, .kind = node::kCheckpoint}));
    }
    Accounts left("left");
    const auto node = open_node({&left}, path_);
    EXPECT_EQ(left.balance(1), 7000);
    EXPECT_EQ(left.replayed, 0u);
    EXPECT_GT(node->log()->segments_free(), free_before + 20);
}

}  // namespace
}  // namespace cinnabar::node_test
