// The model of a cloud's network volume, as a FUSE file system that consists of one file.
#pragma once
#include "program.h"

// As on AWS's volumes, a larger request counts as several operations.
enum { OPERATION_BYTES = 256 << 10 };

// The server shares this with the process that executes commands.
struct volume {
    int64_t capacity;

    // Each is 0 for no limit.
    _Atomic int64_t latency;
    _Atomic int64_t operations_per_second;
    _Atomic int64_t bytes_per_second;

    _Atomic int64_t reads;
    _Atomic int64_t read_bytes;
    _Atomic int64_t writes;
    _Atomic int64_t written_bytes;
    // Operations that ended much later than the model says, because the machine or its own disk was busy.
    _Atomic int64_t late_operations;
};

// Serves the requests from an open `/dev/fuse` until its file system is gone. The file `image` holds the data.
void serve_volume(struct volume *volume, int fuse, int image);
