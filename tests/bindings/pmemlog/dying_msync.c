// Preloaded: the process ends at its Nth msync, which DIE_AT says. The others do nothing, as on
// tmpfs. It leaves a list of its mappings in the file `maps`.
#include <stdio.h>
#include <stdlib.h>

static void die(void) {
    FILE* from = fopen("/proc/self/maps", "r");
    FILE* to = fopen("maps", "w");
    for (int byte; (byte = fgetc(from)) != EOF;) fputc(byte, to);
    fclose(to);
    _Exit(9);
}

int msync(void* from, size_t length, int flags) {
    static int calls;
    (void)from, (void)length, (void)flags;
    if (++calls == atoi(getenv("DIE_AT"))) die();
    return 0;
}
