//! The memory allocator.
//!
//! Under load, the system's allocator took a seventh of the time, mostly to coalesce freed memory. mimalloc is as fast as
//! jemalloc, builds in a tenth of the time, and finds the page size at run time. Transparent huge pages are off, as each
//! would stay in memory for the sake of a single block.

use std::thread;
use std::time::Duration;

const COLLECT_INTERVAL: Duration = Duration::from_secs(10);

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Returns free memory to the system from now on. By itself, mimalloc does that only while the process goes on allocating.
pub(crate) fn collect_periodically() {
    let collect = || {
        loop {
            thread::sleep(COLLECT_INTERVAL);
            mimalloc::collect(true);
        }
    };
    // If no thread can be started, the runtime fails as well, and says so.
    let _ = thread::Builder::new().name("weir-collect".to_owned()).spawn(collect);
}
