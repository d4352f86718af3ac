#include "health.hpp"

#include "cinnabar_libraft.h"

namespace cinnabar::libraft {

int status_of(Errc code) {
    switch (code) {
        case Errc::wrong_member: return RAFT_BADID;
        case Errc::invalid_argument:
        case Errc::copied: return RAFT_INVALID;
        case Errc::not_found: return RAFT_NOTFOUND;
        case Errc::locked: return RAFT_BUSY;
        case Errc::not_a_pool:
        case Errc::wrong_layout:
        case Errc::unsupported_version: return RAFT_MALFORMED;
        case Errc::corrupt:
        case Errc::truncated:
        case Errc::gap: return RAFT_CORRUPT;
        case Errc::permission: return RAFT_UNAUTHORIZED;
        case Errc::full:
        case Errc::disk_full: return RAFT_NOSPACE;
        case Errc::no_memory:
        case Errc::no_resource: return RAFT_NOMEM;
        case Errc::record_too_large: return RAFT_TOOBIG;
        default: return RAFT_IOERR;
    }
}

bool can_retry(Errc code) {
    return status_of(code) == RAFT_NOSPACE || status_of(code) == RAFT_NOMEM;
}

int Health::note_refusal(const Error& error) {
    if (!has_stopped_) {
        status_ = status_of(error.code);
        message_ = error.message;
    }
    return status_of(error.code);
}

void Health::note_waiting(const Error& error) {
    if (has_stopped_) return;
    const bool is_new = status_ != status_of(error.code);
    status_ = status_of(error.code);
    message_ = "writes are waiting: " + error.message;
    if (is_new) report_(status_, message_);
}

void Health::note_success() {
    if (has_stopped_) return;
    status_ = 0;
    message_.clear();
}

// The status must not be one that promises a retry.
void Health::stop(const Error& error) {
    if (has_stopped_) return;
    has_stopped_ = true;
    status_ = can_retry(error.code) ? RAFT_IOERR : status_of(error.code);
    message_ = "the member has stopped: " + error.message;
    report_(status_, message_);
}

}  // namespace cinnabar::libraft
