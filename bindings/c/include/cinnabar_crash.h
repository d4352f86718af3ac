// The crash tester for C. cinnabar.h includes this header, and its conventions hold here. Each call
// is the one of cinnabar/crash.hpp that its comment names.
#ifndef CINNABAR_CRASH_H
#define CINNABAR_CRASH_H

#include "cinnabar.h"  // NOLINT(misc-header-include-cycle): a program may include either one.

#ifdef __cplusplus
extern "C" {
#endif

// NOLINTBEGIN(modernize-use-using, readability-identifier-naming): this is C.

typedef struct cnb_region cnb_region;    // of the thread that has opened it
typedef struct cnb_history cnb_history;  // of the callback and its thread
typedef struct cnb_text cnb_text;        // likewise: what a callback has to say

enum { CNB_DOMAIN_BYTE, CNB_DOMAIN_CACHE_LINE, CNB_DOMAIN_PAGE };
// Region::attach to `*memory`; if that is NULL, Region::create, whose memory it then is.
int32_t cnb_region_open(void** memory, size_t length, uint32_t domain, cnb_region** region);

// The last two arguments of the calls below, by which reports name them.
#define CNB_HERE __FILE__, __LINE__

// Region::store (of 1, 2, 4 or 8 bytes), copy, copy_nt
enum { CNB_STORE_WORD, CNB_STORE_COPY, CNB_STORE_NON_TEMPORAL };
int32_t cnb_region_store(cnb_region* region, uint32_t how, void* to, const void* from,
                         size_t length, const char* file, uint32_t line);
// Region::flush, fence, persist (which is sync in the page domain)
int32_t cnb_region_flush(cnb_region* region, const void* from, size_t length, const char* file,
                         uint32_t line);
int32_t cnb_region_fence(cnb_region* region, const char* file, uint32_t line);
int32_t cnb_region_persist(cnb_region* region, const void* from, size_t length, const char* file,
                           uint32_t line);

// History::begin, acknowledge
int32_t cnb_history_begin(cnb_history* history, const void* what, size_t length, size_t* operation);
int32_t cnb_history_acknowledge(cnb_history* history, size_t operation);
int32_t cnb_text_add(cnb_text* text, const void* data, size_t length);

// It never grows; nor do cnb_bytes and cnb_tid.
typedef struct cnb_operation {
    cnb_bytes what;
    uint64_t acknowledged;
} cnb_operation;

enum { CNB_PREFIX_OF_APPENDS, CNB_ACKNOWLEDGED_SUBSET, CNB_ATOMIC_RECORDS };

// crash::Test and crash::Options. A callback with a negative result counts as one that threw, and
// its text says why.
typedef struct cnb_crash_test {
    size_t size;
    int32_t (*workload)(void* context, cnb_history* history, cnb_text* why);
    // In another process.
    int32_t (*recover)(void* context, void* image, size_t length, cnb_text* digest);
    // Says what is wrong, or nothing. NULL: `oracle` does.
    int32_t (*check)(void* context, cnb_bytes digest, const cnb_operation* operations, size_t count,
                     cnb_text* wrong);
    void* context;
    uint32_t oracle;                      // CNB_PREFIX_OF_APPENDS, ...
    uint32_t recovery_time_max_ms;        // 10 s
    uint64_t seed;                        // 1
    uint64_t images_per_crash_point_max;  // 20,000
    uint64_t violations_max;              // 10
    const char* image_folder;
    const char* page_folder;
} cnb_crash_test;

// crash::run, one at a time in a process (CNB_E_BUSY). Violations are no error: they are counted,
// and told for people and as JSON.
int32_t cnb_crash_run(cnb_region* region, const cnb_crash_test* test, size_t* violations,
                      char** text, char** json);
// crash::image_of: as many bytes as the region has.
int32_t cnb_crash_image(cnb_region* region, const cnb_crash_test* test, const char* replay,
                        char** image);

// NOLINTEND(modernize-use-using, readability-identifier-naming)

#ifdef __cplusplus
}
#endif

#endif
