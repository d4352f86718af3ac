// The names of all that has one, as transcripts, dumps and reports write them.
#include "commit/effects.hpp"
#include "commit/protocol.hpp"

namespace cinnabar {

std::string_view name_of(ServiceClass value) {
    switch (value) {
        case ServiceClass::stateless: return "stateless";
        case ServiceClass::immediate: return "immediate";
        case ServiceClass::standard: return "standard";
        case ServiceClass::delayed: return "delayed";
        case ServiceClass::two_phase: return "two_phase";
    }
    return "?";
}

std::string_view name_of(Vote value) {
    switch (value) {
        case Vote::none: return "none";
        case Vote::read_only: return "read_only";
        case Vote::volatile_state: return "volatile";
        case Vote::recoverable: return "recoverable";
        case Vote::abort: return "abort";
        case Vote::only_locks: return "only_locks";
    }
    return "?";
}

std::string_view name_of(Reason value) {
    switch (value) {
        case Reason::none: return "none";
        case Reason::requested: return "requested";
        case Reason::refused: return "refused";
        case Reason::owner_lost: return "owner_lost";
        case Reason::node_lost: return "node_lost";
        case Reason::restarted: return "restarted";
        case Reason::unsettled: return "unsettled";
        case Reason::deadline: return "deadline";
        case Reason::no_coordinator: return "no_coordinator";
        case Reason::log_full: return "log_full";
        case Reason::log_failed: return "log_failed";
        case Reason::operated: return "operated";
        case Reason::call_failed: return "call_failed";
        case Reason::unknown: return "unknown";
    }
    return "?";
}

std::string_view name_of(Outcome value) {
    switch (value) {
        case Outcome::undecided: return "undecided";
        case Outcome::committed: return "committed";
        case Outcome::aborted: return "aborted";
    }
    return "?";
}

std::string_view name_of(Ending value) {
    switch (value) {
        case Ending::begins: return "begins";
        case Ending::committed: return "committed";
        case Ending::aborted: return "aborted";
        case Ending::lost: return "lost";
    }
    return "?";
}

std::string text_of(const Cause& cause) {
    if (!cause) return "";
    const std::string service =
        cause.service.value == 0 ? "" : ", service " + std::to_string(cause.service.value);
    return std::string(name_of(cause.reason)) + " at " + text_of(cause.node) + service;
}

namespace commit {

std::string_view name_of(Answer value) {
    switch (value) {
        case Answer::in_progress: return "in_progress";
        case Answer::not_mine: return "not_mine";
        case Answer::forgotten: return "forgotten";
        case Answer::ask_register: return "ask_register";
        case Answer::ask_operator: return "ask_operator";
        case Answer::dropped: return "dropped";
        case Answer::detached: return "detached";
    }
    return "?";
}

std::string_view name_of(Refusal value) {
    switch (value) {
        case Refusal::unnamed: return "unnamed";
        case Refusal::unknown: return "unknown";
        case Refusal::not_owner: return "not_owner";
        case Refusal::calls_open: return "calls_open";
        case Refusal::ending: return "ending";
        case Refusal::duplicate: return "duplicate";
        case Refusal::log_full: return "log full";
        case Refusal::restarted: return "restarted";
        case Refusal::undecided: return "undecided";
        case Refusal::stranger: return "stranger";
    }
    return "?";
}

}  // namespace commit
}  // namespace cinnabar
