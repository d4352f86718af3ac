// The kit's versions of libpmem's functions, msync, fsync, fdatasync and mmap. A program that links
// them, and every library in it, calls them instead of the originals. Calls on the watched file go
// to the recorder, and all others go to the original function.
#include <dlfcn.h>
#include <libpmem.h>
#include <pthread.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cstring>

#include "base/check.hpp"
#include "crashkit/mapped/record/foreign.hpp"
#include "crashkit/mapped/record/recording_lock.hpp"

namespace cinnabar::crash {
namespace {

std::atomic<Foreign*> the_watched = nullptr;

// From here on libpmem itself goes past the caches where no flag says how to store.
constexpr size_t kPastCachesFrom = 256;

template <class Function>
Function* next(const char* name) {
    void* function = ::dlsym(RTLD_NEXT, name);
    // Where libpmem was loaded for one library alone, as an interpreter's module is.
    if (function == nullptr) function = ::dlsym(::dlopen("libpmem.so.1", RTLD_LAZY), name);
    CNB_CHECK(function != nullptr);
    return reinterpret_cast<Function*>(function);
}

// The call of the function in which this stands.
#define CALL(name) (Call{#name, __builtin_return_address(0)})

// libpmem's own.
#define NEXT(name)                                                 \
    ([] {                                                          \
        static std::atomic<decltype(name)*> known = nullptr;       \
        if (known == nullptr) known = next<decltype(name)>(#name); \
        return known.load();                                       \
    }())

std::atomic<int> visitors = 0;               // threads in such a call
thread_local int visits_of_this_thread = 0;  // one may end its process amidst one

// For whom a file is watched, while this lives. The functions that are replaced are no places at
// which a thread is cancelled, and what is called here would be.
class Visit {
  public:
    explicit Visit(bool may_record = true) {
        ::pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state_);
        ++visitors;
        ++visits_of_this_thread;
        foreign_ = the_watched;
        if (may_record && tracer() != nullptr) lock_.emplace();
    }
    ~Visit() {
        lock_.reset();
        --visits_of_this_thread;
        --visitors;
        ::pthread_setcancelstate(cancel_state_, nullptr);
    }
    Visit(const Visit&) = delete;
    Visit& operator=(const Visit&) = delete;

    Foreign* foreign() const { return foreign_; }
    StoreTracer* tracer() const { return foreign_ == nullptr ? nullptr : foreign_->tracer(); }

  private:
    int cancel_state_ = PTHREAD_CANCEL_ENABLE;
    Foreign* foreign_ = nullptr;
    std::optional<RecordingLock> lock_;
};

// Where a call is to be recorded: of an address in the file, or of what the thread has done before.
class Recording {
  public:
    explicit Recording(const void* address)
        : is_one_(visit_.foreign() != nullptr && visit_.foreign()->holds(address) &&
                  visit_.foreign()->enter()) {}
    explicit Recording(int file)
        : is_one_(visit_.foreign() != nullptr && visit_.foreign()->holds_file(file) &&
                  visit_.foreign()->enter()) {}
    Recording() : is_one_(visit_.foreign() != nullptr && visit_.foreign()->enter()) {}
    ~Recording() {
        if (is_one_ && visit_.tracer() != nullptr) visit_.tracer()->after_call();
        if (is_one_) visit_.foreign()->leave();
    }
    Recording(const Recording&) = delete;
    Recording& operator=(const Recording&) = delete;

    explicit operator bool() const { return is_one_; }
    Foreign& operator*() const { return *visit_.foreign(); }
    Foreign* operator->() const { return visit_.foreign(); }

  private:
    const Visit visit_;
    const bool is_one_;
};

bool is_mapped(const void* address) {
    const Visit visit;
    return visit.foreign() != nullptr && visit.foreign()->maps(address);
}

void fence(const Call& call) {
    if (const Recording foreign; foreign) foreign->fence(call);
}

thread_local bool is_mapping = false;

void* note_mapping(void* at, size_t length, int prot, int flags, int file) {
    const Visit visit(false);
    Foreign* const foreign = visit.foreign();
    if (at == MAP_FAILED || foreign == nullptr || RecordingLock::is_held()) return at;
    const bool is_shared = (flags & MAP_SHARED) != 0 && (flags & MAP_ANONYMOUS) == 0;
    if (is_shared && (prot & PROT_WRITE) != 0) foreign->note_mapping(file, at);
    if (StoreTracer* tracer = visit.tracer())
        tracer->after_mapping(at, length,
                              is_shared && foreign->candidates().includes_descriptor(file));
    return at;
}

void persist(Foreign& foreign, const Call& call, const void* at, size_t length) {
    foreign.flush(call, at, length);
    foreign.fence(call);
}

// Writes whole pages back.
void sync_pages(Foreign& foreign, const Call& call, const void* at, size_t length) {
    constexpr uintptr_t page = 4096;
    const auto before = reinterpret_cast<uintptr_t>(at) % page;
    const size_t pages = (before + length + page - 1) / page;
    persist(foreign, call, static_cast<const char*>(at) - before, pages * page);
}

// On Linux, fsync and fdatasync also write back the pages that were changed through a mapping.
int note_file_sync(const Call& call, int file, int result) {
    if (result != 0) return result;
    if (const Recording foreign(file); foreign) foreign->sync_file(call);
    return 0;
}

bool goes_past_caches(size_t length, unsigned flags) {
    if ((flags & (PMEM_F_MEM_NONTEMPORAL | PMEM_F_MEM_WC)) != 0) return true;
    if ((flags & (PMEM_F_MEM_TEMPORAL | PMEM_F_MEM_WB | PMEM_F_MEM_NOFLUSH)) != 0) return false;
    return length >= kPastCachesFrom;
}

// False: the address is not in the file, and nothing was stored. What stores may not come back,
// but go where a signal's handler goes: so it is in no recording.
// The exception is a store through an alias, which is valid only under the lock.
template <class Store>
bool store(const Call& call, void* to, const void* from, size_t length, unsigned flags,
           const Store& store) {
    std::optional<Recording> before(std::in_place, to);
    if (!*before) return false;
    (*before)->before_store(call);
    StoreTracer* const tracer = (*before)->tracer();
    if (void* alias = tracer == nullptr ? nullptr : tracer->alias_of(to, length)) {
        const void* source = tracer->alias_of(from, length);  // The two ranges may overlap.
        store(alias, source == nullptr ? from : source);
    } else {
        before.reset();
        store(to, from);
    }
    const bool flushed = (flags & PMEM_F_MEM_NOFLUSH) == 0;
    const bool past_caches = flushed && goes_past_caches(length, flags);
    const Recording after;
    if (!after) return true;
    after->after_store(call, to, length, past_caches, flushed);
    if (flushed && (flags & PMEM_F_MEM_NODRAIN) == 0) after->fence(call);
    return true;
}

bool copy(const Call& call, void* to, const void* from, size_t length, unsigned flags) {
    // libpmem neither stores nor flushes then, and drains all the same.
    if (to == from) length = 0;
    return store(call, to, from, length, flags,
                 [&](void* target, const void* source) { std::memmove(target, source, length); });
}

bool set(const Call& call, void* to, int value, size_t length, unsigned flags) {
    return store(call, to, nullptr, length, flags,
                 [&](void* target, const void*) { std::memset(target, value, length); });
}

}  // namespace

Foreign* Foreign::watched() {
    return the_watched;
}

void Foreign::watch(Foreign* foreign) {
    // A child has no other threads, whatever they were at.
    static const int registered =
        ::pthread_atfork(nullptr, nullptr, [] { visitors = visits_of_this_thread; });
    CNB_CHECK(registered == 0);
    if (Foreign* before = the_watched.exchange(foreign)) before->hooked_.reset();
}

void Foreign::with_recorder(const std::function<void(Recorder&)>& use) {
    if (const Recording foreign; foreign) use(foreign->recorder_);
}

void* Foreign::map_with(decltype(&::mmap) map, void* at, size_t length, int prot, int flags,
                        int file, off_t offset) {
    if (std::exchange(is_mapping, true)) return map(at, length, prot, flags, file, offset);
    void* const mapping = map(at, length, prot, flags, file, offset);
    is_mapping = false;
    return crash::note_mapping(mapping, length, prot, flags, file);
}

void Foreign::wait_for_visitors() {
    while (visitors != visits_of_this_thread) ::usleep(100);
}

}  // namespace cinnabar::crash

using cinnabar::crash::Call;
using cinnabar::crash::copy;
using cinnabar::crash::fence;
using cinnabar::crash::Foreign;
using cinnabar::crash::is_mapped;
using cinnabar::crash::next;
using cinnabar::crash::note_file_sync;
using cinnabar::crash::persist;
using cinnabar::crash::Recording;
using cinnabar::crash::set;
using cinnabar::crash::sync_pages;

// Seen by every library of the process, also where all else is hidden.
#pragma GCC visibility push(default)
extern "C" {

void pmem_flush(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign) return foreign->flush(CALL(pmem_flush), addr, len);
    NEXT(pmem_flush)(addr, len);
}

void pmem_deep_flush(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign)
        return foreign->flush(CALL(pmem_deep_flush), addr, len);
    NEXT(pmem_deep_flush)(addr, len);
}

// Without an address: it is a fence of whatever the thread has flushed.
void pmem_drain(void) {
    fence(CALL(pmem_drain));
    NEXT(pmem_drain)();
}

int pmem_deep_drain(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign) return foreign->fence(CALL(pmem_deep_drain)), 0;
    return NEXT(pmem_deep_drain)(addr, len);
}

void pmem_persist(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign)
        return persist(*foreign, CALL(pmem_persist), addr, len);
    NEXT(pmem_persist)(addr, len);
}

int pmem_deep_persist(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign)
        return persist(*foreign, CALL(pmem_deep_persist), addr, len), 0;
    return NEXT(pmem_deep_persist)(addr, len);
}

int pmem_msync(const void* addr, size_t len) {
    if (const Recording foreign(addr); foreign)
        return sync_pages(*foreign, CALL(pmem_msync), addr, len), 0;
    return NEXT(pmem_msync)(addr, len);
}

// The real one says what is wrong with a range. That one begins to write back forces nothing.
int msync(void* addr, size_t len, int flags) {
    const int result = NEXT(msync)(addr, len, flags);
    if (const Recording foreign(addr); foreign && result == 0 && (flags & MS_SYNC) != 0)
        sync_pages(*foreign, CALL(msync), addr, len);
    return result;
}

int fsync(int fd) {
    return note_file_sync(CALL(fsync), fd, NEXT(fsync)(fd));
}

int fdatasync(int fd) {
    return note_file_sync(CALL(fdatasync), fd, NEXT(fdatasync)(fd));
}

void* mmap(void* addr, size_t len, int prot, int flags, int fd, off_t offset) noexcept {
    return Foreign::map_with(NEXT(mmap), addr, len, prot, flags, fd, offset);
}

void* mmap64(void* addr, size_t len, int prot, int flags, int fd, off64_t offset) noexcept {
    return Foreign::map_with(NEXT(mmap64), addr, len, prot, flags, fd, offset);
}

int pmem_is_pmem(const void* addr, size_t len) {
    return is_mapped(addr) ? 1 : NEXT(pmem_is_pmem)(addr, len);
}

int pmem_has_auto_flush(void) {
    return Foreign::watched() != nullptr ? 0 : NEXT(pmem_has_auto_flush)();
}

void* pmem_map_file(const char* path, size_t len, int flags, mode_t mode, size_t* mapped_lenp,
                    int* is_pmemp) {
    void* at = NEXT(pmem_map_file)(path, len, flags, mode, mapped_lenp, is_pmemp);
    if (at == nullptr || (is_pmemp == nullptr && !cinnabar::sim::hooked())) return at;
    const bool is_watched = is_mapped(at);  // and what is stored there told from now on
    if (is_watched && is_pmemp != nullptr) *is_pmemp = 1;
    return at;
}

void* pmem_memmove(void* pmemdest, const void* src, size_t len, unsigned flags) {
    if (copy(CALL(pmem_memmove), pmemdest, src, len, flags)) return pmemdest;
    return NEXT(pmem_memmove)(pmemdest, src, len, flags);
}

void* pmem_memcpy(void* pmemdest, const void* src, size_t len, unsigned flags) {
    if (copy(CALL(pmem_memcpy), pmemdest, src, len, flags)) return pmemdest;
    return NEXT(pmem_memcpy)(pmemdest, src, len, flags);
}

void* pmem_memset(void* pmemdest, int c, size_t len, unsigned flags) {
    if (set(CALL(pmem_memset), pmemdest, c, len, flags)) return pmemdest;
    return NEXT(pmem_memset)(pmemdest, c, len, flags);
}

void* pmem_memmove_persist(void* pmemdest, const void* src, size_t len) {
    if (copy(CALL(pmem_memmove_persist), pmemdest, src, len, 0)) return pmemdest;
    return NEXT(pmem_memmove_persist)(pmemdest, src, len);
}

void* pmem_memcpy_persist(void* pmemdest, const void* src, size_t len) {
    if (copy(CALL(pmem_memcpy_persist), pmemdest, src, len, 0)) return pmemdest;
    return NEXT(pmem_memcpy_persist)(pmemdest, src, len);
}

void* pmem_memset_persist(void* pmemdest, int c, size_t len) {
    if (set(CALL(pmem_memset_persist), pmemdest, c, len, 0)) return pmemdest;
    return NEXT(pmem_memset_persist)(pmemdest, c, len);
}

void* pmem_memmove_nodrain(void* pmemdest, const void* src, size_t len) {
    if (copy(CALL(pmem_memmove_nodrain), pmemdest, src, len, PMEM_F_MEM_NODRAIN)) return pmemdest;
    return NEXT(pmem_memmove_nodrain)(pmemdest, src, len);
}

void* pmem_memcpy_nodrain(void* pmemdest, const void* src, size_t len) {
    if (copy(CALL(pmem_memcpy_nodrain), pmemdest, src, len, PMEM_F_MEM_NODRAIN)) return pmemdest;
    return NEXT(pmem_memcpy_nodrain)(pmemdest, src, len);
}

void* pmem_memset_nodrain(void* pmemdest, int c, size_t len) {
    if (set(CALL(pmem_memset_nodrain), pmemdest, c, len, PMEM_F_MEM_NODRAIN)) return pmemdest;
    return NEXT(pmem_memset_nodrain)(pmemdest, c, len);
}

}  // extern "C"
#pragma GCC visibility pop
