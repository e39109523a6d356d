// Preloaded into the nodes of sick.py, so that faults of disks need no privileges.
// SICK_SYNC_FILE names a file whose length is the delay of each sync, in milliseconds.
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

// A sync that hangs ends this soon after the disk has recovered.
static const long POLL_MS = 100;

static void delay_sync(void) {
    struct stat file;
    long waited_ms = 0;
    while (stat(getenv("SICK_SYNC_FILE"), &file) == 0 && waited_ms < file.st_size) {
        long left_ms = file.st_size - waited_ms;
        long step_ms = left_ms < POLL_MS ? left_ms : POLL_MS;
        usleep(step_ms * 1000);
        waited_ms += step_ms;
    }
}

int fsync(int fd) {
    delay_sync();
    return syscall(SYS_fsync, fd);
}

int fdatasync(int fd) {
    delay_sync();
    return syscall(SYS_fdatasync, fd);
}

// The journal's direct writes include their sync.
ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    if (fcntl(fd, F_GETFL) & O_DSYNC) {
        delay_sync();
    }
    return syscall(SYS_pwrite64, fd, bytes, length, offset);
}
