// Preloaded: the process ends at its Nth msync, which DIE_AT says. The others do nothing, as on
// tmpfs.
#include <stdlib.h>

int msync(void* from, size_t length, int flags) {
    static int calls;
    (void)from, (void)length, (void)flags;
    if (++calls == atoi(getenv("DIE_AT"))) _Exit(9);
    return 0;
}
