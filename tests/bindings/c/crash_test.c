// The crash kit finds a flag that is set before its note is durable.
#include "expect.h"

#include <pthread.h>

static cnb_region* region;
static void* memory;

static int32_t workload(void* is_right, cnb_history* history, cnb_text* why) {
    char* const bytes = memory;
    size_t operation;
    FAILS(BUSY, cnb_close(region));
    FAILS(BUSY, cnb_crash_run(region, NULL, NULL, NULL, NULL));
    if (is_right == NULL) return cnb_text_add(why, "no context", 10), -1;
    OK(cnb_history_begin(history, "ore", 3, &operation));
    OK(cnb_region_store(region, CNB_STORE_COPY, bytes + 64, "ore\n", 4, CNB_HERE));
    OK(cnb_region_flush(region, bytes + 64, 4, CNB_HERE));
    if (*(int*)is_right) OK(cnb_region_fence(region, CNB_HERE));
    OK(cnb_region_store(region, CNB_STORE_WORD, bytes, "\4", 1, CNB_HERE));
    OK(cnb_region_persist(region, bytes, 1, CNB_HERE));
    return cnb_history_acknowledge(history, operation);
}

static int32_t recover(void* context, void* image, size_t length, cnb_text* digest) {
    const unsigned char* bytes = image;
    (void)context;
    return length == 4096 ? cnb_text_add(digest, bytes + 64, bytes[0]) : -1;
}

// As a library's that waits for its threads.
static void never_return(void) {
    for (;;) pause();
}

int main(void) {
    alarm(60);
    pthread_atfork(never_return, NULL, NULL);
    int is_right = 0;
    size_t violations;
    char *text, *json, *image, replay[1000];
    cnb_crash_test test = {.size = sizeof test, .workload = workload, .recover = recover};
    FAILS(INVALID_ARGUMENT, cnb_region_open(&memory, 100, CNB_DOMAIN_CACHE_LINE, &region));
    OK(cnb_region_open(&memory, 4096, CNB_DOMAIN_CACHE_LINE, &region));
    OK(cnb_crash_run(region, &test, NULL, &text, NULL));
    EXPECT(says(text, "no context"));
    test.context = &is_right;
    OK(cnb_crash_run(region, &test, &violations, &text, &json));
    EXPECT(violations == 1 && says(text, "store at crash_test.c:16"));
    EXPECT(sscanf(strstr(json, "\"replay\""), "\"replay\": \"%999[^\"]", replay) == 1);
    OK(cnb_crash_image(region, &test, replay, &image));
    EXPECT(image[0] == 4 && image[64] == 0);
    free(json), free(image);
    is_right = 1;
    OK(cnb_crash_run(region, &test, &violations, NULL, NULL));
    EXPECT(violations == 0);
    OK(cnb_close(region));
}
