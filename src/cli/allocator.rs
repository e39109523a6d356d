//! jemalloc. Under load, the system's allocator and mimalloc are slower by a quarter and an eighth, as one thread frees what
//! another has allocated. Its background threads also return free memory while the server is idle. They do not work on macOS.

use weir_server::config::Config;

#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Has the allocator return large blocks to the system at once, if the node has little memory.
///
/// With background threads, jemalloc keeps what was freed for up to 10 s, which after a few large writes is more than a small
/// node has. Without them it does not keep blocks of `oversize_threshold` or more: see `malloc_conf.c`.
pub(crate) fn fit_to(config: &Config) {
    const SMALL_BYTES: u64 = 1 << 30;
    if config.memory_budget_bytes() < SMALL_BYTES {
        // It fails only where there are no such threads.
        #[cfg(all(feature = "jemalloc", target_os = "linux"))]
        let _ = tikv_jemalloc_ctl::background_thread::write(false);
    }
}
