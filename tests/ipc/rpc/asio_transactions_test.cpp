// Transactions that are written as coroutines: with_asio::Context and run_transaction.
#include "cinnabar/asio.hpp"
// That header comes before those of Asio.
#include <asio/bind_cancellation_slot.hpp>
#include <asio/executor_work_guard.hpp>
#include <asio/experimental/awaitable_operators.hpp>
#include <asio/use_future.hpp>
#include <random>

#include "linked.hpp"
#include "seed.hpp"

// NOLINTBEGIN(clang-analyzer-core.CallAndMessage): it does not construct a coroutine's promise.
namespace cinnabar::ipc_test {
namespace {

using asio::awaitable;
using with_asio::as_result, with_asio::Call, with_asio::Context, with_asio::Failure;

// It votes when the test says so.
struct LateVoter final : Service {
    LateVoter() : Service("late", ServiceClass::two_phase) {}
    using Service::enter;
    std::optional<Vote> vote(const Question& question) override {
        asked.set_value(question);
        return {};
    }
    void end(const Tid&, Ending) override {}

    std::promise<Question> asked;
};

struct Shard {
    KeyValueStore store{"store"};
    services_test::Store state{"state"};
    LateVoter voter;
    std::string address;
    std::unique_ptr<RpcNode> rpc;
};

awaitable<void> yield() {
    co_await asio::post(co_await asio::this_coro::executor, asio::use_awaitable);
}

// Other coroutines run between the read and the write.
awaitable<void> add(Context context, KeyValueStore& store, std::string key, int amount) {
    const auto before = co_await context.get(store, key, LockMode::exclusive);
    co_await yield();
    co_await context.put(store, key, std::to_string(std::stoi(before.value_or("0")) + amount));
}

class CoroutineTransactions : public Rpc {
  protected:
    void SetUp() override {
        Rpc::SetUp();
        open(here_, 1);
        open(there_, 2);
        for (Shard* shard : {&here_, &there_}) {
            const std::string& other = (shard == &here_ ? there_ : here_).address;
            must(shard->rpc->add_peer(other));
            must(shard->rpc->wait_for(other, kLong));
        }
    }
    void TearDown() override {
        here_.rpc.reset();
        there_.rpc.reset();
        Rpc::TearDown();
    }
    void open(Shard& shard, uint64_t id) {
        const std::string path = file_at("shard" + std::to_string(id));
        must(Log::create(path, {.pool_bytes = 8 << 20, .segment_bytes = 64 << 10}));
        NodeOptions options{.id = {id}, .services = {&shard.store, &shard.state, &shard.voter}};
        options.log.emulate = GetParam().emulate;
        shard.rpc = must(RpcNode::open(path, options, {.plain_text = true}));
        shard.address = "ipc://" + path + ".socket";
        must(shard.rpc->serve(shard.address));
    }
    template <class Handler>
    void handle(Shard& shard, const std::string& name, Handler handler) {
        must(shard.rpc->handle_async(name, with_asio::in_loop(loop_, handler)));
    }

    // The test can cancel the coroutine through `cancellation_`.
    template <class Work>
    std::future<void> spawn(Work work) {
        const auto ended = std::make_shared<std::promise<void>>();
        const auto report = [ended](const std::exception_ptr& thrown) {
            thrown ? ended->set_exception(thrown) : ended->set_value();
        };
        asio::co_spawn(loop_, std::move(work),
                       asio::bind_cancellation_slot(cancellation_.slot(), report));
        return ended->get_future();
    }
    // The loop runs in this thread until the future is ready.
    template <class T>
    T finish(std::future<T>& future) {
        while (!is_ready(future)) loop_.run_one_for(milliseconds(5));
        return future.get();
    }
    template <class Work>
    void run(Work work) {
        std::future<void> ended = spawn(std::move(work));
        finish(ended);
    }
    void expect_cancelled(std::future<void>& future) {
        try {
            finish(future);
            ADD_FAILURE() << "the coroutine was not cancelled";
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), asio::error::operation_aborted) << error.what();
        }
    }
    template <class T>
    static bool is_ready(const std::future<T>& future) {
        return future.wait_for(milliseconds(0)) == std::future_status::ready;
    }

    Node& node() const { return here_.rpc->node(); }
    // It would wait for a transaction that has kept its lock.
    static std::string value_at(Shard& shard, const std::string& key) {
        const Transaction reading = shard.rpc->node().begin(std::chrono::seconds(15));
        return must(shard.store.get(reading.tid(), key)).value_or("none");
    }

    asio::cancellation_signal cancellation_;
    asio::io_context loop_;
    asio::executor_work_guard<asio::io_context::executor_type> work_{loop_.get_executor()};
    Shard here_, there_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, CoroutineTransactions, log_test::kBoth, log_test::medium_name);

TEST_P(CoroutineTransactions, ABodyUsesAStoreAndReturnsItsValueAfterTheCommit) {
    const auto body = [&](Context context) -> awaitable<KeyValueStore::Rows> {
        for (const std::string key : {"a", "b", "c", "d"})
            co_await context.put(here_.store, key, key + key);
        co_await context.erase(here_.store, "c");
        EXPECT_EQ(co_await context.get(here_.store, "a"), "aa");
        // The awaitable outlives the temporaries among its arguments.
        auto later = Context(context.tid()).put(here_.store, "e", std::string(100, 'e'));
        co_await std::move(later);
        co_return co_await context.scan(here_.store, KeyRange("a", "e"),
                                        {.limit = 2, .reverse = true});
    };
    auto rows = asio::co_spawn(loop_, with_asio::run_transaction(node(), body), asio::use_future);
    EXPECT_EQ(finish(rows), (KeyValueStore::Rows{{"d", "dd"}, {"b", "bb"}}));
    EXPECT_EQ(must(here_.store.snapshot()).get("e"), std::string(100, 'e'));
}

TEST_P(CoroutineTransactions, ALoggedStateIsReadInTheCoroutineOnceItHasTheLock) {
    Transaction holder = node().begin();
    must(here_.state.put(holder.tid(), "key", "old"));
    std::string seen;
    const auto look = [&, thread = std::this_thread::get_id()](std::span<const Fields* const> own) {
        EXPECT_EQ(std::this_thread::get_id(), thread);
        seen += own.empty() ? here_.state.data.at("key") : own.back()->at(1);
    };
    const Fields record = {"key", "new"};
    const auto body = [&](Context context) -> awaitable<void> {
        co_await context.look_up(here_.state, "key", look, LockMode::exclusive);
        co_await context.write(here_.state, "key", record);
        co_await context.look_up(here_.state, "key", look);
    };
    auto ended = spawn(with_asio::run_transaction(node(), body));
    loop_.poll();
    EXPECT_EQ(seen, "");
    must(holder.commit());
    finish(ended);
    EXPECT_EQ(seen, "oldnew");
    EXPECT_EQ(here_.state.data.at("key"), "new");
}

[[gnu::noinline]] uintptr_t stack_position() {
    return reinterpret_cast<uintptr_t>(__builtin_frame_address(0));
}

TEST_P(CoroutineTransactions, ReadyResultsRarelySuspendAndDoNotGrowTheStack) {
    constexpr int kReads = 6400;
    const Transaction transaction = node().begin();
    std::set<uintptr_t> positions;
    auto ended = spawn([&]() -> awaitable<void> {
        for (int count = 0; count < kReads; ++count) {
            (void)co_await Context(transaction.tid()).get(here_.store, "key");
            positions.insert(stack_position());
        }
    });
    const size_t loop_turns = loop_.poll();
    finish(ended);
    EXPECT_GE(loop_turns, size_t{kReads / 64});
    EXPECT_LE(loop_turns, size_t{kReads / 64 + 5});
    EXPECT_LT(*positions.rbegin() - *positions.begin(), 16U << 10);
}

TEST_P(CoroutineTransactions, HandlersKeepTheirTurnsAndTheirTransactionOverSuspensions) {
    handle(here_, "add", [&](const Call& call) -> awaitable<void> {
        co_await yield();
        co_await add(call, here_.store, std::string(call.payload()), 1);
    });
    handle(there_, "add twice", [&](Call call) -> awaitable<std::string> {
        co_await yield();
        co_await add(call, there_.store, "sum", 1);
        co_return co_await call.call(*there_.rpc, here_.address, "add", "sum") + "done";
    });
    Transaction transaction = node().begin();
    std::vector<std::future<std::string>> replies(20);
    for (auto& reply : replies)
        reply = asio::co_spawn(
            loop_, Context(transaction.tid()).call(*here_.rpc, there_.address, "add twice", ""),
            asio::use_future);
    for (auto& reply : replies) EXPECT_EQ(finish(reply), "done");
    run(with_asio::commit(transaction));
    EXPECT_EQ(value_at(here_, "sum"), "20");
    EXPECT_EQ(value_at(there_, "sum"), "20");
}

// The handlers own the transactions, lock in any order, and move between the loop's threads.
TEST_P(CoroutineTransactions, TransfersThatDeadlockAreRetriedAndEachCountsOnce) {
    constexpr int kTransfers = 60;
    std::atomic<int> attempts = 0;
    handle(there_, "count", [&](const Call& call) { return add(call, there_.store, "count", 1); });
    handle(here_, "move", [&](const Call& call) -> awaitable<void> {
        const std::string keys(call.payload());
        const auto body = [&](Context transfer) -> awaitable<void> {
            ++attempts;
            co_await add(transfer, here_.store, keys.substr(0, 1), -1);
            co_await add(transfer, here_.store, keys.substr(1), 1);
            co_await transfer.call(*here_.rpc, there_.address, "count", "");
        };
        co_await with_asio::run_transaction(node(), body);
    });
    // When it ends, three transfers each get one key and need another.
    Transaction gate = node().begin();
    must(here_.store.lock(gate.tid(), KeyRange::all(), LockMode::exclusive));
    std::mt19937_64 random(test::seed());
    std::map<char, int> expected;
    std::vector<std::future<std::string>> replies;
    for (int count = 0; count < kTransfers; ++count) {
        std::string keys = "abc";
        std::ranges::shuffle(keys, random);
        --expected[keys[0]];
        ++expected[keys[1]];
        replies.push_back(
            asio::co_spawn(loop_, Context().call(*there_.rpc, here_.address, "move", keys.erase(2)),
                           asio::use_future));
    }
    std::vector<std::jthread> threads(3);
    for (auto& thread : threads) thread = std::jthread([this] { loop_.run(); });
    EXPECT_TRUE(soon([&] { return attempts >= kTransfers; }));
    gate.abort();
    for (auto& reply : replies) EXPECT_NO_THROW(reply.get());
    loop_.stop();
    threads.clear();
    for (const auto& [key, sum] : expected) EXPECT_EQ(value_at(here_, {key}), std::to_string(sum));
    EXPECT_EQ(value_at(there_, "count"), std::to_string(kTransfers));
    EXPECT_GT(attempts, kTransfers);
}

TEST_P(CoroutineTransactions, AnotherThreadMayEndACoroutineWhileItsWaitIsBeingStarted) {
    std::atomic<bool> has_ended = false;
    auto start = [token = std::make_shared<int>(), &has_ended](const auto& done) {
        const auto is_ended = [&has_ended] { return has_ended.load(); };
        const std::weak_ptr<int> own_closure = token;
        done(Result<void>());
        EXPECT_TRUE(soon(is_ended));
        EXPECT_FALSE(own_closure.expired());
        return Result<PendingWait>();
    };
    asio::co_spawn(loop_, with_asio::result_of<void>(std::move(start)),
                   [&](const auto&, const auto&) { has_ended = true; });
    work_.reset();
    const std::jthread other([this] { loop_.run(); });
    loop_.run();
}

TEST_P(CoroutineTransactions, OnlyAnAbortThatARetryCanHelpIsRetried) {
    const Error lost = fail(Errc::aborted, "lost").value();
    const Error hopeless = fail(Errc::aborted, "lost" + std::string(kRetryCannotHelp)).value();
    const Error own = fail(program_errc(7), "no funds").value();
    int attempts = 0;
    Error last;
    const auto body = [&](Context context) -> with_asio::Async<int> {
        co_await context.put(here_.store, "key", "value");
        if (++attempts == 1) throw Error(lost);
        if (attempts == 2) throw Failure(lost);
        co_return fail(attempts == 3 ? lost : last);
    };
    run([&]() -> awaitable<void> {
        for (const Error* error : {&hopeless, &own}) {
            attempts = 0;
            last = *error;
            const Result<int> result = co_await as_result(with_asio::run_transaction(node(), body));
            EXPECT_EQ(result.error().message, error->message);
            EXPECT_EQ(attempts, 4);
        }
        last = lost;
        const auto tired =
            co_await as_result(with_asio::run_transaction(node(), body, milliseconds(20)));
        EXPECT_EQ(code_of(tired), Errc::aborted);
    });
    const auto throws = [&](Context context) -> awaitable<void> {
        co_await context.put(here_.store, "key", "value");
        throw std::out_of_range("no ore");
    };
    EXPECT_THROW(run(with_asio::run_transaction(node(), throws)), std::out_of_range);
    EXPECT_EQ(value_at(here_, "key"), "none");
}

TEST_P(CoroutineTransactions, AnErrorIsASystemErrorAndReachesTheCallerUnchanged) {
    const std::string too_long(KeyValueStore::kKeyBytesMax + 1, 'k');
    handle(there_, "throw", [&](const Call& call) { return call.erase(there_.store, too_long); });
    handle(there_, "return", [&](const Call&) -> with_asio::Async<std::string> {
        co_return fail(program_errc(7), "no funds");
    });
    Transaction transaction = node().begin();
    const Context context(transaction.tid());
    run([&]() -> awaitable<void> {
        try {
            co_await context.call(*here_.rpc, there_.address, "throw", "");
            ADD_FAILURE() << "the call has succeeded";
        } catch (const std::system_error& error) {
            EXPECT_EQ(error.code(), std::error_code(static_cast<int>(Errc::record_too_large),
                                                    with_asio::error_category()));
            EXPECT_TRUE(log_test::contains(error.what(), "is too long")) << error.what();
        }
        const auto commit = co_await as_result(with_asio::commit(transaction));
        EXPECT_EQ(code_of(commit), Errc::aborted);
        const auto reply =
            co_await as_result(Context().call(*here_.rpc, there_.address, "return", ""));
        EXPECT_EQ(code_of(reply), program_errc(7));
    });
}

// --- Cancellation -------------------------------------------------------------------------------

TEST_P(CoroutineTransactions, ATimerThatWinsARaceAbortsATransactionThatWaitsForALock) {
    using asio::experimental::awaitable_operators::operator||;
    const Transaction holder = node().begin();
    must(here_.store.put(holder.tid(), "held", ""));
    const auto body = [&](Context context) -> awaitable<void> {
        co_await context.put(here_.store, "own", "value");
        co_await context.put(here_.store, "held", "value");
    };
    run([&]() -> awaitable<void> {
        asio::steady_timer timer(loop_, milliseconds(5));
        const auto winner = co_await (with_asio::run_transaction(node(), body) ||
                                      timer.async_wait(asio::use_awaitable));
        EXPECT_EQ(winner.index(), 1U);
    });
    EXPECT_EQ(value_at(here_, "own"), "none");
}

TEST_P(CoroutineTransactions, ACancellationBeforeTheCommitAbortsAndIsNotRetried) {
    for (const bool is_lost : {false, true}) {
        int attempts = 0;
        const auto body = [&](Context context) -> awaitable<void> {
            ++attempts;
            co_await context.put(here_.store, "key", "value");
            cancellation_.emit(asio::cancellation_type::terminal);
            if (is_lost) throw Failure(fail(Errc::aborted, "lost").value());
        };
        auto ended = spawn(with_asio::run_transaction(node(), body));
        expect_cancelled(ended);
        EXPECT_EQ(attempts, 1);
        EXPECT_EQ(value_at(here_, "key"), "none");
    }
}

TEST_P(CoroutineTransactions, ACancellationDuringTheCommitDoesNotHideItsSuccess) {
    const auto body = [&](Context context) -> awaitable<void> {
        co_await context.put(here_.store, "key", "value");
        (void)must(here_.voter.enter(context.tid()));
    };
    auto asked = here_.voter.asked.get_future();
    auto ended = spawn(with_asio::run_transaction(node(), body));
    const Question question = finish(asked);
    cancellation_.emit(asio::cancellation_type::terminal);
    loop_.poll();
    EXPECT_FALSE(is_ready(ended));
    question.answer(Vote::volatile_state);
    EXPECT_NO_THROW(finish(ended));
    EXPECT_EQ(value_at(here_, "key"), "value");
}

// The program is told that the write was cancelled, as when a timer wins a race with it.
TEST_P(CoroutineTransactions, AWriteThatIsCancelledTooLateDoesNotCommit) {
    Transaction writer = node().begin();
    bool has_begun = false;
    auto ended = spawn([&]() -> awaitable<void> {
        has_begun = true;
        // It is suspended in the end, to yield, with a write that has been made.
        const Context context(writer.tid());
        for (;;) co_await context.put(here_.store, "key", "value");
    });
    while (!has_begun) loop_.poll_one();
    cancellation_.emit(asio::cancellation_type::terminal);
    expect_cancelled(ended);
    EXPECT_EQ(code_of(writer.commit()), Errc::aborted);
    EXPECT_EQ(value_at(here_, "key"), "none");
}

TEST_P(CoroutineTransactions, ACallIgnoresACancellationThatPromisesNoEffects) {
    for (const auto type : {asio::cancellation_type::total, asio::cancellation_type::partial}) {
        const std::string name = "keep " + std::to_string(static_cast<int>(type));
        const auto kept = std::make_shared<std::promise<RpcResponder>>();
        auto arrived = kept->get_future();
        must(there_.rpc->handle_async(name,
                                      [kept](const RpcResponder& call) { kept->set_value(call); }));
        auto ended = spawn([&]() -> awaitable<void> {
            co_await asio::this_coro::reset_cancellation_state(asio::enable_total_cancellation());
            co_await Context().call(*here_.rpc, there_.address, name, "");
        });
        const RpcResponder call = finish(arrived);
        cancellation_.emit(type);
        (void)call.respond("");
        type == asio::cancellation_type::total ? finish(ended) : expect_cancelled(ended);
    }
}

TEST_P(CoroutineTransactions, TheNodeClosesWhileABodyWaitsForALock) {
    asio::io_context stopped;
    const Transaction holder = node().begin();
    must(here_.store.put(holder.tid(), "held", ""));
    bool has_begun = false;
    const auto body = [&](Context context) -> awaitable<void> {
        has_begun = true;
        co_await context.put(here_.store, "held", "value");
        ADD_FAILURE() << "the loop has gone on";
    };
    asio::co_spawn(stopped, with_asio::run_transaction(node(), body), asio::detached);
    stopped.poll();
    EXPECT_TRUE(has_begun);
    here_.rpc.reset();
    EXPECT_FALSE(must(here_.store.snapshot()).get("held"));
}

}  // namespace
}  // namespace cinnabar::ipc_test
// NOLINTEND(clang-analyzer-core.CallAndMessage)
