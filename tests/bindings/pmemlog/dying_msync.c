// Preloaded: the process ends at its Nth msync, which DIE_AT says. The others do nothing, as on
// tmpfs. It leaves a list of its open files in the file `files`.
#define _POSIX_C_SOURCE 200809L  // NOLINT
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

static void die(void) {
    FILE* to = fopen("files", "w");
    DIR* descriptors = opendir("/proc/self/fd");
    for (const struct dirent* entry; (entry = readdir(descriptors)) != NULL;) {
        char file[256] = {0};
        if (readlinkat(dirfd(descriptors), entry->d_name, file, sizeof file - 1) > 0)
            fputs(file, to);
    }
    fclose(to);
    _Exit(9);
}

int msync(void* from, size_t length, int flags) {
    static int calls;
    (void)from, (void)length, (void)flags;
    if (++calls == atoi(getenv("DIE_AT"))) die();
    return 0;
}
