// RecoverableMemory and its heap, without power failures. Most tests run in both modes.
#include <array>
#include <random>

#include "cinnabar/retry.hpp"
#include "files_fixture.hpp"
#include "memory_fixture.hpp"
#include "services/memory/memory_changes.hpp"
#include "services/memory/regions.hpp"

namespace cinnabar::services_test {
namespace {

// The page medium uses redo logging, and emulated persistent memory the in-place mode.
class Memory : public node_test::NodeTest {
  protected:
    void SetUp() override {
        NodeTest::SetUp();
        options_ = two_regions(folder_, is_in_place());
        options_.emulate = GetParam().emulate;
        reopen();
    }
    void TearDown() override {
        close();
        NodeTest::TearDown();
    }
    static bool is_in_place() { return GetParam().emulate != Emulate::no; }
    void close() {
        callee_.reset();
        memory_.reset();
    }
    void reopen() {
        close();
        memory_.emplace("memory", options_);
        callee_.emplace(path_, node_options({&*memory_}));
    }
    // Recovers copies of the files, as a kill at this moment would leave them.
    std::string text_after_kill(size_t bytes = 4) {
        const fs::path copy = folder_ / "copy";
        fs::remove_all(copy);
        fs::create_directory(copy);
        for (const char* name : {"first", "second", "pool"})
            fs::copy_file(folder_ / name, copy / name);
        RecoverableMemory memory("memory", two_regions(copy, is_in_place()));
        open_node({&memory}, copy / "pool");
        return text_in(memory, bytes);
    }
    Errc error_of_open(const MemoryOptions& options, const fs::path& pool) {
        close();
        RecoverableMemory memory("memory", options);
        return code_of(Node::open(pool, node_options({&memory})));
    }
    Node& node() { return *callee_->node; }
    void commit(size_t offset, std::string_view text) {
        commit_in_both(node(), *memory_, offset, text);
    }

    MemoryOptions options_;
    std::optional<RecoverableMemory> memory_;
    std::optional<Callee> callee_;
};
class RedoMemory : public Memory {};
INSTANTIATE_TEST_SUITE_P(Services, Memory, log_test::kBoth, log_test::medium_name);
INSTANTIATE_TEST_SUITE_P(Services, RedoMemory, testing::Values(log_test::kPage),
                         log_test::medium_name);

TEST_P(Memory, RandomTransactionsLeaveWhatTheCommittedOnesStored) {
    const uint64_t seed = number_from("CINNABAR_SEED", 1);
    std::printf("CINNABAR_SEED=%lu\n", seed);
    std::mt19937_64 random(seed);
    constexpr size_t kBytes = 60;
    std::string model(kBytes, '.');
    for (int round = 0; round < 150; ++round) {
        std::string changed = model;
        const auto any_stores = [&](MemoryEdit& edit) {
            for (uint64_t count = random() % 4; count > 0; --count) {
                const std::string text(1 + random() % 10, static_cast<char>('a' + random() % 26));
                const size_t offset = random() % 50;
                must(store_in_both(*memory_, edit, offset, text));
                changed.replace(offset, text.size(), text);
            }
            return Result<void>();
        };
        const auto any_restore = [&] {
            return random() % 2 ? Restore::from_copy : Restore::from_file;
        };
        if (random() % 4 == 0) {
            must(memory_->commit_lazily(node(), any_stores, any_restore()));
            model = changed;
            continue;
        }
        if (random() % 4 == 0) {
            const bool commits = random() % 2 == 0;
            const auto body = [&](MemoryEdit& edit) {
                return any_stores(edit).map([&] { commits ? void() : edit.abandon(); });
            };
            ASSERT_EQ(memory_->commit_alone(node(), body, any_restore()).has_value(), commits);
            changed = model = commits ? changed : model;
        }
        Transaction transaction = node().begin();
        for (uint64_t edits = 1 + random() % 2; edits > 0; --edits) {
            MemoryEdit edit = must(memory_->edit(transaction.tid(), any_restore()));
            must(any_stores(edit));
            must(edit.finish());
            if (random() % 8 == 0) must(memory_->truncate());
        }
        if (round % 10 == 0) {
            ASSERT_EQ(text_after_kill(kBytes), model) << "round " << round;
        }
        if (random() % 2 == 0) must(transaction.commit()), model = changed;
        transaction.abort();
        if (round % 50 == 7) options_.in_place = !options_.in_place, reopen();
        if (round % 20 == 3) options_.lock_ranges = !options_.lock_ranges, reopen();
        ASSERT_EQ(text_in(*memory_, kBytes), model) << "round " << round;
    }
    EXPECT_EQ(alarms_, "");
}

TEST_P(Memory, ANewRegionHasTheModeOfItsPool) {
    close();
    for (const mode_t mode : {0600, 0660}) {
        const fs::path folder = folder_ / std::to_string(mode);
        fs::create_directory(folder);
        must(Log::create(folder / "pool", {.pool_bytes = 2 * log_test::kPoolBytes}));
        fs::permissions(folder / "pool", static_cast<fs::perms>(mode));
        std::ofstream(folder / "first.cinnabar-creating") << "left by a killed process";
        const mode_t mask = ::umask(0);
        EXPECT_EQ(error_of_open(two_regions(folder, is_in_place()), folder / "pool"), Errc{});
        ::umask(mask);
        for (const char* name : {"first", "second"})
            EXPECT_EQ(fs::status(folder / name).permissions(), static_cast<fs::perms>(mode));
    }
}

TEST_P(Memory, AnOpenTakesFromARegionTheRightsThatItsPoolDoesNotGive) {
    commit(0, "some");
    close();
    fs::permissions(path_, static_cast<fs::perms>(0640));
    fs::permissions(folder_ / "first", static_cast<fs::perms>(0666));
    fs::permissions(folder_ / "second", static_cast<fs::perms>(0600));
    reopen();
    EXPECT_EQ(fs::status(folder_ / "first").permissions(), static_cast<fs::perms>(0640));
    EXPECT_EQ(fs::status(folder_ / "second").permissions(), static_cast<fs::perms>(0600));
    EXPECT_EQ(text_in(*memory_), "some");
}

TEST_P(Memory, ADeadlineUndoesNothingUntilTheEditHasEnded) {
    commit(0, "old");
    Transaction transaction = node().begin(milliseconds(2000));
    MemoryEdit edit = must(memory_->edit(transaction.tid()));
    must(store_in_both(*memory_, edit, 0, "new"));
    EXPECT_EQ(code_of(memory_->edit(transaction.tid())), Errc::working);
    EXPECT_TRUE(soon([&] { return node().transactions().at(0).outcome == Outcome::aborted; }));
    EXPECT_EQ(text_in(*memory_), "new.");
    edit.abandon();
    EXPECT_EQ(code_of(edit.finish()), Errc::ended);
    commit(2, "!");  // It waits for the lock.
    EXPECT_EQ(text_in(*memory_), "ol!.");
}

TEST_P(Memory, ADeclarationAfterTheDeadlineFails) {
    Transaction transaction = node().begin(milliseconds(2000));
    MemoryEdit edit = must(memory_->edit(transaction.tid()));
    must(store_in_both(*memory_, edit, 0, "new"));
    EXPECT_TRUE(soon([&] { return node().transactions().at(0).outcome == Outcome::aborted; }));
    EXPECT_FALSE(store_in_both(*memory_, edit, 3, "!"));
    commit(0, "a");
    EXPECT_EQ(text_in(*memory_), "a...");
}

// Small edits wait for the commit, and a large one takes those before it into the log.
TEST_P(Memory, SmallAndLargeEditsOfATransactionAreRecoveredInTheirOrder) {
    for (const bool truncates : {false, true}) {
        commit(0, "----");
        Transaction transaction = node().begin();
        edit_both(*memory_, transaction.tid(), 0, "aaaa");
        edit_both(*memory_, transaction.tid(), 1, std::string(5000, 'b'));
        edit_both(*memory_, transaction.tid(), 2, "cc");
        if (truncates) must(memory_->truncate());
        edit_both(*memory_, transaction.tid(), 3, "d");
        EXPECT_EQ(text_after_kill(), "----");
        must(transaction.commit());
        EXPECT_EQ(text_after_kill(), "abcd");
    }
}

// Recovery needs the LSN to refuse files that are newer than a pool with as many bytes of commits.
TEST_P(RedoMemory, TheFilesNoteTheLsnOfARecordThatWasLoggedByTheCommit) {
    commit(0, "a");
    close();
    const fs::path other = folder_ / "other";
    fs::create_directory(other);
    for (const char* name : {"first", "second", "pool"}) fs::copy(folder_ / name, other / name);
    const auto commit_after = [](const fs::path& folder, size_t aborted_bytes) {
        RecoverableMemory memory("memory", two_regions(folder, false));
        const auto node = must(Node::open(folder / "pool", {.services = {&memory}}));
        edit_both(memory, node->begin().tid(), 0, std::string(aborted_bytes, 'x'));
        commit_in_both(*node, memory, 0, "b");
        must(memory.truncate());
        std::ifstream file(folder / "first");
        services::Progress reached;
        file.seekg(-std::streamoff{sizeof reached}, std::ios::end);
        file.read(reinterpret_cast<char*>(&reached), sizeof reached);
        return reached;
    };
    const services::Progress early = commit_after(folder_, 1), late = commit_after(other, 5000);
    EXPECT_EQ(early.redo_bytes, late.redo_bytes);
    EXPECT_GT(late.lsn, early.lsn + 10'000);
}

TEST_P(RedoMemory, ALogThatFillsBeforeTheCommitGivesAnAbortThatCanBeRetried) {
    struct Filler final : Service {
        Filler() : Service("filler", ServiceClass::two_phase, Keeps::records) {}
        using Service::enter;
        void end(const Tid&, Ending) override {}
    } filler;
    close();
    RecoverableMemory memory("memory", options_);
    Store store("store");
    const auto own = open_node({&memory, &store, &filler}, path_);
    Transaction editing = own->begin(), writing = own->begin();
    const Transaction filling = own->begin();
    edit_both(memory, editing.tid(), 0, "new");
    must(store.put(writing.tid(), "key", "value"));
    Work work = must(filler.enter(filling.tid()));
    const std::vector<std::byte> record(10'000);
    for (const size_t bytes : {record.size(), size_t{1}})
        while (work.append({record.data(), bytes})) continue;
    (void)own->outcome(writing.tid());  // This promotes it, so its vote appends the record.
    for (Transaction* transaction : {&editing, &writing}) {
        const Result<void> done = transaction->commit();
        ASSERT_EQ(code_of(done), Errc::aborted);
        EXPECT_TRUE(can_retry_help(done.error()));
    }
}

TEST_P(RedoMemory, EditsLeaveRoomForTheCheckpointOfAnotherParticipant) {
    constexpr uint64_t kPoolBytes = 16 << 20, kEditBytes = 16 << 10;
    const fs::path folder = folder_ / "shared";
    fs::create_directory(folder);
    must(Log::create(folder / "pool", {.pool_bytes = kPoolBytes, .segment_bytes = 256 << 10}));
    RecoverableMemory memory("memory", two_regions(folder, false));
    Store store("store");
    std::atomic<uint64_t> edits = 0, edits_during_save = 0;
    const auto writer = std::this_thread::get_id();
    std::atomic<bool> has_saved_elsewhere = false;
    store.before_save = [&] {
        if (std::this_thread::get_id() == writer) return;
        const uint64_t before = edits;
        std::this_thread::sleep_for(milliseconds(300));
        edits_during_save = edits - before;
        has_saved_elsewhere = true;
    };
    const auto own = open_node({&memory, &store}, folder / "pool");
    for (; !has_saved_elsewhere; ++edits)
        commit_in_both(*own, memory, 0, std::string(kEditBytes / 2, 'x'));
    EXPECT_LE(edits_during_save * kEditBytes, kPoolBytes / 32);
}

TEST_P(Memory, ARangeOutsideOrAnExceptionAbortsAndLeavingTheScopeFinishes) {
    const int outside = 0;
    const std::span<std::byte> region = memory_->region();
    for (const auto& [address, bytes] : std::vector<std::pair<const void*, size_t>>{
             {&outside, 4}, {&region.back(), 2}, {region.data(), SIZE_MAX}, {nullptr, 0}}) {
        Transaction transaction = node().begin();
        try {
            MemoryEdit edit = must(memory_->edit(transaction.tid()));
            must(store_in_both(*memory_, edit, 0, "new"));
            if (address == nullptr) throw std::logic_error("from the program");
            EXPECT_EQ(code_of(edit.declare(address, bytes)), Errc::invalid_argument);
        } catch (const std::logic_error&) {
        }
        EXPECT_EQ(code_of(transaction.commit()), Errc::aborted);
        EXPECT_EQ(text_in(*memory_), "....");
    }
    must(run_transaction(node(), [&](const Tid& tid) {
        MemoryEdit edit = must(memory_->edit(tid));
        return store_in_both(*memory_, edit, 0, "new");
    }));
    EXPECT_EQ(text_after_kill(), "new.");
}

TEST_P(Memory, AnUndeclaredStoreIsReportedWithItsAddress) {
    options_.check_stores = true;
    reopen();
    commit(0, "a");
    Transaction other = node().begin(), careless = node().begin();
    edit_both(*memory_, other.tid(), 1, "b");
    MemoryEdit edit = must(memory_->edit(careless.tid()));
    must(store_in_both(*memory_, edit, 2, "c"));
    memory_->region(1)[3] = std::byte{'d'};
    std::ostringstream expected;
    expected << &memory_->region(1)[3] << " (region 1, offset 3)";
    EXPECT_PRED2(contains, edit.finish().error().message, expected.str());
    EXPECT_EQ(code_of(careless.commit()), Errc::aborted);
    must(other.commit());
    commit(2, "e");
    EXPECT_EQ(text_in(*memory_), "abe.");

    Transaction late = node().begin();
    edit_both(*memory_, late.tid(), 0, "f");
    memory_->region(0)[0] = std::byte{'g'};
    EXPECT_EQ(code_of(must(memory_->edit(late.tid())).finish()), Errc::invalid_argument);
    late.abort();
    commit(3, "h");
    EXPECT_EQ(text_in(*memory_), "abeh");
}

TEST_P(Memory, ATransactionInDoubtHasItsLocksAfterARestart) {
    commit(0, "old");
    for (const Outcome outcome : {Outcome::aborted, Outcome::committed}) {
        const node::Call call = callee_->admit(static_cast<uint64_t>(outcome));
        edit_both(*memory_, call.tag.tid, 0, "new");
        ASSERT_TRUE(callee_->reply_with_early_vote(call));
        MemoryOptions other_mode = options_;
        other_mode.in_place = !other_mode.in_place;
        EXPECT_EQ(error_of_open(other_mode, path_), Errc::invalid_argument);
        reopen();
        commit(3, "!");
        reopen();
        EXPECT_THROW(edit_both(*memory_, node().begin(milliseconds(20)).tid(), 2, "x"),
                     std::runtime_error);
        callee_->decide(call.tag.tid, outcome);
        EXPECT_EQ(text_in(*memory_), outcome == Outcome::committed ? "new!" : "old!");
        EXPECT_EQ(text_after_kill(), text_in(*memory_));
    }
}

TEST_P(Memory, ThreadsCountInAFixedPoolWhileItIsTruncated) {
    const auto count = [&](const Tid& tid) -> Result<void> {
        MemoryEdit edit = must(memory_->edit(tid));
        for (const size_t index : {tid.sequence % 2, 1 - tid.sequence % 2}) {  // It can deadlock.
            if (auto done = edit.declare(memory_->region(index).data(), 8000); !done) return done;
            ++*reinterpret_cast<uint32_t*>(memory_->region(index).data());
        }
        return edit.finish();
    };
    std::vector<std::future<void>> threads(4);
    for (auto& thread : threads)
        thread = std::async(std::launch::async, [&] {
            for (int i = 0; i < 150; ++i) must(run_transaction(node(), count));
        });
    for (auto& thread : threads) thread.get();
    reopen();
    EXPECT_EQ(*reinterpret_cast<uint32_t*>(memory_->region().data()), 600U);
    EXPECT_EQ(text_in(*memory_).size(), 4U);
    EXPECT_EQ(alarms_, "");
}

// Each truncation has so many pages that it is paced.
TEST_P(RedoMemory, ThreadsCommitInOnePhaseWhileTheLogIsTruncated) {
    options_.lock_ranges = false;
    options_.regions.push_back({folder_ / "large", 1 << 20});
    reopen();
    const auto count_in_every_page = [&](MemoryEdit& edit, size_t offset) {
        for (const size_t index : {0, 2})
            for (size_t at = offset; at < memory_->region(index).size(); at += 4096) {
                must(edit.declare(memory_->region(index)[at]));
                ++reinterpret_cast<uint8_t&>(memory_->region(index)[at]);
            }
        return edit.finish();
    };
    std::vector<std::future<void>> threads(4);
    for (size_t own = 0; own < threads.size(); ++own)
        threads[own] = std::async(std::launch::async, [&, own] {
            const auto body = [&](MemoryEdit& edit) { return count_in_every_page(edit, own); };
            for (int i = 0; i < 250; ++i)
                must(i % 3 == 1 ? memory_->commit_lazily(node(), body)
                                : memory_->commit_alone(node(), body));
        });
    for (auto& thread : threads) thread.get();
    const auto throwing = [&](MemoryEdit& edit) -> Result<void> {
        must(count_in_every_page(edit, 0));
        throw std::logic_error("from the program");
    };
    EXPECT_THROW((void)memory_->commit_alone(node(), throwing), std::logic_error);
    for (int run = 0; run < 2; ++run, reopen())
        EXPECT_EQ(std::ranges::count(memory_->region(2), std::byte{250}), 4 * 256);
    EXPECT_EQ(alarms_, "");
}

TEST_P(RedoMemory, LazyCommitsAreLoggedTogetherAndLostTogether) {
    commit(0, "old");
    const auto log_end = [&] {
        return const_cast<Log*>(node().log())->stream("transactions")->appended();
    };
    const auto store_lazily = [&](const std::string& text) {
        must(memory_->commit_lazily(
            node(), [&](MemoryEdit& edit) { return store_in_both(*memory_, edit, 0, text); }));
    };
    const Lsn before = log_end();
    for (int i = 100; i < 200; ++i) store_lazily(std::to_string(i));
    EXPECT_EQ(log_end(), before);
    must(memory_->truncate());
    EXPECT_EQ(text_after_kill(), "old.");
    const Lsn truncated = log_end();
    must(memory_->flush());
    EXPECT_LE(log_end().value - truncated.value, 256U);
    EXPECT_EQ(text_after_kill(), "199.");
    store_lazily("new");
    commit(3, "!");
    EXPECT_EQ(text_after_kill(), "new!");
    store_lazily("end");
    reopen();
    EXPECT_EQ(text_in(*memory_), "end!");
}

TEST_P(Memory, WithoutLocksASecondUserOfTheHeapIsRefused) {
    options_.lock_ranges = false;
    reopen();
    const auto allocate = [&](MemoryEdit& edit) {
        return RecoverableHeap(memory_->region()).allocate(edit, 8).and_then([&](void*) {
            return edit.finish();
        });
    };
    Transaction first = node().begin();
    MemoryEdit edit = must(memory_->edit(first.tid()));
    must(allocate(edit));
    EXPECT_EQ(code_of(memory_->commit_alone(node(), allocate)), Errc::invalid_argument);
    must(first.commit());
    for (int i = 0; i < 2; ++i) must(memory_->commit_alone(node(), allocate));
}

TEST_P(RedoMemory, ALazyCommitThatTheLogCannotHoldFailsByItself) {
    options_.regions.push_back({folder_ / "large", 4 << 20});
    reopen();
    const auto declare_all = [&](MemoryEdit& edit) {
        return edit.declare(memory_->region(2).data(), 4 << 20);
    };
    EXPECT_EQ(code_of(memory_->commit_lazily(node(), declare_all)), Errc::full);
    commit(0, "next");
}

// The store's state is too large for the restart reserve, so a log that filled up would stay full.
TEST_P(RedoMemory, EditsLeaveRoomForCheckpointsWhileACommitIsStuck) {
    close();
    SlowToEnd slow;
    Store large("large");
    RecoverableMemory memory("memory", options_);
    const auto own = open_node({&slow, &large, &memory}, path_);
    put_and_commit(*own, large, "key", std::string(300'000, 'x'));
    const auto fill = [&]() -> std::string {
        const auto body = [&](MemoryEdit& edit) { return edit.declare(&memory.region()[0], 9000); };
        for (int i = 0; i < 2000; ++i) {
            if (auto done = memory.commit_alone(*own, body); !done) return done.error().message;
            (void)slow.await_space();  // The node's own thread could be late.
        }
        return "it never failed";
    };
    Transaction first = own->begin();
    (void)must(slow.enter(first.tid()));
    must(large.put(first.tid(), "a", "1"));
    auto stuck = std::async(std::launch::async, [&] { must(first.commit()); });
    slow.entered.get_future().wait();
    EXPECT_PRED2(contains, fill(), "service 'large' holds the log back");
    EXPECT_GT(own->log()->segments_free(), own->log()->segments_total() / 4);
    slow.released.set_value();
    stuck.get();
    EXPECT_EQ(fill(), "it never failed");
}

TEST_P(Memory, APoolFromBeforeTheLastRunIsRefused) {
    commit(0, "old");
    close();
    const fs::path backup = as_killed();
    reopen();
    commit(0, "new");
    EXPECT_EQ(error_of_open(options_, backup), Errc::wrong_layout);
}

// A copy of a running region has its start from one moment, and its end from a later one.
TEST_P(Memory, FilesFromDifferentMomentsAreRefusedOrGiveTheStateOfThePool) {
    std::vector<std::string> texts;
    const auto moment = [&](size_t number) { return folder_ / std::to_string(number); };
    const auto take = [&] {
        fs::create_directory(moment(texts.size()));
        for (const char* name : {"first", "second", "pool"})
            fs::copy_file(folder_ / name, moment(texts.size()) / name);
        texts.push_back(text_in(*memory_));
    };
    commit(0, "aa"), take();
    commit(1, "bb"), take();
    must(memory_->truncate()), take();
    commit(2, "cc"), reopen(), take();
    const fs::path mixed = folder_ / "mixed";
    for (size_t pool = 0; pool < texts.size(); ++pool)
        for (size_t end = 0; end < texts.size(); ++end)
            for (const size_t start : std::set{end, end / 2}) {
                SCOPED_TRACE(testing::Message() << pool << start << end);
                fs::remove_all(mixed);
                fs::copy(moment(pool), mixed);
                fs::copy_file(moment(end) / "first", mixed / "first",
                              fs::copy_options::overwrite_existing);
                std::string head((64 << 10) + 2, '\0');
                std::ifstream(moment(start) / "first").read(head.data(), std::ssize(head));
                std::fstream(mixed / "first") << head;
                RecoverableMemory memory("memory", two_regions(mixed, is_in_place()));
                const Errc code = code_of(Node::open(mixed / "pool", node_options({&memory})));
                if (code == Errc{} || (pool == start && pool == end))
                    EXPECT_EQ(text_in(memory), texts[pool]);
                else
                    EXPECT_EQ(code, Errc::wrong_layout);
            }
}

TEST_P(Memory, TheRegionsOfACloneAreRefused) {
    commit(0, "old");
    text_after_kill();
    reopen();
    commit(0, "one");
    const MemoryOptions of_clone = two_regions(folder_ / "copy", is_in_place());
    {
        RecoverableMemory memory("memory", of_clone);
        commit_in_both(*open_node({&memory}, folder_ / "copy/pool"), memory, 0, "two");
    }
    EXPECT_EQ(error_of_open(of_clone, path_), Errc::wrong_layout);
}

TEST_P(Memory, NoTransactionThatCanHaveMadeAnUndeclaredStoreCommits) {
    options_.check_stores = true;
    reopen();
    const std::span<std::byte> region = memory_->region();
    Transaction late = node().begin();
    MemoryEdit first = must(memory_->edit(late.tid()));
    region[0] = std::byte{'x'};
    EXPECT_EQ(code_of(first.declare(region[0])), Errc::invalid_argument);
    first.abandon();
    late.abort();

    Transaction careless = node().begin(), beside = node().begin();
    MemoryEdit second = must(memory_->edit(careless.tid())),
               third = must(memory_->edit(beside.tid()));
    region[1] = std::byte{'x'};
    commit(3, "!");  // Its edit begins after the store.
    EXPECT_PRED2(contains, third.finish().error().message, text_of(careless.tid()));
    EXPECT_EQ(code_of(second.finish()), Errc::invalid_argument);
    careless.abort(), beside.abort();

    Transaction finished = node().begin();
    edit_both(*memory_, finished.tid(), 2, "y");
    region[2] = std::byte{'x'};
    EXPECT_EQ(code_of(finished.commit()), Errc::invalid_argument);
    EXPECT_EQ(text_in(*memory_), "...!");
}

TEST(MemoryChanges, OverlappingAndAdjacentOnesMerge) {
    std::string list, merged;
    services::put_change(list, 12, "cc");
    services::put_change(list, 20, "far");
    services::put_change(list, 10, "aa");
    services::put_change(list, 11, "bb");
    services::put_change(merged, 10, "abbc");
    services::put_change(merged, 20, "far");
    EXPECT_EQ(services::merge_changes(list), merged);
    EXPECT_EQ(merged.substr(0, 20), std::string("\12\0\0\0\0\0\0\0\4\0\0\0\0\0\0\0abbc", 20));
}

TEST_P(RedoMemory, AWrongFileIsRefusedAndNothingIsLost) {
    commit(0, "old");
    const fs::path first = folder_ / "first", stale = folder_ / "stale", other = folder_ / "other";
    fs::copy_file(first, stale);
    must(memory_->truncate());
    commit(0, "new");
    RecoverableMemory twice("memory", options_);
    EXPECT_EQ(code_of(Node::open(make_pool(3), node_options({&twice}))), Errc::locked);
    const auto with_first = [&](const fs::path& path, uint64_t bytes = kRegionBytes) {
        MemoryOptions options = options_;
        options.regions[0] = {path, bytes};
        return error_of_open(options, path_);
    };
    EXPECT_EQ(with_first(other), Errc::not_found);
    EXPECT_EQ(with_first(stale), Errc::wrong_layout);
    EXPECT_EQ(with_first(folder_ / "second"), Errc::wrong_layout);
    EXPECT_EQ(with_first(first, 1), Errc::invalid_argument);
    fs::copy_file(first, other);
    fs::resize_file(other, kRegionBytes);
    EXPECT_EQ(with_first(other), Errc::truncated);
    EXPECT_EQ(error_of_open({.regions = {{first, kRegionBytes}}}, path_), Errc::invalid_argument);
    const fs::path pool = make_pool(2);
    EXPECT_EQ(error_of_open(options_, pool), Errc::wrong_layout);
    put_file(other, "a document");
    EXPECT_EQ(error_of_open({.regions = {{other, 9}}}, pool), Errc::wrong_layout);
    EXPECT_EQ(error_of_open({.regions = {{folder_ / "a", 9}, {folder_ / "./a", 9}}}, pool),
              Errc::invalid_argument);
    options_.regions.push_back({folder_ / "third", 1});
    reopen();
    EXPECT_EQ(text_in(*memory_), "new.");
}

struct Link {
    OffsetPointer<Link> next;
    int value;
};

TEST_P(Memory, AListOnTheHeapSurvivesAndAnAbortLeavesTheHeapAsItWas) {
    options_.check_stores = true;
    const auto with_heap = [&](bool commits, const auto& body) {
        Transaction transaction = node().begin();
        MemoryEdit edit = must(memory_->edit(transaction.tid()));
        const RecoverableHeap heap(memory_->region());
        body(heap, edit, *static_cast<Link*>(must(heap.root(edit, sizeof(Link)))));
        if (edit.finish() && commits) must(transaction.commit());
    };
    for (int value = 1; value <= 3; ++value)
        with_heap(true, [&](const RecoverableHeap& heap, MemoryEdit& edit, Link& root) {
            auto* const link = static_cast<Link*>(must(heap.allocate(edit, sizeof(Link))));
            *link = {root.next, value};
            must(edit.declare(root));
            root.next = link;
        });
    reopen();
    const std::string before = text_in(*memory_, kRegionBytes);
    with_heap(false, [&](const RecoverableHeap& heap, MemoryEdit& edit, Link& root) {
        EXPECT_EQ(root.next->value * 100 + root.next->next->next->value, 301);
        EXPECT_FALSE(root.next->next->next->next);
        must(heap.free(edit, root.next.get()));
        EXPECT_NE(must(heap.allocate(edit, sizeof(Link))), root.next.get());
        EXPECT_EQ(root.next->value, 3);
        EXPECT_PRED2(contains, heap.free(edit, root.next.get()).error().message, "double free");
    });
    for (const int wrong : {0, 1, 2})
        with_heap(true, [&](const RecoverableHeap& heap, MemoryEdit& edit, Link& root) {
            const std::array<const void*, 3> pointers{&root, &root.next->value, &before};
            EXPECT_EQ(code_of(heap.free(edit, pointers.at(wrong))), Errc::invalid_argument);
        });
    with_heap(true, [&](const RecoverableHeap& heap, MemoryEdit& edit, Link&) {
        EXPECT_EQ(code_of(heap.allocate(edit, SIZE_MAX)), Errc::no_memory);
    });
    EXPECT_TRUE(text_in(*memory_, kRegionBytes) == before);

    // Freed blocks are used again: together these are far larger than the region.
    for (size_t bytes = 9000; bytes < 9050; ++bytes)
        with_heap(true, [&](const RecoverableHeap& heap, MemoryEdit& edit, Link&) {
            auto* const block = static_cast<char*>(must(heap.allocate(edit, bytes)));
            EXPECT_EQ(std::string(block, bytes), std::string(bytes, '\0'));
            std::fill_n(block, bytes, 'x');
            must(heap.free(edit, block));
        });
}

}  // namespace
}  // namespace cinnabar::services_test
