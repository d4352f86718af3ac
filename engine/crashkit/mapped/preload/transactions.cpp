// Wraps libpmemobj's transaction functions to tell the recorder which ranges a transaction covers
// (record/transactions.hpp). The originals may leave by longjmp, so no object with a
// destructor is alive while one runs.
#include <dlfcn.h>
#include <libpmemobj.h>

#include <array>
#include <cstdarg>
#include <tuple>

#include "base/check.hpp"
#include "crashkit/mapped/record/foreign.hpp"

#define ORIGINAL(name) reinterpret_cast<decltype(&(name))>(libpmemobj_function(#name))

namespace {

using cinnabar::crash::Foreign;
using cinnabar::crash::Recorder;

void* libpmemobj_function(const char* name) {
    void* function = ::dlsym(RTLD_NEXT, name);
    // An interpreter's module may have loaded the library for itself alone.
    if (function == nullptr) function = ::dlsym(::dlopen("libpmemobj.so.1", RTLD_LAZY), name);
    CNB_CHECK(function != nullptr);
    return function;
}

void check_stores() {
    if (ORIGINAL(pmemobj_tx_stage)() == TX_STAGE_WORK)
        Foreign::with_recorder(&Recorder::check_transaction);
}

void cover(uint64_t offset, uint64_t size) {
    Foreign::with_recorder([=](Recorder& recorder) { recorder.add_to_transaction(offset, size); });
}

void adding(uint64_t offset, uint64_t size) {
    check_stores();
    cover(offset, size);
}

template <class... Arguments>
PMEMoid allocate(PMEMoid (*original)(Arguments...), Arguments... arguments) {
    check_stores();
    const PMEMoid object = original(arguments...);
    if (!OID_IS_NULL(object)) cover(object.off, ORIGINAL(pmemobj_alloc_usable_size)(object));
    return object;
}

}  // namespace

#pragma GCC visibility push(default)
extern "C" {

// C cannot forward variable arguments. Each of these takes one word, so the wrapper copies them and
// passes a fixed number of words; the original stops reading at TX_PARAM_NONE, which is 0.
int pmemobj_tx_begin(PMEMobjpool* pop, jmp_buf env, ...) {
    std::array<uintptr_t, 128> words = {};
    va_list list;
    va_start(list, env);
    for (size_t used = 0;;) {
        // NOLINTNEXTLINE(clang-analyzer-valist.Uninitialized): va_start is just above.
        const int type = va_arg(list, int);
        if (type == TX_PARAM_NONE) break;
        CNB_CHECK(used + 3 < words.size());
        words[used++] = static_cast<uintptr_t>(type);
        words[used++] = va_arg(list, uintptr_t);
        if (type == TX_PARAM_CB) words[used++] = va_arg(list, uintptr_t);
    }
    va_end(list);
    if (ORIGINAL(pmemobj_tx_stage)() == TX_STAGE_NONE)
        Foreign::with_recorder(&Recorder::begin_transaction);
    return std::apply([&](auto... word) { return ORIGINAL(pmemobj_tx_begin)(pop, env, word...); },
                      words);
}

int pmemobj_tx_add_range(PMEMoid oid, uint64_t off, size_t size) {
    adding(oid.off + off, size);
    return ORIGINAL(pmemobj_tx_add_range)(oid, off, size);
}

int pmemobj_tx_xadd_range(PMEMoid oid, uint64_t off, size_t size, uint64_t flags) {
    adding(oid.off + off, size);
    return ORIGINAL(pmemobj_tx_xadd_range)(oid, off, size, flags);
}

int pmemobj_tx_add_range_direct(const void* ptr, size_t size) {
    adding(ORIGINAL(pmemobj_oid)(ptr).off, size);
    return ORIGINAL(pmemobj_tx_add_range_direct)(ptr, size);
}

int pmemobj_tx_xadd_range_direct(const void* ptr, size_t size, uint64_t flags) {
    adding(ORIGINAL(pmemobj_oid)(ptr).off, size);
    return ORIGINAL(pmemobj_tx_xadd_range_direct)(ptr, size, flags);
}

PMEMoid pmemobj_tx_alloc(size_t size, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_alloc), size, type_num);
}

PMEMoid pmemobj_tx_zalloc(size_t size, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_zalloc), size, type_num);
}

PMEMoid pmemobj_tx_xalloc(size_t size, uint64_t type_num, uint64_t flags) {
    return allocate(ORIGINAL(pmemobj_tx_xalloc), size, type_num, flags);
}

PMEMoid pmemobj_tx_realloc(PMEMoid oid, size_t size, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_realloc), oid, size, type_num);
}

PMEMoid pmemobj_tx_zrealloc(PMEMoid oid, size_t size, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_zrealloc), oid, size, type_num);
}

PMEMoid pmemobj_tx_strdup(const char* s, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_strdup), s, type_num);
}

PMEMoid pmemobj_tx_xstrdup(const char* s, uint64_t type_num, uint64_t flags) {
    return allocate(ORIGINAL(pmemobj_tx_xstrdup), s, type_num, flags);
}

PMEMoid pmemobj_tx_wcsdup(const wchar_t* s, uint64_t type_num) {
    return allocate(ORIGINAL(pmemobj_tx_wcsdup), s, type_num);
}

PMEMoid pmemobj_tx_xwcsdup(const wchar_t* s, uint64_t type_num, uint64_t flags) {
    return allocate(ORIGINAL(pmemobj_tx_xwcsdup), s, type_num, flags);
}

void pmemobj_tx_commit() {
    check_stores();
    ORIGINAL(pmemobj_tx_commit)();
}

void pmemobj_tx_process() {
    check_stores();
    ORIGINAL(pmemobj_tx_process)();
}

}  // extern "C"
#pragma GCC visibility pop
