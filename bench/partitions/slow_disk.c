// An LD_PRELOAD library that simulates a disk for one process: a sync takes 1 ms, and at most 3,000
// start per second. Nothing is synced, so the real disk adds no delay. The first eight bytes of
// COUNTER_FILE count the syncs of all processes.

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { SECOND_NS = 1000000000, LATENCY_NS = SECOND_NS / 1000, INTERVAL_NS = SECOND_NS / 3000 };

static _Atomic int64_t next_start_ns, *syncs;

__attribute__((constructor)) static void map_counter(void) {
    int fd = open(COUNTER_FILE, O_RDWR);
    syncs = mmap(NULL, sizeof *syncs, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (syncs == MAP_FAILED) abort();
    close(fd);
}

int fsync(int fd) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_ns = (int64_t)now.tv_sec * SECOND_NS + now.tv_nsec, next_ns = next_start_ns, start_ns;
    do {
        start_ns = next_ns > now_ns ? next_ns : now_ns;
    } while (!atomic_compare_exchange_weak(&next_start_ns, &next_ns, start_ns + INTERVAL_NS));
    struct timespec end = {(start_ns + LATENCY_NS) / SECOND_NS, (start_ns + LATENCY_NS) % SECOND_NS};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) {}
    ++*syncs;
    return 0;
}

int fdatasync(int fd) { return fsync(fd); }
