/* By default jemalloc returns blocks of 8 MiB and more to the system at once, but catch-up reads keep reusing them. */
const char *_rjem_malloc_conf = "oversize_threshold:0";
