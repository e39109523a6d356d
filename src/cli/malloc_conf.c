/* By default jemalloc trims a thread's cache after every 64 KiB, which is a handful of requests. allocator.rs explains the
 * threshold. */
const char *_rjem_malloc_conf = "tcache_gc_incr_bytes:1048576,oversize_threshold:1048576";
