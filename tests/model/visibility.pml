// A commit returns to a remote owner (engine/doc/internals/COMMIT.md, "Visibility"). Two leaves can
// be read without locks. Their sessions may break and return, which loses the messages in them, and
// the owner may inquire at any time.
//
// When the commit has returned, each leaf has applied it, unless the coordinator has lost it.
// The owner is never left waiting: every state without a successor has it returned.
//
// What this breaks must be found; the same is a line of engine/commit/mutant.hpp:
//   -DAPPLIES_NOT_AWAITED  -DOWNER_ANSWERED_EARLY
bool is_connected[2] = true;
bool was_lost[2];
bool outcome_on_way[2], has_outcome[2], has_applied[2], applied_on_way[2];
bool is_awaited[2];

bool is_decided, has_inquired, owner_has_outcome;

#define is_visible(i) (has_applied[i] || was_lost[i])
#ifdef OWNER_ANSWERED_EARLY
#define answers_inquiry is_decided
#else
#define answers_inquiry (is_decided && !is_awaited[0] && !is_awaited[1])
#endif

inline announce(i) {
    outcome_on_way[i] = is_connected[i];
#ifndef APPLIES_NOT_AWAITED
    is_awaited[i] = is_connected[i]
#endif
}

inline step_of_leaf(i) {
    if
    :: outcome_on_way[i] -> outcome_on_way[i] = false; has_outcome[i] = true
    :: has_outcome[i] && !has_applied[i] ->
       has_applied[i] = true;
       applied_on_way[i] = is_connected[i]
    :: applied_on_way[i] -> applied_on_way[i] = false; is_awaited[i] = false
    /* Each session breaks at most once, so that a wait for ever is an invalid end state. */
    :: is_connected[i] && !was_lost[i] ->
       is_connected[i] = false;
       was_lost[i] = true;
       outcome_on_way[i] = false;
       applied_on_way[i] = false;
       is_awaited[i] = false
    :: !is_connected[i] -> is_connected[i] = true; outcome_on_way[i] = is_decided
    fi
}

init {
    do
    :: atomic { !is_decided -> is_decided = true; announce(0); announce(1) }
    :: atomic { step_of_leaf(0) }
    :: atomic { step_of_leaf(1) }
    :: atomic { !has_inquired -> has_inquired = true; owner_has_outcome = answers_inquiry }
    :: owner_has_outcome || (is_decided && !is_awaited[0] && !is_awaited[1]) -> break
    od;
    assert(is_visible(0) && is_visible(1))
}
