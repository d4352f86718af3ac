// A node whose transactions another one coordinates, or takes part in, that says what the test
// says.
#pragma once

#include <atomic>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "fixture.hpp"
#include "node/opening.hpp"

namespace cinnabar::node_test {

using commit::CallTag;
using commit::ReplyTag;

// To a coordinator that never answers.
class Deaf final : public node::Transport {
  public:
    void send(NodeId, const commit::Message& message, uint64_t) override {
        inquiries += std::holds_alternative<commit::Inquiry>(message);
        const auto* unanswered = std::get_if<commit::Unanswered>(&message);
        if (unanswered != nullptr) answer = unanswered->answer;
    }
    void reply(const CallTag&, const ReplyTag&) override { ++replies; }
    std::atomic<int> inquiries{0}, replies{0};
    std::optional<commit::Answer> answer;  // that was given to it
};

// Accounts that look into the log what they have to undo.
class Undoing final : public Accounts {
  public:
    using Accounts::Accounts;
    int undone = 0;
    std::function<void(const Tid&)> when_asked;

  private:
    std::optional<Vote> vote(const Question& question) override {
        if (when_asked) when_asked(question.tid());
        return Accounts::vote(question);
    }
    void end(const Tid& tid, Ending how) override {
        must(read_back(tid, [&](const Written&) { ++undone; }));
        Accounts::end(tid, how);
    }
};

// A node whose transactions a node that never answers coordinates.
struct Doubtful {
    // `others` are services that write nothing, and release nothing.
    Doubtful(const std::filesystem::path& path, const OpenOptions& options,
             std::vector<Service*> others = {}, bool restored = false) {
        others.push_back(&accounts);
        manager = must(node::open_manager(
            must(Log::open(path, options)),
            {.id = {1},
             .restored = restored,
             .services = others,
             .on_alarm = [this](const std::string& what) { alarms += what + "\n"; }},
            {.transport = &deaf}));
    }

    // It is called for a transaction, adds to an account, and votes on the reply.
    Tid vote(uint64_t sequence, int32_t amount = 1, uint32_t number = 1) {
        return serve(sequence, number, EarlyVote::always,
                     [&](const Tid& tid) { must(accounts.add(tid, 1, amount)); });
    }
    // The same, with whatever the handler does.
    template <class Handler>
    Tid serve(uint64_t sequence, uint32_t number, EarlyVote early, const Handler& handler) {
        const Tid tid{kCoordinator, sequence};
        const node::Call call{{tid, kCoordinator, manager->life(), number, kCoordinator},
                              std::chrono::hours(1)};
        must(manager->remote().admit(call));
        handler(tid);
        manager->remote().leave(call.tag, early);
        return tid;
    }

    // Commits a transaction of its own, of which the other node is owed the outcome.
    Tid commit_there() {
        node::Branch& branch = manager->begin({});
        const Tid tid = branch.tid;
        const node::Call call = must(manager->remote().make_call(tid, kCoordinator, true));
        commit::Report vote{.node = kCoordinator, .serial = 1, .vote = Vote::recoverable};
        vote.heard = {{manager->life(), {}}};
        vote.heard.front().calls.insert(1);
        manager->remote().call_returned(call.tag, ReplyTag{.reports = {vote}});
        EXPECT_EQ(must(manager->finish(branch, true)).outcome, Outcome::committed);
        return tid;
    }

    static constexpr NodeLife kCoordinator{{2}, 1};
    Deaf deaf;
    std::string alarms;
    Undoing accounts{"accounts"};
    std::unique_ptr<node::Manager> manager;
};

}  // namespace cinnabar::node_test
