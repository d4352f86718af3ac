// The words of a transaction's end: how a service takes part, what it votes, what becomes of it all
// and why. Classes and votes are QuickSilver's (IBM, 1988): each service pays for the recovery that
// it needs, and for no more.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "cinnabar/tid.hpp"
#include "cinnabar/types.hpp"

namespace cinnabar {

// How a service takes part; declared with the service.
enum class ServiceClass : uint8_t {
    stateless,  // is told nothing
    immediate,  // one-phase: told that the end begins, where its node hears of that before the
                // outcome; else, and who joins later, the outcome
    standard,   // one-phase: told the outcome
    delayed,    // one-phase: told the outcome after all others of its node are through with it
    two_phase,  // votes, and is told the outcome if its vote depends on it
};

// Up to `abort` they are in order of strength: a node's vote is the strongest of its services'.
enum class Vote : uint8_t {
    none,            // not asked yet, or asked on a reply and not ready
    read_only,       // whatever the outcome is: nothing to undo, nothing to keep
    volatile_state,  // must hear the outcome; has nothing that would survive a crash
    recoverable,     // can go either way, also after a crash
    abort,           // will not keep its part
    // As `volatile_state`, for a participant that only releases locks at the end, whatever the
    // outcome is. If no participant of a transaction needs more, its commit is not logged. After a
    // failure, Service::end may therefore receive `lost` in place of the outcome. As an early vote
    // it counts as `none`, because the transaction may still take locks elsewhere.
    only_locks,
};

// May a node vote on the reply to a call, before it is asked? It saves two messages, and a force of
// its log on the way of the reply.
enum class EarlyVote : uint8_t {
    off,
    leaf,  // if the node has called nobody
    always,
};

enum class Outcome : uint8_t { undecided, committed, aborted };

// What a service is told of the end.
enum class Ending : uint8_t {
    begins,  // to the class `immediate`: nobody has voted yet
    committed,
    aborted,
    lost,  // nobody is left who would tell, and nothing of the transaction depends on this service:
           // it drops what it has of it, as a crash would
};

// Why a transaction aborted, or why its outcome is not known.
enum class Reason : uint8_t {
    none,
    requested,       // by its owner
    refused,         // a service voted abort
    owner_lost,      // the owner's process or node is gone
    node_lost,       // a node is gone, with calls that no durable vote covers
    restarted,       // a node lost what it had done
    unsettled,       // calls and votes do not fit, after several rounds
    deadline,        // the transaction's time was over
    no_coordinator,  // somebody needs the outcome, and nobody who has a log was there to keep it
    log_full,        // a vote or an outcome could not be written
    log_failed,      // the outcome was written and not made durable: the log, opened again, has it
    unknown,         // whoever should coordinate knows nothing of it
    operated,        // an operator decided for a node that could not ask
    call_failed,     // A call to that node has failed, and may have written there.
};

struct Cause {
    Reason reason = Reason::none;
    NodeId node;             // where
    ServiceId service = {};  // of that node, where one is to blame

    explicit operator bool() const { return reason != Reason::none; }
    friend bool operator==(const Cause&, const Cause&) = default;
};

std::string_view name_of(ServiceClass value);
std::string_view name_of(Vote value);
std::string_view name_of(Outcome value);
std::string_view name_of(Ending value);
std::string_view name_of(Reason value);
// "deadline at 1, service 3"; empty: none.
std::string text_of(const Cause& cause);

}  // namespace cinnabar
