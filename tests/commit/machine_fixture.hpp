// What the tests of one machine share: what it said last, and three lives of nodes.
#pragma once

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "commit/machine.hpp"

namespace cinnabar::commit {

inline constexpr NodeLife kHere{{1}, 1}, kThere{{2}, 1}, kElsewhere{{3}, 1};
inline constexpr ServiceId kTable{1};

// Of a node that was called once, from here.
inline Report report_of(const NodeLife& node, Vote vote, uint32_t serial = 1) {
    CallSet first;
    first.insert(1);
    return {.node = node, .serial = serial, .vote = vote, .heard = {{kHere, first}}};
}

// Keeps what was said last.
class Ears final : public Effects {
  public:
    Tid tid;
    std::optional<Refusal> refusal;
    std::optional<CallTag> tag;
    std::string alarmed;
    std::vector<std::pair<NodeId, Message>> sent;
    std::vector<Record> records;
    std::vector<Ending> told;
    std::optional<Outcome> outcome;
    Cause cause;
    uint32_t question = 0;
    Lsn waits_for;                     // the last message
    std::vector<Lsn> awaited_records;  // One for each message.
    bool log_full = false;
    bool is_forgotten = false;
    bool is_visible = false;

    void begun(const Tid& id) override { tid = id; }
    void tagged(const CallTag& call) override { tag = call; }
    void admitted(const CallTag& call) override { tag = call; }
    void handed_over(const Tid& id) override { tid = id; }
    void visible(const Tid&) override { is_visible = true; }
    void refused(const Tid&, Refusal why) override { refusal = why; }
    std::optional<Lsn> append(const Record& record) override {
        if (log_full) return {};
        records.push_back(record);
        return Lsn{64 * records.size()};
    }
    void force(Lsn) override {}
    void send(NodeId to, Message message, Lsn after) override {
        sent.emplace_back(to, message);
        waits_for = after;
        awaited_records.push_back(after);
    }
    void reply(const CallTag&, ReplyTag, Lsn) override {}
    void ask_vote(const Tid&, ServiceId, uint32_t number, bool) override { question = number; }
    void end(const Tid&, ServiceId, Ending how, Lsn) override { told.push_back(how); }
    void finished(const Tid&, Outcome how, Cause why, Lsn) override {
        outcome = how;
        cause = why;
    }
    void watch_deadline(const Tid&) override {}
    void retry_later(const Tid&) override {}
    void forgotten(const Tid&) override { is_forgotten = true; }
    void alarm(const Tid&, const char* what) override { alarmed = what; }
};

class MachineTest : public testing::Test {
  protected:
    // Nothing comes of it, and nothing changes.
    void ignores(const Event& event) {
        const std::string before = machine.dump();
        ears.sent.clear();
        machine.step(event, ears);
        EXPECT_EQ(machine.dump(), before);
        EXPECT_TRUE(ears.sent.empty());
    }
    Refusal refuses(const Event& event) {
        ears.refusal.reset();
        ignores(event);
        return ears.refusal.value();
    }
    void begin_with_a_service() {
        machine.step(Begin{}, ears);
        machine.step(Enter{ears.tid, kTable}, ears);
        machine.step(Leave{ears.tid, kTable}, ears);
    }

    Machine machine{Options{.self = kHere}};
    Ears ears;
};

}  // namespace cinnabar::commit
