//! jemalloc. Under load, the system's allocator and mimalloc are slower by a quarter and an eighth, as one thread frees what
//! another has allocated. Its background threads also return free memory while the server is idle. They do not work on macOS.

use std::env;
use std::os::unix::process::CommandExt as _;

use weir_server::config::{ConfigArgs, memory_limit};

use crate::own_program;

#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Adds to the options in `malloc_conf.c`.
const OPTIONS_VARIABLE: &str = "_RJEM_MALLOC_CONF";

/// On a busy machine, the runtime's pool grows to about a hundred threads. Their default caches would take 50 MiB.
const SMALL_CACHES: &str = ",tcache_max:1024,tcache_ncached_max:128-1024:20,tcache_gc_incr_bytes:1048576,narenas:2";

/// For how many milliseconds the allocator may keep freed memory under this limit. `None`: its default of 10 s, in which a few
/// large writes free more than a small container has.
fn decay_ms(limit_bytes: u64) -> Option<u64> {
    let limit_mib = limit_bytes >> 20;
    (limit_mib < 2048).then(|| limit_mib.saturating_sub(256))
}

/// The allocator's options under this limit, unless its defaults serve.
fn options(limit_bytes: u64) -> Option<String> {
    let decay_ms = decay_ms(limit_bytes)?;
    let caches = if limit_bytes < 1 << 30 { SMALL_CACHES } else { "" };
    Some(format!("dirty_decay_ms:{decay_ms}{caches}"))
}

/// With transparent huge pages, each arena and each thread's stack takes megabytes as soon as it is touched. jemalloc's option
/// `thp:never` covers neither the stacks nor its own metadata. Pages that are huge already stay so, which is why this comes first.
pub(crate) fn disable_huge_pages() {
    // A sandbox may refuse the call. The process then only takes more memory.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// The limit that the allocator must allow for. A configuration in a pipe is left alone, as it can be read only once.
fn limit_of(args: &ConfigArgs) -> Option<u64> {
    if args.file.as_ref().is_some_and(|path| !path.is_file()) {
        return memory_limit();
    }
    let (config, _) = args.load().ok()?;
    config.allocator_limit()
}

/// With little memory, replaces this process by one whose allocator returns memory sooner. Its options are read only at the
/// start, and changing them later would take `unsafe`. Must precede reading any input, which may be a pipe.
pub(crate) fn fit_to_memory_limit(args: &ConfigArgs) {
    if !cfg!(all(feature = "jemalloc", target_os = "linux")) || env::var_os(OPTIONS_VARIABLE).is_some() {
        return;
    }
    if let Some(options) = limit_of(args).and_then(options)
        && let Ok(mut command) = own_program::same_command()
    {
        command.env(OPTIONS_VARIABLE, options);
        // After a failure, this process goes on as it is.
        let _ = command.exec();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_limits_shorten_the_decay() {
        let decays = [128, 256, 512, 2047, 2048].map(|mib| decay_ms(mib << 20));
        assert_eq!(decays, [Some(0), Some(0), Some(256), Some(1791), None]);
    }

    #[test]
    fn only_smallest_limits_shrink_the_caches() {
        assert!(
            options(512 << 20)
                .unwrap()
                .starts_with("dirty_decay_ms:256,tcache_max:")
        );
        assert_eq!(options(1 << 30).unwrap(), "dirty_decay_ms:768");
    }
}
