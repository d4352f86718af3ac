// Each rule of the session core can be switched off by name, and a test must then notice. In the
// library that is shipped, mutant() is false at compile time.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

namespace cinnabar::ipc {

// The enumeration and the names come from this list.
#define CNB_SESSION_MUTANTS(X)                                                             \
    X(none)                                                                                \
    X(ready_before_meeting)     /* The node sends Ready before its manager has met it. */  \
    X(message_before_ready)     /* A message does not wait for the handshake. */           \
    X(both_sessions_replace)    /* Two nodes that open at once each take the other's. */   \
    X(second_session_taken)     /* An answer replaces a session that is as good. */        \
    X(relayed_replaces_direct)  /* A relayed session replaces one with a connection. */    \
    X(replacement_not_reported) /* The manager does not hear that a session was lost. */   \
    X(duplicate_id_accepted)    /* A second process takes the session of a node id. */     \
    X(other_file_is_restart)    /* Any higher incarnation replaces a running process. */   \
    X(other_pool_accepted)      /* The pool's id is not compared. */                       \
    X(missing_run_accepted)     /* A pool from before the known run is met. */             \
    X(shorter_run_accepted)     /* A pool from earlier in the known run is met. */         \
    X(old_run_refused)          /* A node that has restarted very often is refused. */     \
    X(restored_pool_refused)    /* It does not help to open a pool as restored. */         \
    X(address_follows_id)       /* An address leads to a process that is elsewhere. */     \
    X(version_not_checked)      /* A node with another protocol is met. */                 \
    X(register_not_checked)     /* A node with another decision register is met. */        \
    X(loss_not_reported)        /* Messages without a session are dropped in silence. */   \
    X(address_not_logged)       /* A learnt address is used without a log record. */       \
    X(not_dialled_again)        /* The end of a session causes no new attempt. */          \
    X(no_answer_timeout)        /* An attempt waits for ever for an answer. */             \
    X(no_detour)                /* A node that does not answer is not sought by others. */ \
    X(detour_is_final)          /* Its address is not tried again after a detour. */       \
    X(tunnel_outlives_carrier)  /* The end of a session does not end its tunnels. */       \
    X(window_not_freed)         /* A long response leaves its request in the window. */

enum class Mutant : uint8_t {
#define CNB_MUTANT(name) name,
    CNB_SESSION_MUTANTS(CNB_MUTANT)
#undef CNB_MUTANT
};

inline constexpr std::array kMutantNames = {
#define CNB_MUTANT(name) std::string_view(#name),
    CNB_SESSION_MUTANTS(CNB_MUTANT)
#undef CNB_MUTANT
};

#ifdef CINNABAR_SESSION_MUTANTS
inline Mutant switched_on = Mutant::none;
inline bool mutant(Mutant which) {
    return which == switched_on;
}
#else
constexpr bool mutant(Mutant /*which*/) {
    return false;
}
#endif

}  // namespace cinnabar::ipc
