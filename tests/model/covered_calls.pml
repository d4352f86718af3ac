// The one rule of engine/doc/internals/COMMIT.md: a transaction commits when every call that was
// made in it is covered by a vote. A coordinator, which owns the transaction, and another node,
// which has owned it before and handed it over, both call a third one, twice at most, which may
// restart; calls, replies and reports get lost. When the coordinator commits, the third node is
// bound by a record of all that it was called for.
//
// What each of these breaks must be found; the same is a line of engine/commit/mutant.hpp:
//   -DCALLS_NOT_COMPARED -DRESTART_NOT_NOTICED -DVOTE_STAYS_VALID -DFORMER_OWNER_FORGOTTEN
#define COORDINATOR 0
#define OTHER       1
#define CALLERS     2
#define CALLS       2
#define LIVES       2

byte made[CALLERS];         /* calls to the third node, counted when they leave */
byte called_life[CALLERS];  /* of it: a call to another life is not made */
bool flying[CALLERS];       /* one at a time */

/* The third node: its present life, what it has heard in it, and what it is bound to. */
byte life = 1;
byte heard[CALLERS];
bool bound = false;
byte bound_life = 0;        /* on record; 0: it is not */
byte bound_heard[CALLERS];

/* What the coordinator was told. */
bool other_is_through = false;
byte told_life = 0;
byte told_heard[CALLERS];

bool committed = false;

inline call(caller) {
    if
    :: made[caller] == 0 || called_life[caller] == life ->
        called_life[caller] = life; made[caller]++; flying[caller] = true
    :: else     /* it has lost what it had done: the transaction can only abort */
    fi
}

inline arrive(caller) {
    flying[caller] = false;
    if
    :: called_life[caller] == life && (bound_life == 0 || bound_life == life) ->
        heard[caller]++;
#ifndef VOTE_STAYS_VALID
        bound = false
#endif
    :: else     /* the call was for another life, or it is bound to what an earlier one did */
    fi
}

inline vote() {
    bound = true;
    bound_life = life;
    bound_heard[COORDINATOR] = heard[COORDINATOR];
    bound_heard[OTHER] = heard[OTHER]
}

/* It states its counts as they are; after a restart, those on record. */
inline report() {
    told_life = bound_life;
    told_heard[COORDINATOR] = (bound_life == life -> heard[COORDINATOR] : bound_heard[COORDINATOR]);
    told_heard[OTHER] = (bound_life == life -> heard[OTHER] : bound_heard[OTHER])
}

/* Of a vote it finds the record, and is bound by it. */
inline restart() {
    life++;
    heard[COORDINATOR] = 0;
    heard[OTHER] = 0;
    bound = bound_life != 0
}

/* Are the calls of this caller those that the vote speaks of? */
#ifdef CALLS_NOT_COMPARED
#define covers(caller) (made[caller] == 0 || told_life != 0)
#else
#ifdef RESTART_NOT_NOTICED
/* Calls to another life than the one that voted are not looked at. */
#define covers(caller) (made[caller] == 0 || \
    (told_life != 0 && (told_life != called_life[caller] || told_heard[caller] == made[caller])))
#else
#define covers(caller) (made[caller] == 0 || \
    (told_life == called_life[caller] && told_heard[caller] == made[caller]))
#endif
#endif

#ifdef FORMER_OWNER_FORGOTTEN
#define is_covered covers(COORDINATOR)
#else
#define is_covered (covers(COORDINATOR) && covers(OTHER))
#endif

inline commit() {
    committed = true;
    assert(made[COORDINATOR] + made[OTHER] == 0 ||
           (bound && bound_heard[COORDINATOR] == made[COORDINATOR] &&
            bound_heard[OTHER] == made[OTHER]))
}

init {
    do
    :: atomic { !committed && !flying[COORDINATOR] && made[COORDINATOR] < CALLS ->
                call(COORDINATOR) }
    :: atomic { !other_is_through && !flying[OTHER] && made[OTHER] < CALLS -> call(OTHER) }
    :: atomic { flying[COORDINATOR] -> arrive(COORDINATOR) }
    :: atomic { flying[OTHER] -> arrive(OTHER) }
    :: atomic { flying[COORDINATOR] -> flying[COORDINATOR] = false }    /* lost */
    :: atomic { flying[OTHER] -> flying[OTHER] = false }
    :: atomic { !flying[OTHER] -> other_is_through = true }
    :: atomic { !bound && heard[COORDINATOR] + heard[OTHER] > 0 -> vote() }
    :: atomic { bound -> report() }
    :: atomic { life < LIVES -> restart() }
    :: atomic { !committed && other_is_through && !flying[COORDINATOR] && is_covered ->
                commit() }
    od
}
