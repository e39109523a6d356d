/* By default jemalloc trims a thread's cache after every 64 KiB, which is a handful of requests. */
const char *_rjem_malloc_conf = "tcache_gc_incr_bytes:1048576";
