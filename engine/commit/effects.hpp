// What the protocol asks of the world around it. node/ does it with a log, timers and a transport;
// tests write it down.
//
// Whatever must not be seen before a record is durable names the LSN of that record (`after`): the
// driver holds it back until then. LSN 0: nothing to wait for. So a force that was left out shows
// in what the effect says, and not only after a crash.
#pragma once

#include <cstdint>
#include <optional>

#include "commit/protocol.hpp"

namespace cinnabar::commit {

// Why a request of this node, a call or a message to it cannot be.
enum class Refusal : uint8_t {
    unknown,     // no such transaction here
    not_owner,   // it began elsewhere
    calls_open,  // calls of it are open, or handlers run: wait for them
    ending,      // commit was asked for, or it has ended
    duplicate,   // the call was delivered before
    log_full,    // it could not be written down
    unnamed,     // it has no coordinator yet, who would hear who owns it
    undecided,   // nobody knows here how it ends
    restarted,   // a node has lost what it had done, or the call was meant for an earlier life
    stranger,    // it is not for whoever sent the message to say that of the transaction
};

class Effects {
  public:
    Effects() = default;
    Effects(const Effects&) = default;
    Effects& operator=(const Effects&) = default;
    virtual ~Effects() = default;

    // Answers, within the step, to Begin, MakeCall and CallArrived, and to what cannot be.
    virtual void begun(const Tid& tid) = 0;
    virtual void tagged(const CallTag& tag) = 0;
    virtual void admitted(const CallTag& tag) = 0;
    virtual void refused(const Tid& tid, Refusal why) = 0;

    // This node's process owns the transaction from here on: it was handed over.
    virtual void handed_over(const Tid& tid) = 0;

    // Appends a record, lazily. Nothing: the log is full, and holds nothing of it. Who takes a
    // Prepared keeps room for its outcome.
    virtual std::optional<Lsn> append(const Record& record) = 0;
    virtual void force(Lsn lsn) = 0;

    virtual void send(NodeId to, Message message, Lsn after) = 0;
    virtual void reply(const CallTag& call, ReplyTag reply, Lsn after) = 0;

    // To a service. The answer is VoteGiven with this question's number. Early: it may answer
    // `none`. Nothing else is said to the service about this transaction until it has answered.
    virtual void ask_vote(const Tid& tid, ServiceId service, uint32_t question, bool early) = 0;
    // To a service. It is through with it when EndDone comes.
    virtual void end(const Tid& tid, ServiceId service, Ending how, Lsn after) = 0;
    // To the owner's process. Undecided: the deadline has passed, and nobody could say.
    virtual void finished(const Tid& tid, Outcome outcome, Cause cause, Lsn after) = 0;
    // The driver keeps a commit from the owner's process while Transaction::awaits_applies().
    // This says that the wait has ended.
    virtual void visible(const Tid& tid) = 0;

    // Asks for DeadlinePassed when the transaction's time is over, and for RetryDue after a while,
    // longer each time.
    virtual void watch_deadline(const Tid& tid) = 0;
    virtual void retry_later(const Tid& tid) = 0;
    // Nothing of the transaction is left at this node when this returns.
    virtual void forgotten(const Tid& tid) = 0;
    // What the protocol cannot lead to, and changes nothing; or what an operator has to know.
    virtual void alarm(const Tid& tid, const char* what) = 0;
};

std::string_view name_of(Refusal value);

}  // namespace cinnabar::commit
