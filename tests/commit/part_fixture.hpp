// The fixture for unit tests of a transaction's parts: a Step whose effects are recorded as text.
#pragma once

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "commit/describe.hpp"
#include "commit/step.hpp"

namespace cinnabar::commit {

class PartTest : public testing::Test, private Effects {
  protected:
    using Lines = std::vector<std::string>;

    static constexpr NodeLife kSelf{{1}, 1}, kSecond{{2}, 1}, kThird{{3}, 1};
    static constexpr NodeLife kSecondRestarted{{2}, 2}, kDecisionRegister{{9}, 1};
    static constexpr NodeLife kLogless{{NodeId::kWithoutLog | 4}, 1};
    static constexpr ServiceId kFiles{1}, kLocks{2};

    // These return the line that the corresponding effect records.
    static std::string sent(const NodeLife& to, const Message& message, Lsn after = {}) {
        return "to " + std::to_string(to.node.value) + ": " + describe(message) + when(after);
    }
    static std::string logged(const Record& record) { return "log " + describe(record); }

    // Returns the effects since the last call.
    Lines effects() { return std::exchange(lines_, {}); }

    const Tid tid{kSelf, 1};
    Options options{.self = kSelf};
    uint32_t serial = 0;
    bool log_full = false;
    const Step step{tid, options, serial, *this};

  private:
    static std::string when(Lsn after) {
        return after.value == 0 ? "" : " after " + std::to_string(after.value);
    }

    // The records get the LSNs 1, 2, 3 and so on.
    std::optional<Lsn> append(const Record& record) override {
        if (log_full) return {};
        lines_.push_back(logged(record));
        return Lsn{++records_};
    }
    void force(Lsn lsn) override { lines_.push_back("force " + std::to_string(lsn.value)); }
    void send(NodeId to, Message message, Lsn after) override {
        lines_.push_back(sent({to}, message, after));
    }
    void ask_vote(const Tid&, ServiceId id, uint32_t, bool early) override {
        lines_.push_back("ask " + std::to_string(id.value) + (early ? " early" : ""));
    }
    void end(const Tid&, ServiceId id, Ending how, Lsn after) override {
        lines_.push_back("notify " + std::to_string(id.value) + " " + std::string(name_of(how)) +
                         when(after));
    }
    void retry_later(const Tid&) override { lines_.emplace_back("retry"); }
    void alarm(const Tid&, const char*) override { lines_.emplace_back("alarm"); }

    // Only Transaction and Machine cause these effects.
    void begun(const Tid&) override { ADD_FAILURE(); }
    void tagged(const CallTag&) override { ADD_FAILURE(); }
    void admitted(const CallTag&) override { ADD_FAILURE(); }
    void refused(const Tid&, Refusal) override { ADD_FAILURE(); }
    void handed_over(const Tid&) override { ADD_FAILURE(); }
    void visible(const Tid&) override { ADD_FAILURE(); }
    void reply(const CallTag&, ReplyTag, Lsn) override { ADD_FAILURE(); }
    void finished(const Tid&, Outcome, Cause, Lsn) override { ADD_FAILURE(); }
    void watch_deadline(const Tid&) override { ADD_FAILURE(); }
    void forgotten(const Tid&) override { ADD_FAILURE(); }

    Lines lines_;
    uint64_t records_ = 0;
};

// Returns the edge to `node` that consists of call number 1.
inline Edge first_call_with(const NodeLife& node) {
    Edge edge{node, {}};
    edge.calls.insert(1);
    return edge;
}

}  // namespace cinnabar::commit
