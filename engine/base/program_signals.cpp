#include "base/program_signals.hpp"

#include <atomic>
#include <cstdint>
#include <cstring>
#include <initializer_list>
#include <optional>
#include <utility>

namespace cinnabar {

namespace {

enum class MaskOwner : uint8_t { unknown, library, program };
constinit thread_local MaskOwner mask_owner = MaskOwner::unknown;
constinit thread_local bool is_in_batch = false;
// The mask of the program that a thread of the library has at present.
constinit thread_local std::optional<uint64_t> borrowed_mask;

// Linux has 64 signals, which are the first word of a sigset_t.
constinit std::atomic<uint64_t> blocked_by_program = 0;
constinit std::atomic<bool> is_mask_noted = false;

sigset_t mask_of_thread() {
    sigset_t mask = {};
    ::pthread_sigmask(SIG_BLOCK, nullptr, &mask);
    return mask;
}

// The threads of gRPC are known only by their mask. A program that blocks all includes SIGSEGV.
MaskOwner owner_of(const sigset_t& mask) {
    const bool is_own = sigismember(&mask, SIGRTMAX) == 1 && sigismember(&mask, SIGSEGV) == 0;
    return is_own ? MaskOwner::library : MaskOwner::program;
}

bool has_mask_of_library() {
    if (mask_owner == MaskOwner::unknown) mask_owner = owner_of(mask_of_thread());
    return mask_owner == MaskOwner::library;
}

void restore_mask_of_library() {
    if (!std::exchange(borrowed_mask, std::nullopt)) return;
    const sigset_t mask = mask_of_library();
    ::pthread_sigmask(SIG_SETMASK, &mask, nullptr);
}

}  // namespace

sigset_t mask_of_library() {
    sigset_t all;
    sigfillset(&all);
    for (const int own : {SIGBUS, SIGSEGV, SIGILL, SIGFPE}) sigdelset(&all, own);
    return all;
}

void ProgramSignals::note_mask() {
    const sigset_t mask = mask_of_thread();
    if (owner_of(mask) == MaskOwner::library) return;
    uint64_t blocked = 0;
    std::memcpy(&blocked, &mask, sizeof blocked);
    blocked_by_program = blocked;
    is_mask_noted = true;
    mask_owner = MaskOwner::program;
}

void ProgramSignals::note_first_mask() {
    if (!is_mask_noted) note_mask();
}

ProgramSignals::ProgramSignals() : is_switched_(has_mask_of_library()) {
    if (!is_switched_) return;
    mask_owner = MaskOwner::program;
    const uint64_t blocked = blocked_by_program;
    if (std::exchange(borrowed_mask, blocked) == blocked) return;
    sigset_t mask = {};
    std::memcpy(&mask, &blocked, sizeof blocked);
    ::pthread_sigmask(SIG_SETMASK, &mask, nullptr);
}

ProgramSignals::~ProgramSignals() {
    if (!is_switched_) return;
    mask_owner = MaskOwner::library;
    if (!is_in_batch) restore_mask_of_library();
}

ProgramSignals::Batch::Batch()
    : is_outermost_(has_mask_of_library() && !std::exchange(is_in_batch, true)) {}

ProgramSignals::Batch::~Batch() {
    if (!is_outermost_) return;
    is_in_batch = false;
    restore_mask_of_library();
}

}  // namespace cinnabar
