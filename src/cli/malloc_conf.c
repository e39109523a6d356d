/* By default jemalloc returns blocks of 8 MiB and more to the system at once, but catch-up reads keep reusing them. It also
   trims a thread's cache after every 64 KiB, which is a handful of requests. */
const char *_rjem_malloc_conf = "oversize_threshold:0,tcache_gc_incr_bytes:1048576";
