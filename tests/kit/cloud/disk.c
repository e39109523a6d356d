// disk DIRECTORY ext4|xfs CAPACITY_BYTES: mounts an empty file system on a modelled cloud volume. It needs root.
//
// The file system lies on a loop device, whose file is served by a child process (volume.c). The data is in a sparse file
// without a name, on the file system that has DIRECTORY. The disk begins without limits. These are its commands:
//
//     limit LATENCY_US OPERATIONS_PER_S BYTES_PER_S   sets the speed; 0 means no limit
//     counts                                          reads, their bytes, writes, their bytes, and late operations
//     drop-caches                                     writes dirty pages, and drops the disk's pages from the page cache
//
// The mount is the only thing that needs cleaning up. Once it is gone, the kernel frees the device and the data.
#include "volume.h"

#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <linux/loop.h>
#include <signal.h>
#include <spawn.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/signalfd.h>
#include <sys/wait.h>

static const char *directory;
static struct volume *volume;
static char device_path[32];

// What `clean_up` must undo.
static char image_path[PATH_MAX];
static pid_t server;
static int device = -1;
static bool is_mounted;
// The server inherits the call of `clean_up` at its exit, but owns none of these.
static bool is_server;

static void set_limits(int64_t latency, int64_t operations_per_second, int64_t bytes_per_second) {
    volume->latency = latency;
    volume->operations_per_second = operations_per_second;
    volume->bytes_per_second = bytes_per_second;
}

static void remove_image_name(void) {
    if (image_path[0]) {
        // This fails if the set-up has failed before it mounted anything.
        (void)umount2(image_path, MNT_DETACH);
        unlink(image_path);
        image_path[0] = 0;
    }
}

static void clean_up(void) {
    if (is_server) {
        return;
    }
    set_limits(0, 0, 0);
    remove_image_name();
    if (is_mounted && umount2(directory, MNT_DETACH) != 0) {
        perror("disk: cannot unmount");
    }
    if (device >= 0) {
        close(device);
    }
    // A process that still uses the disk now gets errors. The loop device is freed when it closes its files.
    if (server > 0) {
        kill(server, SIGKILL);
        waitpid(server, NULL, 0);
    }
}

// Returns a file that becomes readable when this process should end.
static int watch_signals(void) {
    sigset_t signals;
    sigemptyset(&signals);
    sigaddset(&signals, SIGHUP);
    sigaddset(&signals, SIGINT);
    sigaddset(&signals, SIGPIPE);
    sigaddset(&signals, SIGTERM);
    check(sigprocmask(SIG_BLOCK, &signals, NULL) == 0, "block signals");
    int file = signalfd(-1, &signals, SFD_CLOEXEC);
    check(file >= 0, "watch signals");
    return file;
}

static int create_image(void) {
    snprintf(image_path, sizeof image_path, "%s/image-XXXXXX", directory);
    int image = mkostemp(image_path, O_CLOEXEC);
    check(image >= 0, "create the image");
    check(ftruncate(image, volume->capacity) == 0, "size the image");
    return image;
}

// Returns the open file of the volume. It is mounted over the image's name only until it is open.
static int start_volume(void) {
    int image = create_image();
    int fuse = open("/dev/fuse", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    check(fuse >= 0, "open /dev/fuse");
    char options[128];
    snprintf(options, sizeof options, "fd=%d,rootmode=100000,user_id=0,group_id=0,max_read=%d", fuse, OPERATION_BYTES);
    check(mount("weir-test-volume", image_path, "fuse", 0, options) == 0, "mount the volume");

    server = fork();
    check(server >= 0, "start the server");
    if (server == 0) {
        is_server = true;
        check(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0, "follow the parent");
        serve_volume(volume, fuse, image);
        exit(0);
    }
    // If this stayed open, requests would wait forever after the server's death.
    close(fuse);
    close(image);

    int file = open(image_path, O_RDWR | O_DIRECT | O_CLOEXEC);
    check(file >= 0, "open the volume");
    remove_image_name();
    return file;
}

static void attach_device(int file) {
    int control = open("/dev/loop-control", O_RDWR | O_CLOEXEC);
    check(control >= 0, "open /dev/loop-control");
    // Without direct I/O, the device would execute one request at a time.
    struct loop_config config = {.fd = file, .block_size = 512, .info.lo_flags = LO_FLAGS_DIRECT_IO | LO_FLAGS_AUTOCLEAR};
    for (;;) {
        int number = ioctl(control, LOOP_CTL_GET_FREE);
        check(number >= 0, "find a loop device");
        snprintf(device_path, sizeof device_path, "/dev/loop%d", number);
        device = open(device_path, O_RDWR | O_CLOEXEC);
        check(device >= 0, "open the loop device");
        if (ioctl(device, LOOP_CONFIGURE, &config) == 0) {
            break;
        }
        // Another test may have taken the device meanwhile.
        check(errno == EBUSY, "configure the loop device");
        close(device);
    }
    close(control);
}

static void make_file_system(const char *kind) {
    // Tests run as root, so no space is reserved for it. Lazy initialisation would write during the measurement.
    char *ext4[] = {"mkfs.ext4", "-q", "-m0", "-Elazy_itable_init=0,lazy_journal_init=0", device_path, NULL};
    char *xfs[] = {"mkfs.xfs", "-q", device_path, NULL};
    char **command = strcmp(kind, "xfs") == 0 ? xfs : ext4;
    pid_t child;
    errno = posix_spawnp(&child, command[0], NULL, NULL, command, environ);
    check(errno == 0, "start mkfs");
    int status;
    check(waitpid(child, &status, 0) == child, "wait for mkfs");
    if (status != 0) {
        fprintf(stderr, "disk: %s has failed\n", command[0]);
        exit(1);
    }
}

static int drop_file(const char *path, const struct stat *status, int kind, struct FTW *position) {
    (void)kind;
    (void)position;
    if (!S_ISREG(status->st_mode)) {
        return 0;
    }
    // A running node may have deleted the file.
    int file = open(path, O_RDONLY);
    if (file >= 0) {
        (void)posix_fadvise(file, 0, 0, POSIX_FADV_DONTNEED);
        close(file);
    }
    return 0;
}

// The kernel's own switch for this would also drop the caches of everything else on the machine.
static void drop_caches(void) {
    enum { OPEN_DIRECTORIES = 16 };
    int root = open(directory, O_RDONLY);
    check(root >= 0, "open the directory");
    check(syncfs(root) == 0, "sync");
    close(root);
    check(nftw(directory, drop_file, OPEN_DIRECTORIES, FTW_PHYS | FTW_MOUNT) == 0, "list the files");
    // ext4 caches its own blocks as pages of the device.
    (void)posix_fadvise(device, 0, 0, POSIX_FADV_DONTNEED);
}

static void execute(const char *command) {
    int64_t latency_us;
    int64_t operations;
    int64_t bytes;
    bool is_limit = sscanf(command, "limit %ld %ld %ld", &latency_us, &operations, &bytes) == 3;
    if (is_limit && latency_us >= 0 && operations >= 0 && bytes >= 0) {
        set_limits(latency_us * US, operations, bytes);
        puts("ok");
    } else if (strcmp(command, "counts") == 0) {
        printf("%ld %ld ", volume->reads, volume->read_bytes);
        printf("%ld %ld ", volume->writes, volume->written_bytes);
        printf("%ld\n", volume->late_operations);
    } else if (strcmp(command, "drop-caches") == 0) {
        drop_caches();
        puts("ok");
    } else {
        printf("error: '%s' is no valid command\n", command);
    }
}

static void execute_commands(int signals) {
    begin_commands();
    for (;;) {
        struct pollfd files[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = signals, .events = POLLIN}};
        poll_until(files, 2, NEVER);
        char command[COMMAND_BYTES];
        if (files[1].revents || !read_command(command)) {
            return;
        }
        execute(command);
    }
}

int main(int count, char **arguments) {
    if (count != 4 || (strcmp(arguments[2], "ext4") != 0 && strcmp(arguments[2], "xfs") != 0)) {
        fputs("usage: disk DIRECTORY ext4|xfs CAPACITY_BYTES\n", stderr);
        return 2;
    }
    directory = arguments[1];
    const char *kind = arguments[2];
    volume = mmap(NULL, sizeof *volume, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    check(volume != MAP_FAILED, "share memory");
    volume->capacity = parse_number(arguments[3], 1, INT64_MAX);

    // A test runner kills a test's whole process group, and this process must survive that to clean up. The call fails
    // only if the process has a group of its own already.
    (void)setsid();
    int signals = watch_signals();
    atexit(clean_up);

    int file = start_volume();
    attach_device(file);
    close(file);
    make_file_system(kind);
    check(mount(device_path, directory, kind, 0, NULL) == 0, "mount the file system");
    is_mounted = true;
    execute_commands(signals);
    return 0;
}
