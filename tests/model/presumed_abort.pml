// Flat presumed abort as engine/doc/internals/COMMIT.md has it: a coordinator, two voters that are
// bound by records, and power that fails at any moment. Messages may come late, twice or never:
// what was said once may be heard at any time, or not at all. A record that was written and not
// forced survives a crash, or does not.
//
// Nobody acts on another outcome than the others, and what a voter did is there if it has
// committed.
//
// What each of these breaks must be found; the same is a line of engine/commit/mutant.hpp:
//   -DVOTE_GIVEN_EARLY -DOUTCOME_TOLD_EARLY -DACKNOWLEDGED_EARLY -DDEBTS_FORGOTTEN
//   -DPREPARED_GIVES_UP
#define VOTERS 2

/* What a log says, in the order in which it is written. */
#define NOTHING   0
#define PREPARED  1
#define COMMITTED 2
#define ABORTED   3
#define FORGOTTEN 4
typedef Log { byte written; byte durable };

/* What a node knows in memory. */
#define GONE     0
#define WORKING  1
#define BOUND    2   /* a voter, by its vote */
#define OWING    3   /* the coordinator, the outcome */

byte voter[VOTERS] = WORKING;
byte coordinator = WORKING;
Log log_of[VOTERS];
Log log_of_coordinator;
bool owed[VOTERS];

/* What was said. */
bool voted[VOTERS], told_committed[VOTERS], told_aborted[VOTERS];
bool asked[VOTERS], acknowledged[VOTERS];

byte truth = NOTHING;   /* the first outcome that anybody acted on */
inline act_on(outcome) {
    assert(truth == NOTHING || truth == outcome);
    truth = outcome
}

inline crash(log) {
    if
    :: log.written = log.durable
    :: log.durable = log.written
    fi
}

inline step_of_voter(i) {
    if
    :: voter[i] == WORKING -> log_of[i].written = PREPARED; voter[i] = BOUND
    :: voter[i] == WORKING -> act_on(ABORTED); voter[i] = GONE     /* it gives up */
    :: log_of[i].durable != log_of[i].written -> log_of[i].durable = log_of[i].written
#ifdef VOTE_GIVEN_EARLY
    :: voter[i] == BOUND -> voted[i] = true
#else
    :: voter[i] == BOUND && log_of[i].durable == PREPARED -> voted[i] = true
#endif
    :: voter[i] == BOUND -> asked[i] = true
#ifdef PREPARED_GIVES_UP
    :: voter[i] == BOUND -> act_on(ABORTED); log_of[i].written = ABORTED; voter[i] = GONE
#endif
    :: voter[i] == BOUND && told_committed[i] ->
        act_on(COMMITTED); log_of[i].written = COMMITTED; voter[i] = GONE
    :: voter[i] == BOUND && told_aborted[i] ->
        act_on(ABORTED); log_of[i].written = ABORTED; voter[i] = GONE
    /* Also who knows nothing any more acknowledges, once its own note is durable. */
#ifdef ACKNOWLEDGED_EARLY
    :: voter[i] == GONE && told_committed[i] -> acknowledged[i] = true
#else
    :: voter[i] == GONE && told_committed[i] && log_of[i].durable == log_of[i].written ->
        acknowledged[i] = true
#endif
    :: crash(log_of[i]);
        if
        :: log_of[i].durable == PREPARED -> voter[i] = BOUND
        :: log_of[i].durable == NOTHING && voter[i] != GONE -> act_on(ABORTED); voter[i] = GONE
        :: else -> voter[i] = GONE
        fi
    fi
}

inline tell(i) {
    if
    :: coordinator == OWING -> told_committed[i] = true
    :: coordinator == GONE -> told_aborted[i] = true    /* no record means abort */
    :: else
    fi
}

inline step_of_coordinator() {
    if
    :: coordinator == WORKING && voted[0] && voted[1] ->
        log_of_coordinator.written = COMMITTED; coordinator = OWING; owed[0] = true; owed[1] = true
    :: coordinator == WORKING -> act_on(ABORTED); coordinator = GONE
    :: log_of_coordinator.durable != log_of_coordinator.written ->
        log_of_coordinator.durable = log_of_coordinator.written
#ifdef OUTCOME_TOLD_EARLY
    :: coordinator == OWING -> act_on(COMMITTED); tell(0); tell(1)
#else
    :: coordinator == OWING && log_of_coordinator.durable == COMMITTED ->
        act_on(COMMITTED); tell(0); tell(1)
#endif
    :: coordinator != OWING && asked[0] -> tell(0)
    :: coordinator != OWING && asked[1] -> tell(1)
    :: coordinator == OWING && acknowledged[0] -> owed[0] = false; forget()
    :: coordinator == OWING && acknowledged[1] -> owed[1] = false; forget()
    :: crash(log_of_coordinator);
        if
        :: log_of_coordinator.durable == COMMITTED ->
            coordinator = OWING; owed[0] = true; owed[1] = true
        :: else -> coordinator = GONE
        fi
    fi
}

inline forget() {
    if
#ifdef DEBTS_FORGOTTEN
    :: true
#else
    :: !owed[0] && !owed[1]
#endif
        -> log_of_coordinator.written = FORGOTTEN; coordinator = GONE
    :: else
    fi
}

init {
    do
    :: atomic { step_of_voter(0) }
    :: atomic { step_of_voter(1) }
    :: atomic { step_of_coordinator() }
    od
}
