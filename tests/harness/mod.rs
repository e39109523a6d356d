//! Shared code of the end-to-end tests.
//!
//! | file | what it holds |
//! |---|---|
//! | `process` | Starts, signals and ends programs |
//! | `launcher.py` | The same for Python |
//! | `weir` | One `weir dev` process |
//! | `cluster` | A cluster of three nodes |
//! | `alarms` | Fails a test whose nodes report damage, repairs or errors without a cause |
//! | `printed` | Runs the commands that Weir advises, as it prints them |
//! | `certificates` | A CA, and certificates that it signs |
//! | `wire` | HTTP as raw bytes on a socket |
//! | `nginx` | nginx as a proxy and as a cache |
//! | `s3` | An S3 server with faults |
//! | `proxy` | An HTTP proxy that breaks, stalls and loses responses |
//! | `packages` | Installs npm and PyPI packages |
//! | `ports` | Ports that a test may leave and take again |
//! | `node_ports` | The same for three nodes |
//! | `program` | A program in another language that a test talks to |
//! | `disk` | A small separate file system |
//! | `tests` | Shows that false alarms do fail a test |

pub(crate) mod alarms;
pub(crate) mod certificates;
pub(crate) mod cluster;
pub(crate) mod disk;
pub(crate) mod nginx;
pub(crate) mod node_ports;
pub(crate) mod packages;
pub(crate) mod ports;
pub(crate) mod printed;
pub(crate) mod process;
pub(crate) mod program;
pub(crate) mod proxy;
pub(crate) mod s3;
pub(crate) mod tests;
pub(crate) mod weir;
pub(crate) mod wire;

use std::io::Write as _;
use std::path::{Path, PathBuf};

pub(crate) use ports::port;
pub(crate) use weir::{Storage, Weir};

/// The build directory for these tests, inside cargo's own, so that nothing is installed beside the sources.
pub(crate) fn build_dir() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
}

/// This directory: `tests/` of the checkout.
pub(crate) fn tests_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests")
}

/// An empty directory that is removed when the value is dropped.
pub(crate) fn scratch() -> tempfile::TempDir {
    tempfile::TempDir::with_prefix_in("weir-", build_dir()).unwrap()
}

/// Like [`scratch`], but on a tmpfs if there is one with room for a cluster. On the disk that builds and other tests write
/// to, an fsync can take a second.
pub(crate) fn scratch_on_tmpfs() -> tempfile::TempDir {
    const TMPFS: &str = "/dev/shm";
    const NEEDED_BYTES: u64 = 4 << 30;
    rustix::fs::statvfs(TMPFS)
        .ok()
        .filter(|space| space.f_bavail * space.f_frsize >= NEEDED_BYTES)
        .and_then(|_| tempfile::TempDir::with_prefix_in("weir-", TMPFS).ok())
        .unwrap_or_else(scratch)
}

/// A client for servers without TLS, which needs no CAs and no provider of cryptography.
pub(crate) fn http() -> reqwest::blocking::ClientBuilder {
    reqwest::blocking::Client::builder()
        .no_proxy()
        .tls_backend_preconfigured(weir_tls::trust_nobody())
}

/// A line that is seen although the test passes: the test runner keeps back only what goes through `print!`.
pub(crate) fn announce(line: &str) {
    let mut out = std::io::stdout().lock();
    // The runner may have printed the beginning of a line.
    out.write_all(format!("\n{line}\n").as_bytes()).unwrap();
    out.flush().unwrap();
}

/// A random generator. A failed test prints its seed, which `WEIR_TEST_SEED` sets.
pub(crate) fn seeded() -> fastrand::Rng {
    let seed = std::env::var("WEIR_TEST_SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    println!("WEIR_TEST_SEED={seed}");
    fastrand::Rng::with_seed(seed)
}
