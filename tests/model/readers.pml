// A transaction reads at two leaves, while another one writes both (engine/doc/internals/COMMIT.md,
// "Readers"). If all participants hold only locks, the coordinator logs nothing, so a restart makes
// it forget the commit. The second leaf may instead have state that depends on
// the outcome. Any node may restart, and any message may be lost.
//
// A reader that commits has seen both writes or neither, and has seen a write that was complete
// when it began. No participant is notified of a wrong outcome, and only a reader is notified of
// `lost`.
//
// What this breaks must be found; the same is a line of engine/commit/mutant.hpp:
//   -DREADER_VOTES_EARLY  -DREADER_PRESUMES_ABORT  -DANY_READER_SUFFICES
#define NOTHING   0
#define COMMITTED 1
#define ABORTED   2

#define UNCALLED 0
#define LOCKED   1
#define PREPARED 2
#define GONE     3   /* It has ended there, or the leaf has restarted. */

byte leaf[2] = UNCALLED;
bool only_locks[2] = true;
bool voted[2], told_committed[2], told_aborted[2];

bool is_written;            /* The writer changes both leaves at once, when it gets both locks. */
bool was_written_at_begin;
bool seen[2];
byte calls;

bool is_deciding = true;
bool is_logged;             /* The record stays until all leaves have acknowledged it. */
byte truth = NOTHING;

#define holds_lock(i) (leaf[i] == LOCKED || leaf[i] == PREPARED)
#ifdef ANY_READER_SUFFICES
#define has_only_readers (only_locks[0] || only_locks[1])
#else
#define has_only_readers (only_locks[0] && only_locks[1])
#endif

inline call() {
    if
    :: calls == 0 -> was_written_at_begin = is_written
    :: else
    fi;
    seen[calls] = is_written;
    leaf[calls] = LOCKED;
#ifdef READER_VOTES_EARLY
    leaf[calls] = PREPARED;
    voted[calls] = true;
#endif
    calls++
}

inline decide() {
    assert(seen[0] == seen[1] && (seen[0] || !was_written_at_begin));
    truth = COMMITTED;
    is_deciding = false;
    is_logged = !has_only_readers
}

/* The coordinator has no record, and presumes abort. */
inline take_presumption(i) {
#ifdef READER_PRESUMES_ABORT
    assert(truth == ABORTED);
#else
    assert(only_locks[i] || truth == ABORTED);
#endif
    leaf[i] = GONE
}

inline step_of_leaf(i) {
    if
    /* It is asked only after the last call has returned. */
    :: leaf[i] == LOCKED && calls == 2 -> leaf[i] = PREPARED; voted[i] = true
    :: holds_lock(i) -> leaf[i] = GONE     /* It restarts. */
    :: truth == COMMITTED -> told_committed[i] = true
    :: truth == ABORTED -> told_aborted[i] = true
    :: leaf[i] == PREPARED && told_committed[i] -> assert(truth == COMMITTED); leaf[i] = GONE
    :: holds_lock(i) && told_aborted[i] -> assert(truth == ABORTED); leaf[i] = GONE
    :: leaf[i] == PREPARED && !is_deciding && !is_logged -> take_presumption(i)
    fi
}

init {
    if
    :: only_locks[1] = false
    :: skip
    fi;
end:do
    :: atomic { !is_written && !holds_lock(0) && !holds_lock(1) -> is_written = true }
    :: atomic { is_deciding && calls < 2 -> call() }
    :: atomic { is_deciding && voted[0] && voted[1] -> decide() }
    :: atomic { is_deciding -> truth = ABORTED; is_deciding = false }   /* It aborts or restarts. */
    :: atomic { is_logged && leaf[0] == GONE && leaf[1] == GONE -> is_logged = false }
    :: atomic { step_of_leaf(0) }
    :: atomic { step_of_leaf(1) }
    od
}
