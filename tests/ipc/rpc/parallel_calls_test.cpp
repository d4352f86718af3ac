// Calls that one transaction has in flight together.
#include <latch>

#include "cinnabar/files.hpp"
#include "cinnabar/memory.hpp"
#include "cinnabar/retry.hpp"
#include "members.hpp"

namespace cinnabar::ipc_test {
namespace {

class ParallelCalls : public StoreNodes {
  protected:
    void SetUp() override {
        StoreNodes::SetUp();
        owner_ = start(1, {2, 3, 4});
        bank_ = start(2, {1, 3});
        audit_ = start(3, {1, 2, 4});
        // If two nodes dial each other at once, the higher one gives up its session. That would
        // abort a transaction that has reached it by way of the third node.
        const auto connect = [](const StoreNode& higher, const StoreNode& lower) {
            must(higher.rpc->wait_for(lower.address, milliseconds(60'000)));
        };
        connect(*bank_, *owner_);
        connect(*audit_, *owner_);
        connect(*audit_, *bank_);
    }
    void TearDown() override {
        owner_.reset();
        bank_.reset();
        audit_.reset();
        StoreNodes::TearDown();
    }

    // Has so many calls in flight together, and returns the first error.
    Done in_flight(StoreNode& from, StoreNode& at, int count,
                   const std::function<Done(int)>& body) {
        std::deque<RpcCall> calls;
        for (int i = 0; i < count; ++i)
            calls.push_back(start_call(from, at, [&body, i] { return body(i); }));
        Done done;
        for (RpcCall& one : calls)
            if (auto reply = one.wait(); !reply && done) done = fail(reply.error());
        return done;
    }
    Done commit(const std::function<Done()>& body, milliseconds deadline = milliseconds(120'000)) {
        Transaction transaction = owner_->node().begin(deadline);
        const Attachment attached(transaction.tid());
        return body().and_then([&] { return transaction.commit(); });
    }
    Done commit_calls(int count, const std::function<Done(int)>& body) {
        return commit([&] { return in_flight(*owner_, *bank_, count, body); });
    }
    // Appends a letter to a value at the bank, with one call that reads and one that writes.
    Done append_in_two_calls(StoreNode& from, LockMode mode = LockMode::exclusive) {
        std::string old;
        const auto read = [&] {
            return bank_->store.lock(current_tid(), "text", mode)
                .and_then([&] { return bank_->store.get(current_tid(), "text"); })
                .map([&](const std::string& value) { old = value; });
        };
        return call(from, *bank_, read).and_then([&] {
            std::this_thread::sleep_for(milliseconds(2));
            return call(from, *bank_,
                        [&] { return bank_->store.put(current_tid(), "text", old + "x"); });
        });
    }
    static Done meet(std::latch& all) {
        all.arrive_and_wait();
        return {};
    }

    std::unique_ptr<StoreNode> owner_, bank_, audit_;
};
INSTANTIATE_TEST_SUITE_P(Ipc, ParallelCalls, testing::Values(log_test::kCacheLine),
                         log_test::medium_name);

TEST_P(ParallelCalls, RunInTurnOnTheSameKeyOrRange) {
    must(commit_calls(40, [&](int i) {
        return bank_->increment(i % 2 == 0 ? KeyRange("sum") : KeyRange::with_prefix("sum"));
    }));
    EXPECT_EQ(bank_->value("sum"), "40");
}

TEST_P(ParallelCalls, RunTogetherOnOtherKeysAndAsReaders) {
    std::latch all(8);
    must(commit_calls(8, [&](int i) {
        return bank_->store.get(current_tid(), "rate").and_then([&](const std::string&) {
            return bank_->increment(std::to_string(i), [&] { return meet(all); });
        });
    }));
    EXPECT_EQ(bank_->value("7"), "1");
}

TEST_P(ParallelCalls, RunInTurnWhenTheyComeFromDifferentNodes) {
    const auto deposit = [&] { return bank_->increment("sum"); };
    must(commit([&] {
        RpcCall indirect = start_call(*owner_, *audit_, [&] {
            return in_flight(*audit_, *bank_, 10, [&](int) { return deposit(); });
        });
        must(in_flight(*owner_, *bank_, 10, [&](int) { return deposit(); }));
        return indirect.wait().map([](const std::string&) {});
    }));
    EXPECT_EQ(bank_->value("sum"), "20");
}

TEST_P(ParallelCalls, ACallThatComesBackIsPartOfItsCaller) {
    const auto from_afar = [&](const std::function<Done()>& body) {
        return call(*bank_, *audit_, [&] {
            return call(*audit_, *owner_, [&] { return call(*owner_, *bank_, body); });
        });
    };
    // It does not wait for its caller's keys.
    must(commit_calls(6, [&](int) {
        return bank_->increment("a").and_then(
            [&] { return from_afar([&] { return bank_->increment("a"); }); });
    }));
    EXPECT_EQ(bank_->value("a"), "12");
    // Its keys stay with its caller.
    must(commit_calls(6, [&](int) {
        const Tid tid = current_tid();
        std::string old;
        must(from_afar([&] {
            must(bank_->store.lock(tid, "b", LockMode::exclusive));
            old = must(bank_->store.get(tid, "b"));
            return Done();
        }));
        return bank_->store.put(tid, "b", old + "x");
    }));
    EXPECT_EQ(bank_->value("b"), "xxxxxx");
}

TEST_P(ParallelCalls, CallsThatComeBackTogetherRunInTurn) {
    must(commit_calls(
        20, [&](int) { return call(*bank_, *owner_, [&] { return owner_->increment("sum"); }); }));
    EXPECT_EQ(owner_->value("sum"), "20");
    must(commit_calls(1, [&](int) {
        must(bank_->increment("sum"));
        return in_flight(*bank_, *audit_, 20, [&](int) {
            return call(*audit_, *bank_, [&] { return bank_->increment("sum"); });
        });
    }));
    EXPECT_EQ(bank_->value("sum"), "21");
}

TEST_P(ParallelCalls, KeepTheKeysThatTheirCallsHaveUsedAtOtherNodes) {
    const auto shop = start(4, {2, 3});
    must(commit([&] {
        RpcCall other = start_call(*owner_, *shop, [&] { return append_in_two_calls(*shop); });
        must(in_flight(*owner_, *audit_, 20, [&](int) { return append_in_two_calls(*audit_); }));
        return other.wait().map([](const std::string&) {});
    }));
    EXPECT_EQ(bank_->value("text"), std::string(21, 'x'));
    // The read and the write are two levels below the handler that they belong to.
    must(commit([&] {
        return in_flight(*owner_, *shop, 10, [&](int) {
            const Tid tid = current_tid();
            std::string old;
            const auto far_away = [&](const std::function<Done()>& body) {
                return call(*shop, *audit_, [&] { return call(*audit_, *bank_, body); });
            };
            must(far_away([&] {
                must(bank_->store.lock(tid, "far", LockMode::exclusive));
                old = must(bank_->store.get(tid, "far"));
                return Done();
            }));
            return far_away([&] { return bank_->store.put(tid, "far", old + "x"); });
        });
    }));
    EXPECT_EQ(bank_->value("far"), std::string(10, 'x'));
}

TEST_P(ParallelCalls, ThatReadAtAnotherNodeBeforeTheyWriteCommitInARetry) {
    must(run_transaction(owner_->node(), [&](const Tid&) {
        return in_flight(*owner_, *audit_, 20,
                         [&](int) { return append_in_two_calls(*audit_, LockMode::shared); });
    }));
    EXPECT_EQ(bank_->value("text"), std::string(20, 'x'));
}

TEST_P(ParallelCalls, ThatUseTwoNodesInOppositeOrdersAbortAndTheirRetryCommits) {
    const auto shop = start(4, {});
    std::latch both(2);
    std::vector<Done> attempts;
    must(run_transaction(owner_->node(), [&](const Tid&) {
        return attempts.emplace_back(in_flight(*owner_, *audit_, 2, [&](int i) {
            const auto add = [&](StoreNode& at) {
                return call(*audit_, at, [&] { return at.increment("sum"); });
            };
            return add(i == 0 ? *bank_ : *shop).and_then([&] {
                if (attempts.empty()) both.arrive_and_wait();
                return add(i == 0 ? *shop : *bank_);
            });
        }));
    }));
    ASSERT_EQ(attempts.size(), 2);
    EXPECT_EQ(code_of(attempts[0]), Errc::aborted);
    EXPECT_EQ(bank_->value("sum") + shop->value("sum"), "22");
}

TEST_P(ParallelCalls, WaitForASlowHandlerAtAnotherNode) {
    std::atomic<int> finished = 0;
    must(commit([&] {
        return in_flight(*owner_, *audit_, 3, [&](int) {
            must(append_in_two_calls(*audit_));
            if (finished++ == 0) std::this_thread::sleep_for(milliseconds(1200));
            return append_in_two_calls(*audit_);
        });
    }));
    EXPECT_EQ(bank_->value("text"), "xxxxxx");
}

TEST_P(ParallelCalls, AbortIfAHandlerHasAbandonedItsCall) {
    std::latch has_begun(1), has_returned(1), has_written(1);
    const Done done = commit([&] {
        must(call(*owner_, *audit_, [&] {
            const RpcCall abandoned = start_call(*audit_, *bank_, [&] {
                must(bank_->increment("sum"));
                has_begun.count_down();
                has_returned.wait();
                has_written.count_down();
                return Done();
            });
            has_begun.wait();
            return Done();
        }));
        has_returned.count_down();
        has_written.wait();
        return call(*owner_, *bank_, [&] { return bank_->increment("sum"); });
    });
    EXPECT_EQ(code_of(done), Errc::aborted);
    EXPECT_EQ(bank_->value("sum"), bank_->value("never written"));
}

TEST_P(ParallelCalls, StopWaitingWhenTheTransactionEnds) {
    std::latch has_turn(1), has_failed(1);
    std::promise<Done> waited;
    Transaction transaction = owner_->node().begin(milliseconds(120'000));
    const Attachment attached(transaction.tid());
    const RpcCall holder = start_call(*owner_, *bank_, [&] {
        return bank_->increment("sum", [&] {
            has_turn.count_down();
            has_failed.wait();
            return Done();
        });
    });
    has_turn.wait();
    const RpcCall waiter = start_call(*owner_, *bank_, [&] {
        waited.set_value(bank_->increment("sum"));
        has_failed.count_down();
        return Done();
    });
    // An operator sees the wait like one for any other lock.
    EXPECT_TRUE(soon([&] { return bank_->node().counters().lock_requests_waiting == 1; }));
    const auto wait = bank_->node().transactions().at(0).lock_waits.at(0);
    EXPECT_EQ(wait.key, "sum");
    EXPECT_EQ(wait.holders, std::vector{transaction.tid()});
    transaction.abort();
    EXPECT_FALSE(waited.get_future().get());
    bank_.reset();  // It waits for the handlers.
}

// With several handlers it is unknown whose thread has called, and the first attempt may abort.
TEST_P(ParallelCalls, AHandlersOwnThreadAndItsCallsWorkForIt) {
    const auto handler = [&](int) {
        const auto in_thread = [&, tid = current_tid()] {
            const Attachment attached(tid);
            return bank_->increment("sum").and_then([&] {
                return call(*bank_, *audit_, [&] {
                    return call(*audit_, *bank_, [&] { return bank_->increment("sum"); });
                });
            });
        };
        return bank_->increment("sum").and_then(
            [&] { return std::async(std::launch::async, in_thread).get(); });
    };
    must(commit_calls(1, handler));
    must(run_transaction(owner_->node(),
                         [&](const Tid&) { return in_flight(*owner_, *bank_, 4, handler); }));
    EXPECT_EQ(bank_->value("sum"), "15");
}

TEST_P(ParallelCalls, AWaitUnderAMutexOfTheProgramAbortsOnlyOnce) {
    std::mutex mutex;
    std::promise<void> has_turn, has_mutex;
    const auto guarded = [&] {
        const std::lock_guard lock(mutex);
        return bank_->increment("sum");
    };
    Transaction attempt = owner_->node().begin(milliseconds(4000));
    {
        const Attachment attached(attempt.tid());
        const Done done = in_flight(*owner_, *bank_, 2, [&](int i) {
            if (i == 0) {
                must(guarded());
                has_turn.set_value();
                has_mutex.get_future().wait();
                return guarded();
            }
            has_turn.get_future().wait();
            const std::lock_guard lock(mutex);
            has_mutex.set_value();
            return bank_->increment("sum");
        });
        ASSERT_EQ(code_of(done), Errc::aborted);
        EXPECT_TRUE(log_test::contains(done.error().message, "holding a mutex"));
    }
    attempt.abort();
    must(commit_calls(10, [&](int) { return guarded().and_then(guarded); }));
    EXPECT_EQ(bank_->value("sum"), "20");
}

TEST_P(ParallelCalls, ThatCannotBeOrderedAbortEvenIfTheHandlersIgnoreIt) {
    std::latch both(2);
    std::array<Done, 2> results;
    const Done done = commit_calls(2, [&](int i) {
        must(bank_->increment(i == 0 ? "a" : "b", [&] { return meet(both); }));
        results.at(static_cast<size_t>(i)) = bank_->increment(i == 0 ? "b" : "a");
        return Done();
    });
    EXPECT_EQ(code_of(done), Errc::aborted);
    for (const Done& result : results) {
        ASSERT_EQ(code_of(result), Errc::aborted);
        EXPECT_TRUE(log_test::contains(result.error().message, "cannot run in turn"));
    }
    EXPECT_EQ(bank_->value("a"), "");
    EXPECT_EQ(bank_->node().counters().deadlocks.at("turns"), 1);
}

TEST_P(ParallelCalls, TheRetryAfterADeadlockRunsThemOneAtATime) {
    std::latch all(10);
    int attempts = 0;
    must(run_transaction(owner_->node(), [&](const Tid& tid) {
        return in_flight(*owner_, *bank_, 10, [&, is_first = ++attempts == 1](int) {
            return bank_->store.get(tid, "sum").and_then([&](const std::string& old) {
                is_first ? all.arrive_and_wait() : std::this_thread::sleep_for(milliseconds(2));
                return bank_->store.put(tid, "sum", old + "x");
            });
        });
    }));
    EXPECT_EQ(attempts, 2);
    EXPECT_EQ(bank_->value("sum"), std::string(10, 'x'));
}

TEST_P(ParallelCalls, ADeadlockAcrossNodesAbortsBeforeTheDeadline) {
    std::latch both(2);
    const auto cross = [&](StoreNode& here, StoreNode& there) {
        return [&] {
            // The handler takes its turn only after it has started its call.
            RpcCall started = start_call(here, there, [&] {
                both.wait();
                return there.increment("a");
            });
            must(here.increment("a", [&] { return meet(both); }));
            return started.wait().map([](const std::string&) {});
        };
    };
    std::string errors;
    const Done done = commit([&] {
        std::array calls{start_call(*owner_, *bank_, cross(*bank_, *audit_)),
                         start_call(*owner_, *audit_, cross(*audit_, *bank_))};
        for (RpcCall& one : calls)
            if (const auto reply = one.wait(); !reply) errors += reply.error().message;
        return Done();
    });
    EXPECT_EQ(code_of(done), Errc::aborted);
    EXPECT_TRUE(log_test::contains(errors, "deadlock across nodes")) << errors;
}

TEST_P(ParallelCalls, WaitForAHandlerWhoseOwnCallIsSlow) {
    const auto shop = start(4, {2});
    std::atomic<int> audits = 0;
    const auto audit = [&] {
        if (audits++ == 0) std::this_thread::sleep_for(milliseconds(1400));
        return Done();
    };
    const auto pay = [&] {
        return bank_->increment("sum", [&] { return call(*bank_, *audit_, audit); });
    };
    must(commit([&] {
        return in_flight(*owner_, *shop, 3, [&](int i) {
            return shop->increment(std::to_string(i), [&] { return call(*shop, *bank_, pay); });
        });
    }));
    EXPECT_EQ(bank_->value("sum"), "3");
}

TEST_P(ParallelCalls, TheDeadlineIsNamedToTheCallerAndToTheHandler) {
    must(commit_calls(1, [](int) { return Done(); }));  // The nodes have met.
    std::promise<Done> late;
    const std::function<Done(int)> body = [&](int) {
        Done done;
        soon([&] { return !(done = bank_->increment("sum")); });
        late.set_value(done);
        return done;
    };
    std::future<Done> of_handler = late.get_future();
    const auto call_and_outwait = [&] {
        Done done = in_flight(*owner_, *bank_, 1, body);
        of_handler.wait();  // Otherwise the owner's own abort may come before its timer.
        return done;
    };
    const Done done = commit(call_and_outwait, milliseconds(1000));
    for (const Done& result : {done, of_handler.get()}) {
        ASSERT_FALSE(result);
        EXPECT_TRUE(log_test::contains(result.error().message, "deadline"))
            << result.error().message;
    }
    bank_.reset();  // It waits for the handler.
}

TEST_P(ParallelCalls, RunInTurnOnFilesAndOnMemory) {
    std::filesystem::create_directory(file_at("folder"));
    TransactionalFiles files("files", file_at("folder"));
    RecoverableMemory memory("memory", {.regions = {{file_at("region"), 4096}}});
    const auto server = start(4, {}, {.services = {&files, &memory}});
    auto& count = *reinterpret_cast<int*>(memory.region().data());
    const auto add_to_file = [&](int) {
        const Tid tid = current_tid();
        const std::string old = must(files.read_for_update(tid, "count"));
        std::this_thread::sleep_for(milliseconds(2));
        return files.write(tid, "count", old + "x");
    };
    const auto add_to_memory = [&](int) {
        return memory.edit(current_tid()).and_then([&](MemoryEdit edit) {
            must(edit.declare(count));
            std::this_thread::sleep_for(milliseconds(2));
            ++count;
            return edit.finish();
        });
    };
    must(commit([&] {
        must(call(*owner_, *server, [&] { return files.create(current_tid(), "count", ""); }));
        must(in_flight(*owner_, *server, 10, add_to_file));
        must(in_flight(*owner_, *server, 10, add_to_memory));
        return call(*owner_, *server, [&] {
            EXPECT_EQ(must(files.read(current_tid(), "count")), std::string(10, 'x'));
            EXPECT_EQ(count, 10);
            return Done();
        });
    }));
}

}  // namespace
}  // namespace cinnabar::ipc_test
