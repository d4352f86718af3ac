// Fixtures for the unit tests of the manager's parts: a manual clock, a recording transport, and
// the parts wired together without a manager.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "log/fixture.hpp"
#include "node/log/checkpoints.hpp"
#include "node/log/records.hpp"
#include "node/participants/participant_log.hpp"
#include "node/stepper.hpp"

namespace cinnabar::node::parts_test {

using log_test::code_of;
using log_test::contains;
using log_test::must;
using std::chrono::milliseconds;

inline constexpr NodeLife kSelf{{1}, 1};
inline constexpr NodeLife kPeer{{2}, 1};

// Runs tasks only in advance(), in the calling thread.
class ManualExecutor final : public Executor {
  public:
    Time now() const override { return now_; }
    void run_at(Time when, std::function<void()> task) override {
        tasks_.emplace(when, std::move(task));
    }

    void advance(milliseconds time) {
        const Time until = now_ + time;
        while (!tasks_.empty() && tasks_.begin()->first <= until) {
            const auto task = tasks_.extract(tasks_.begin());
            now_ = std::max(now_, task.key());
            task.mapped()();
        }
        now_ = until;
    }
    size_t scheduled() const { return tasks_.size(); }

  private:
    Time now_ = Time{} + std::chrono::hours(1);
    std::multimap<Time, std::function<void()>> tasks_;
};

class RecordingTransport final : public Transport {
  public:
    void send(NodeId, const commit::Message& message, uint64_t) override {
        sent.push_back(commit::subject_of(message));
    }
    void reply(const commit::CallTag&, const commit::ReplyTag&) override {}

    std::vector<Tid> sent;
};

// A participant that does what the test has stored in it.
class Scripted final : public Service {
  public:
    explicit Scripted(std::string name, Keeps keeps = Keeps::records,
                      ServiceClass role = ServiceClass::two_phase)
        : Service(std::move(name), role, keeps) {}

    std::function<std::optional<Vote>()> on_vote = [] { return Vote::recoverable; };
    std::function<void(Ending)> on_end = [](Ending) {};
    std::optional<std::vector<std::byte>> checkpoint;
    std::vector<std::pair<Tid, Outcome>> replayed;

  private:
    std::optional<Vote> vote(const Question&) override { return on_vote(); }
    void end(const Tid&, Ending how) override { on_end(how); }
    Result<void> recover(Replay& replay) override {
        checkpoint = replay.checkpoint();
        while (const auto record = must(replay.next()))
            replayed.emplace_back(record->tid, record->outcome);
        return {};
    }
};

struct Parts {
    explicit Parts(std::optional<NodePool> pool = {}, std::vector<Service*> services = {})
        : options{.services = std::move(services),
                  .on_alarm = [this](const std::string& text) { alarms.push_back(text); },
                  .on_notice = [this](const std::string& text) { notices.push_back(text); }},
          table({.self = pool ? pool->life() : kSelf}),
          log(std::move(pool), mutex, executor, reporter) {}

    std::vector<std::string> alarms, notices;
    NodeOptions options;
    NodeMutex mutex;
    ManualExecutor executor;
    RecordingTransport transport;
    Reporter reporter{options};
    Sharded<NodeStats> stats;
    Sharded<OutcomeCache> outcomes{kSelf.node};
    TransactionTable table;
    NodeLog log;
    TimerQueue timers{executor, [](Time) {}};
    AckQueue acks{executor, transport, log};
    Admission admission{kSelf.node, 2, executor, reporter};
    Participants participants{options, mutex, executor, reporter, table, log, admission};
    ParticipantLog participant_log{mutex, table, log, participants};
    Checkpoints checkpoints{mutex, table, log, participants};
    SpaceReclaimer space;
    Stepper stepper{{mutex, table, log, outcomes, acks, timers, admission, participants, stats,
                     executor, transport, reporter, space, nullptr}};
};

inline commit::Prepared prepared(const Tid& tid, const std::vector<ServiceId>& services = {}) {
    return {tid, kPeer, {.node = kSelf, .serial = 1, .vote = Vote::recoverable}, services};
}

class PartsOnPool : public log_test::LogTest {
  protected:
    void SetUp() override {
        LogTest::SetUp();
        create(64 << 10);
    }

    // Closes the pool if it is open, and opens it for a new incarnation. Does not recover.
    Parts& reopen(std::vector<Service*> services = {}) {
        parts_.reset();
        parts_ =
            std::make_unique<Parts>(must(NodePool::claim(open(), kSelf.node)), std::move(services));
        must(parts_->participants.register_all());
        return *parts_;
    }

  private:
    std::unique_ptr<Parts> parts_;
};

inline auto in_memory() {
    return testing::Values(log_test::kCacheLine);
}

}  // namespace cinnabar::node::parts_test
