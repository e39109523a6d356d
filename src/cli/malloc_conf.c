/* By default jemalloc trims a thread's cache after every 64 KiB, which is a handful of requests.
 * That cache has only 20 objects of most middle sizes, fewer than one batch of appends frees.
 * It also has four arenas per core, each of which keeps freed memory that the others cannot use.
 * And it takes new pages rather than split a freed range of over 64 times the size, such as a deleted stream leaves. */
const char *_rjem_malloc_conf =
    "tcache_gc_incr_bytes:4194304,tcache_ncached_max:128-3584:100,narenas:8,lg_extent_max_active_fit:12";
