// Preloaded into nodes and edges: their time of day is the number of milliseconds in the file READERS_CLOCK. Timeouts keep the real clock.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *now_ms;
static int (*real_clock)(clockid_t, struct timespec *);

__attribute__((constructor)) static void open_clock(void) {
    now_ms = mmap(NULL, sizeof *now_ms, PROT_READ, MAP_SHARED, open(getenv("READERS_CLOCK"), O_RDONLY), 0);
    if (now_ms == MAP_FAILED) abort();
    real_clock = dlsym(RTLD_NEXT, "clock_gettime");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    // The allocator asks before constructors run.
    if (!real_clock) return syscall(SYS_clock_gettime, clock, time);
    if (clock != CLOCK_REALTIME) return real_clock(clock, time);
    int64_t ms = *now_ms;
    *time = (struct timespec){ms / 1000, ms % 1000 * 1000000};
    return 0;
}
