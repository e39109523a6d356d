// Operations wait in one queue, in the order of their arrival. Each waits for its turn under the limits on operations and
// on bytes, and then takes the latency. Their latencies overlap, and a flush costs nothing, as a volume has no write cache.
//
// This speaks the kernel's protocol itself. It needs only a few of its messages, and so the tests need no libfuse.
#include "volume.h"

#include <fcntl.h>
#include <linux/fuse.h>
#include <sys/stat.h>
#include <sys/uio.h>

// An idle volume saves up its allowance for this long.
#define BURST (50 * MS)
#define LATE (10 * MS)

enum { QUEUE_LENGTH = 1024, PAGE_BYTES = 4096 };

struct operation {
    uint64_t id;
    bool is_read;
    int64_t offset;
    uint32_t length;
    int64_t due;
};

static struct volume *volume;
static int fuse;
static int image;

static struct operation queue[QUEUE_LENGTH];
static uint64_t admitted;
static uint64_t completed;

// Until when the admitted operations have used up each limit.
static int64_t operations_busy_until;
static int64_t bytes_busy_until;

static void respond(uint64_t id, int error, const void *body, size_t length) {
    struct fuse_out_header header = {.len = sizeof header + length, .error = -error, .unique = id};
    struct iovec parts[] = {{&header, sizeof header}, {(void *)body, length}};
    // With ENOENT, the kernel has withdrawn the request.
    check(writev(fuse, parts, 2) >= 0 || errno == ENOENT, "respond to the kernel");
}

static void admit(struct operation operation) {
    int64_t arrival = now();
    operations_busy_until = max(operations_busy_until, arrival - BURST);
    operations_busy_until += time_for(1, volume->operations_per_second);
    bytes_busy_until = max(bytes_busy_until, arrival - BURST);
    bytes_busy_until += time_for(operation.length, volume->bytes_per_second);
    int64_t turn = max(operations_busy_until, bytes_busy_until);
    operation.due = max(arrival, turn) + volume->latency;
    queue[admitted % QUEUE_LENGTH] = operation;
    admitted++;
}

static void begin_read(uint64_t id, const struct fuse_read_in *request) {
    admit((struct operation){.id = id, .is_read = true, .offset = request->offset, .length = request->size});
    // The machine's own disk then works while the operation waits.
    (void)posix_fadvise(image, request->offset, request->size, POSIX_FADV_WILLNEED);
}

static void begin_write(uint64_t id, const struct fuse_write_in *request) {
    admit((struct operation){.id = id, .offset = request->offset, .length = request->size});
    const void *data = request + 1;
    check(pwrite(image, data, request->size, request->offset) == request->size, "write to the image");
}

static void complete(const struct operation *operation) {
    static char data[OPERATION_BYTES];
    if (operation->is_read) {
        check(pread(image, data, operation->length, operation->offset) == operation->length, "read the image");
        volume->reads++;
        volume->read_bytes += operation->length;
        respond(operation->id, 0, data, operation->length);
    } else {
        struct fuse_write_out written = {.size = operation->length};
        volume->writes++;
        volume->written_bytes += operation->length;
        respond(operation->id, 0, &written, sizeof written);
    }
    if (now() > operation->due + LATE) {
        volume->late_operations++;
    }
}

// The loop device asks for this to discard a range, or to fill it with zeros. A hole serves for both.
static void punch_hole(uint64_t id, const struct fuse_fallocate_in *request) {
    int result = fallocate(image, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, request->offset, request->length);
    respond(id, result == 0 ? 0 : errno, NULL, 0);
}

static void negotiate(uint64_t id) {
    struct fuse_init_out terms = {
        .major = 7,
        .minor = 31,
        .flags = FUSE_ASYNC_DIO | FUSE_BIG_WRITES | FUSE_MAX_PAGES,
        .max_background = QUEUE_LENGTH,
        .congestion_threshold = QUEUE_LENGTH,
        .max_write = OPERATION_BYTES,
        .max_pages = OPERATION_BYTES / PAGE_BYTES,
    };
    respond(id, 0, &terms, sizeof terms);
}

static void describe_file(uint64_t id) {
    struct fuse_attr_out description = {
        .attr_valid = 86400,
        .attr = {.ino = FUSE_ROOT_ID, .size = volume->capacity, .mode = S_IFREG | 0600, .nlink = 1, .blksize = PAGE_BYTES},
    };
    respond(id, 0, &description, sizeof description);
}

static void handle(const struct fuse_in_header *request) {
    static const struct fuse_open_out uncached = {.open_flags = FOPEN_DIRECT_IO};
    static const struct fuse_statfs_out file_system = {.st.bsize = PAGE_BYTES};
    uint64_t id = request->unique;
    const void *body = request + 1;
    switch (request->opcode) {
    case FUSE_READ:
        begin_read(id, body);
        break;
    case FUSE_WRITE:
        begin_write(id, body);
        break;
    case FUSE_FALLOCATE:
        punch_hole(id, body);
        break;
    case FUSE_INIT:
        negotiate(id);
        break;
    case FUSE_GETATTR:
        describe_file(id);
        break;
    case FUSE_OPEN:
        respond(id, 0, &uncached, sizeof uncached);
        break;
    case FUSE_STATFS:
        respond(id, 0, &file_system, sizeof file_system);
        break;
    case FUSE_FORGET:
    case FUSE_INTERRUPT:
        // These have no response.
        break;
    default:
        // For a sync or a release, the kernel takes this as success.
        respond(id, ENOSYS, NULL, 0);
    }
}

// Returns false once the file system is gone.
static bool receive(void) {
    static _Alignas(struct fuse_in_header) char request[OPERATION_BYTES + PAGE_BYTES];
    if (read(fuse, request, sizeof request) >= 0) {
        handle((const struct fuse_in_header *)request);
        return true;
    }
    if (errno == ENODEV) {
        return false;
    }
    check(errno == EAGAIN || errno == ENOENT, "read from the kernel");
    return true;
}

void serve_volume(struct volume *shared, int fuse_device, int image_file) {
    volume = shared;
    fuse = fuse_device;
    image = image_file;
    be_punctual();
    // Otherwise the kernel may make this process wait for dirty pages that only it can clean. Containers may forbid it.
    (void)prctl(PR_SET_IO_FLUSHER, 1, 0, 0, 0);
    for (;;) {
        const struct operation *next = &queue[completed % QUEUE_LENGTH];
        int64_t due = completed < admitted ? next->due : NEVER;
        if (due <= now()) {
            complete(next);
            completed++;
            continue;
        }
        bool has_room = admitted - completed < QUEUE_LENGTH;
        struct pollfd requests = {.fd = has_room ? fuse : -1, .events = POLLIN};
        poll_until(&requests, 1, due);
        if (requests.revents && !receive()) {
            return;
        }
    }
}
