/* Preloaded into a node, this library shows it a busy machine with 96 cores and transparent huge pages. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { CORES = 96, THREAD_DELAY_US = 500000, CURRENT_DIRECTORY = -100 };

int sched_getaffinity(pid_t pid, size_t size, cpu_set_t *set) {
    CPU_ZERO_S(size, set);
    for (int core = 0; core < CORES; core++) {
        CPU_SET_S(core, size, set);
    }
    return 0;
}

/* Hides the limits of the container that runs the test. */
int open64(const char *path, int flags, int mode) {
    if (strcmp(path, "/proc/self/cgroup") == 0) {
        path = "/dev/null";
    }
    return syscall(SYS_openat, CURRENT_DIRECTORY, path, flags, mode);
}

/* Makes the kernel's mode `madvise` behave like `always`. */
void *mmap(void *address, size_t size, int protection, int flags, int file, off_t offset) {
    void *mapping = (void *)syscall(SYS_mmap, address, size, protection, flags, file, offset);
    if (mapping != MAP_FAILED && (flags & MAP_ANONYMOUS)) {
        madvise(mapping, size, MADV_HUGEPAGE);
    }
    return mapping;
}

struct start {
    void *(*run)(void *);
    void *argument;
};

static void *start_late(void *allocated) {
    struct start start = *(struct start *)allocated;
    free(allocated);
    if (access(getenv("BUSY_FILE"), F_OK) == 0) {
        usleep(THREAD_DELAY_US);
    }
    return start.run(start.argument);
}

/* While the file that BUSY_FILE names exists, a new thread has to wait for a core. */
int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
    typeof(pthread_create) *create = dlsym(RTLD_NEXT, "pthread_create");
    struct start *start = malloc(sizeof *start);
    *start = (struct start){run, argument};
    return create(thread, attributes, start_late, start);
}
