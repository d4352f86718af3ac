// The functions of the C library that synchronise threads. A call is a fence if it executes a
// locked instruction, which depends on the state of its lock. The C library cannot have
// breakpoints, because it also runs with all signals blocked. A test compares these rules with its
// real instructions.
#include <pthread.h>
#include <semaphore.h>
#include <sys/single_threaded.h>
#include <threads.h>
#include <unistd.h>

#include <cstdint>
#include <optional>

#include "crashkit/mapped/preload/instructions/instruction_tracer.hpp"
#include "crashkit/mapped/preload/instructions/next_function.hpp"

namespace {

using cinnabar::crash::Rules;

enum class MutexCall : uint8_t { lock, try_lock, timed_lock, unlock };

bool is_locked_instruction(const pthread_mutex_t* mutex, MutexCall call) {
    constexpr int kTypeMask = 3, kRobustInheritingOrShared = 16 | 32 | 64 | 128;
    const auto& state = mutex->__data;
    const int type = state.__kind & kTypeMask;
    if (type == PTHREAD_MUTEX_RECURSIVE || type == PTHREAD_MUTEX_ERRORCHECK) {
        const bool is_owner = state.__owner == ::gettid();
        const bool is_recursive = type == PTHREAD_MUTEX_RECURSIVE;
        if (call == MutexCall::unlock && (!is_owner || (is_recursive && state.__count > 1)))
            return false;
        if (call != MutexCall::unlock && is_owner) return false;
    }
    // Until there is a second thread, a plain mutex is locked and unlocked by plain stores.
    return __libc_single_threaded == 0 || (state.__kind & kRobustInheritingOrShared) != 0 ||
           call == MutexCall::try_lock || call == MutexCall::timed_lock ||
           (call == MutexCall::lock && type == PTHREAD_MUTEX_ADAPTIVE_NP);
}

constexpr std::optional<Rules> kAllRules;

void note_fence(const char* function, std::optional<Rules> only_under = Rules::current) {
    if (auto* tracer = cinnabar::crash::preload::InstructionTracer::for_workload())
        tracer->fence(function, only_under);
}

// C11's types are those of pthread.
void note_mutex(const char* function, const void* mutex, MutexCall call) {
    if (cinnabar::crash::Recorder::awaits_fence() &&
        is_locked_instruction(static_cast<const pthread_mutex_t*>(mutex), call))
        note_fence(function);
}

// Under the first rules, each call of these was a fence once there was a second thread.
void note_plain_mutex_call(const char* function, const pthread_mutex_t* mutex, MutexCall call) {
    if (__libc_single_threaded != 0) return note_mutex(function, mutex, call);
    if (cinnabar::crash::Recorder::awaits_fence())
        note_fence(function, is_locked_instruction(mutex, call) ? kAllRules : Rules::first);
}

// Without a waiter, a signal only reads the condition variable.
void note_signal(const char* function, const void* condition) {
    constexpr unsigned kFlagBits = 3;
    if (static_cast<const pthread_cond_t*>(condition)->__data.__wrefs >> kFlagBits != 0)
        note_fence(function);
}

// Once its function has run, a call only reads the flag.
void note_once(const char* function, const void* flag) {
    constexpr int kDone = 2;
    if ((__atomic_load_n(static_cast<const int*>(flag), __ATOMIC_RELAXED) & kDone) == 0)
        note_fence(function);
}

// For a call that only reads its lock if it fails. No other thread can rely on it before it
// returns.
int note_success(const char* function, int result) {
    if (result == 0) note_fence(function);
    return result;
}

}  // namespace

// An older type of condition variable has the same names.
#define NEXT_OF_CONDITION(name) NEXT_VERSION(name, "GLIBC_2.3.2")

#pragma GCC visibility push(default)
// NOLINTBEGIN(readability-inconsistent-declaration-parameter-name)
extern "C" {

int pthread_mutex_lock(pthread_mutex_t* mutex) noexcept {
    note_plain_mutex_call(__func__, mutex, MutexCall::lock);
    return NEXT_FUNCTION(pthread_mutex_lock)(mutex);
}

int pthread_mutex_trylock(pthread_mutex_t* mutex) noexcept {
    note_plain_mutex_call(__func__, mutex, MutexCall::try_lock);
    return NEXT_FUNCTION(pthread_mutex_trylock)(mutex);
}

int pthread_mutex_timedlock(pthread_mutex_t* mutex, const timespec* end) noexcept {
    note_mutex(__func__, mutex, MutexCall::timed_lock);
    return NEXT_FUNCTION(pthread_mutex_timedlock)(mutex, end);
}

int pthread_mutex_clocklock(pthread_mutex_t* mutex, clockid_t clock, const timespec* end) noexcept {
    note_mutex(__func__, mutex, MutexCall::timed_lock);
    return NEXT_FUNCTION(pthread_mutex_clocklock)(mutex, clock, end);
}

int pthread_mutex_unlock(pthread_mutex_t* mutex) noexcept {
    note_plain_mutex_call(__func__, mutex, MutexCall::unlock);
    return NEXT_FUNCTION(pthread_mutex_unlock)(mutex);
}

int mtx_lock(mtx_t* mutex) {
    note_mutex(__func__, mutex, MutexCall::lock);
    return NEXT_FUNCTION(mtx_lock)(mutex);
}

int mtx_trylock(mtx_t* mutex) {
    note_mutex(__func__, mutex, MutexCall::try_lock);
    return NEXT_FUNCTION(mtx_trylock)(mutex);
}

int mtx_timedlock(mtx_t* mutex, const timespec* end) {
    note_mutex(__func__, mutex, MutexCall::timed_lock);
    return NEXT_FUNCTION(mtx_timedlock)(mutex, end);
}

int mtx_unlock(mtx_t* mutex) {
    note_mutex(__func__, mutex, MutexCall::unlock);
    return NEXT_FUNCTION(mtx_unlock)(mutex);
}

int pthread_cond_wait(pthread_cond_t* condition, pthread_mutex_t* mutex) {
    note_fence(__func__);
    return NEXT_OF_CONDITION(pthread_cond_wait)(condition, mutex);
}

int pthread_cond_timedwait(pthread_cond_t* condition, pthread_mutex_t* mutex, const timespec* end) {
    note_fence(__func__);
    return NEXT_OF_CONDITION(pthread_cond_timedwait)(condition, mutex, end);
}

int pthread_cond_clockwait(pthread_cond_t* condition, pthread_mutex_t* mutex, clockid_t clock,
                           const timespec* end) {
    note_fence(__func__);
    return NEXT_FUNCTION(pthread_cond_clockwait)(condition, mutex, clock, end);
}

int pthread_cond_signal(pthread_cond_t* condition) noexcept {
    note_signal(__func__, condition);
    return NEXT_OF_CONDITION(pthread_cond_signal)(condition);
}

int pthread_cond_broadcast(pthread_cond_t* condition) noexcept {
    note_signal(__func__, condition);
    return NEXT_OF_CONDITION(pthread_cond_broadcast)(condition);
}

int cnd_wait(cnd_t* condition, mtx_t* mutex) {
    note_fence(__func__);
    return NEXT_FUNCTION(cnd_wait)(condition, mutex);
}

int cnd_timedwait(cnd_t* condition, mtx_t* mutex, const timespec* end) {
    note_fence(__func__);
    return NEXT_FUNCTION(cnd_timedwait)(condition, mutex, end);
}

int cnd_signal(cnd_t* condition) {
    note_signal(__func__, condition);
    return NEXT_FUNCTION(cnd_signal)(condition);
}

int cnd_broadcast(cnd_t* condition) {
    note_signal(__func__, condition);
    return NEXT_FUNCTION(cnd_broadcast)(condition);
}

int pthread_rwlock_rdlock(pthread_rwlock_t* lock) noexcept {
    note_fence(__func__, Rules::first);
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_rdlock)(lock));
}

int pthread_rwlock_wrlock(pthread_rwlock_t* lock) noexcept {
    note_fence(__func__, Rules::first);
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_wrlock)(lock));
}

int pthread_rwlock_tryrdlock(pthread_rwlock_t* lock) noexcept {
    note_fence(__func__, Rules::first);
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_tryrdlock)(lock));
}

int pthread_rwlock_trywrlock(pthread_rwlock_t* lock) noexcept {
    note_fence(__func__, Rules::first);
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_trywrlock)(lock));
}

int pthread_rwlock_timedrdlock(pthread_rwlock_t* lock, const timespec* end) noexcept {
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_timedrdlock)(lock, end));
}

int pthread_rwlock_timedwrlock(pthread_rwlock_t* lock, const timespec* end) noexcept {
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_timedwrlock)(lock, end));
}

int pthread_rwlock_clockrdlock(pthread_rwlock_t* lock, clockid_t clock,
                               const timespec* end) noexcept {
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_clockrdlock)(lock, clock, end));
}

int pthread_rwlock_clockwrlock(pthread_rwlock_t* lock, clockid_t clock,
                               const timespec* end) noexcept {
    return note_success(__func__, NEXT_FUNCTION(pthread_rwlock_clockwrlock)(lock, clock, end));
}

int pthread_rwlock_unlock(pthread_rwlock_t* lock) noexcept {
    note_fence(__func__, kAllRules);
    return NEXT_FUNCTION(pthread_rwlock_unlock)(lock);
}

int pthread_spin_lock(pthread_spinlock_t* lock) noexcept {
    note_fence(__func__, kAllRules);
    return NEXT_FUNCTION(pthread_spin_lock)(lock);
}

int pthread_spin_trylock(pthread_spinlock_t* lock) noexcept {
    note_fence(__func__, kAllRules);
    return NEXT_FUNCTION(pthread_spin_trylock)(lock);
}

int pthread_barrier_wait(pthread_barrier_t* barrier) noexcept {
    note_fence(__func__, kAllRules);
    return NEXT_FUNCTION(pthread_barrier_wait)(barrier);
}

int sem_post(sem_t* semaphore) noexcept {
    note_fence(__func__, kAllRules);
    return NEXT_FUNCTION(sem_post)(semaphore);
}

int sem_wait(sem_t* semaphore) {
    note_fence(__func__);
    return NEXT_FUNCTION(sem_wait)(semaphore);
}

int sem_timedwait(sem_t* semaphore, const timespec* end) {
    note_fence(__func__);
    return NEXT_FUNCTION(sem_timedwait)(semaphore, end);
}

int sem_clockwait(sem_t* semaphore, clockid_t clock, const timespec* end) {
    note_fence(__func__);
    return NEXT_FUNCTION(sem_clockwait)(semaphore, clock, end);
}

int sem_trywait(sem_t* semaphore) noexcept {
    return note_success(__func__, NEXT_FUNCTION(sem_trywait)(semaphore));
}

int pthread_once(pthread_once_t* flag, void (*function)()) {
    note_once(__func__, flag);
    return NEXT_FUNCTION(pthread_once)(flag, function);
}

void call_once(once_flag* flag, void (*function)()) {
    note_once(__func__, flag);
    NEXT_FUNCTION(call_once)(flag, function);
}

int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*body)(void*),
                   void* argument) noexcept {
    note_fence(__func__);
    return NEXT_FUNCTION(pthread_create)(thread, attributes, body, argument);
}

int thrd_create(thrd_t* thread, thrd_start_t body, void* argument) {
    note_fence(__func__);
    return NEXT_FUNCTION(thrd_create)(thread, body, argument);
}

int pthread_join(pthread_t thread, void** result) {
    return note_success(__func__, NEXT_FUNCTION(pthread_join)(thread, result));
}

int thrd_join(thrd_t thread, int* result) {
    return note_success(__func__, NEXT_FUNCTION(thrd_join)(thread, result));
}

}  // extern "C"
// NOLINTEND(readability-inconsistent-declaration-parameter-name)
#pragma GCC visibility pop
