/* By default jemalloc trims a thread's cache after every 64 KiB, which is a handful of requests.
 * It also has four arenas per core, each of which keeps freed memory that the others cannot use. */
const char *_rjem_malloc_conf = "tcache_gc_incr_bytes:1048576,narenas:8";
