// Who has no log is another one after a crash, so nobody can wait for its acknowledgement for ever:
// the coordinator forgets it at last (engine/doc/internals/COMMIT.md, "Who may forget, and when").
// Here it may do so at any time. One voter has a log, and is never forgotten; one has none.
// Messages may come late, twice or never.
//
// Nobody acts on another outcome than the others.
//
// What this breaks must be found; the same is a line of engine/commit/mutant.hpp:
//   -DFORGOTTEN_MEANS_ABORTED
#define WITH_LOG    0
#define WITHOUT_LOG 1

#define NOTHING   0
#define COMMITTED 1
#define ABORTED   2

#define WORKING 0
#define BOUND   1   /* a voter, by its vote */
#define OWING   2   /* the coordinator, the outcome */
#define GONE    3

byte voter[2] = WORKING;
byte coordinator = WORKING;
bool owed[2];
bool voted[2], asked[2], acknowledged;
bool told_committed[2], told_aborted[2], told_forgotten;

byte truth = NOTHING;   /* the first outcome that anybody acted on */
inline act_on(outcome) {
    assert(truth == NOTHING || truth == outcome);
    truth = outcome
}

inline step_of_voter(i) {
    if
    :: voter[i] == WORKING -> voter[i] = BOUND; voted[i] = true
    :: voter[i] == WORKING -> act_on(ABORTED); voter[i] = GONE
    :: voter[i] == BOUND -> asked[i] = true
    :: voter[i] == BOUND && told_committed[i] -> act_on(COMMITTED); voter[i] = GONE
    :: voter[i] == BOUND && told_aborted[i] -> act_on(ABORTED); voter[i] = GONE
    fi
}

inline step_of_coordinator() {
    if
    :: coordinator == WORKING && voted[0] && voted[1] ->
        act_on(COMMITTED); coordinator = OWING; owed[0] = true; owed[1] = true
    :: coordinator == WORKING ->
        act_on(ABORTED); told_aborted[0] = true; told_aborted[1] = true; coordinator = GONE
    :: coordinator == OWING -> told_committed[0] = true; told_committed[1] = true
    :: coordinator == OWING && acknowledged -> owed[WITH_LOG] = false
    :: coordinator == OWING -> owed[WITHOUT_LOG] = false   /* it was told often enough */
    :: coordinator == OWING && !owed[0] && !owed[1] -> coordinator = GONE
    :: coordinator == GONE && asked[WITH_LOG] -> told_aborted[WITH_LOG] = true
#ifdef FORGOTTEN_MEANS_ABORTED
    :: coordinator == GONE && asked[WITHOUT_LOG] -> told_aborted[WITHOUT_LOG] = true
#else
    :: coordinator == GONE && asked[WITHOUT_LOG] -> told_forgotten = true
#endif
    fi
}

init {
end:do   /* nothing may be left to do */
    :: atomic { step_of_voter(WITH_LOG) }
    :: atomic { voter[WITH_LOG] == GONE && told_committed[WITH_LOG] -> acknowledged = true }
    :: atomic { step_of_voter(WITHOUT_LOG) }
    /* It drops what it has, as a crash does. */
    :: atomic { voter[WITHOUT_LOG] == BOUND && told_forgotten -> voter[WITHOUT_LOG] = GONE }
    :: atomic { voter[WITHOUT_LOG] != GONE -> voter[WITHOUT_LOG] = GONE }
    :: atomic { step_of_coordinator() }
    od
}
