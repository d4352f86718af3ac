// What the protocol can be made to do wrong, by name: the simulation must notice each. One mutant
// is one line in the source that asks mutant(...). Where the protocol is shipped the answer is
// false when it is compiled, and nothing of this is left.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <string_view>

namespace cinnabar::commit {

// X(name): every mutant once; the enumeration and the names come from this list.
#define CNB_COMMIT_MUTANTS(X)                                                                \
    X(none)                                                                                  \
    X(outcome_told_early)      /* before the commit record is durable */                     \
    X(vote_given_early)        /* before the record that binds the voter is */               \
    X(acknowledged_early)      /* before the voter's own note of the outcome is */           \
    X(debts_forgotten)         /* by the first acknowledgement */                            \
    X(calls_not_compared)      /* a vote counts, whatever calls it speaks of */              \
    X(restart_not_noticed)     /* a vote of a later life counts for calls of an earlier */   \
    X(vote_stays_valid)        /* though new work has come since */                          \
    X(vote_not_withdrawn)      /* on record, when new work comes */                          \
    X(prepared_gives_up)       /* when its deadline passes */                                \
    X(named_early)             /* the coordinator, before it knows the transaction */        \
    X(forgotten_means_aborted) /* also to who has no log, and was given up */                \
    X(written_off_and_lied_to) /* when it comes back: it hears that it has aborted */        \
    X(copy_is_believed)        /* that it holds all that the pool held */                    \
    X(told_undecided)          /* before the register has answered */                        \
    X(abort_not_kept)          /* by the register: a late request would commit */            \
    X(register_not_asked)      /* by who is bound, and whose coordinator is away */          \
    X(owner_not_told_first)    /* of a commit that is not logged */                          \
    X(abort_not_passed_on)     /* to the callees of a node that votes to abort */            \
    X(late_call_admitted)      /* after its caller has reported the end */                   \
    X(former_owner_forgotten)  /* and what it called */                                      \
    X(caller_released)         /* when it has only read: nobody else knows whom it called */ \
    X(shared_force_ignored)    /* what has to wait for it leaves at once */                  \
    X(short_vote_early)        /* The rest are on the short path of node/. */                \
    X(short_shared_force_ignored)                                                            \
    X(short_outcome_early)                                                                   \
    X(short_ack_early)                                                                       \
    X(short_vote_not_withdrawn)                                                              \
    X(short_calls_not_compared)                                                              \
    X(short_votes_not_awaited)                                                               \
    X(short_acks_not_awaited)

// These let a commit return before it can be read everywhere, and need a participant that is read
// without locks.
#define CNB_VISIBILITY_MUTANTS(X) \
    X(applies_not_awaited)        \
    X(short_applies_not_awaited)  \
    X(owner_answered_early) /* A remote owner's inquiry gets the outcome. */

// These break the rules of early release in COMMIT.md, and only a KeyValueStore shows them.
#define CNB_STORE_MUTANTS(X)                       \
    X(store_ends_at_vote)     /* Rule 1. */        \
    X(store_tree_not_durable) /* Rule 2. */        \
    X(store_snapshot_lags)    /* Rule 3. */        \
    X(store_renewal_lags)                          \
    X(store_direct_commit_overtakes) /* Rule 4. */ \
    X(store_get_does_not_wait)       /* Rule 5. */ \
    X(store_scan_does_not_wait)                    \
    X(store_async_read_does_not_wait)              \
    X(store_get_ignores_erase)                     \
    X(store_scan_ignores_erase)                    \
    X(store_read_ignores_failure)                  \
    X(store_vote_does_not_wait) /* Rule 6. */      \
    X(store_vote_ignores_failure)                  \
    X(store_abort_does_not_wait)                   \
    X(store_handler_does_not_wait)                 \
    X(store_not_notified)           /* Rule 7. */  \
    X(store_checkpoint_omits_early) /* Rule 8. */  \
    X(store_commit_forgotten_early) /* Rule 9. */

// These break the rules for readers in COMMIT.md, and need participants that vote `only_locks`.
#define CNB_READER_MUTANTS(X)            \
    X(reader_votes_early)  /* Rule 1. */ \
    X(any_reader_suffices) /* Rule 2. */ \
    X(listener_counts_as_reader)         \
    X(reader_presumes_abort) /* Rule 4. */

enum class Mutant : uint8_t {
#define CNB_MUTANT(name) name,
    CNB_COMMIT_MUTANTS(CNB_MUTANT) CNB_STORE_MUTANTS(CNB_MUTANT) CNB_READER_MUTANTS(CNB_MUTANT)
        CNB_VISIBILITY_MUTANTS(CNB_MUTANT)
#undef CNB_MUTANT
};

inline constexpr std::array kMutantNames = {
#define CNB_MUTANT(name) std::string_view(#name),
    CNB_COMMIT_MUTANTS(CNB_MUTANT)
#undef CNB_MUTANT
};

extern Mutant switched_on;  // where the mutants are linked
#ifdef CINNABAR_COMMIT_MUTANTS
inline bool mutant(Mutant which) {
    return which == switched_on;
}
#else
constexpr bool mutant(Mutant) {
    return false;
}
#endif

}  // namespace cinnabar::commit
