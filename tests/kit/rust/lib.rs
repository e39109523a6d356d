//! The kit with which Rust tests start nodes, inject faults and wait for conditions.
//!
//! Most tests begin with a [`server::Server`] or a [`cluster::Cluster`], and wait with [`wait::eventually`]. Dropping a server
//! or a cluster ends its processes. Tests may run in parallel, as threads of one process or as separate processes.
//!
//! | file | what it holds |
//! |---|---|
//! | `server` | One node that a test starts, signals, kills and restarts |
//! | `cluster` | Three nodes that a test kills, pauses and restarts one by one |
//! | `dev_cluster` | The three nodes of `weir dev --nodes 3` |
//! | `wait` | Waits for a condition, in blocking and in async code |
//! | `alarms` | Fails a test whose nodes report damage, repairs or errors without a cause |
//! | `ports` | Ports that no other test gets |
//! | `paths` | Finds the `weir` binary, and creates temporary directories |
//! | `commands` | Runs `weir` commands, to their end or in the background |
//! | `printed` | Runs the commands that Weir advises, as it prints them |
//! | `requests` | HTTP requests |
//! | `wire` | HTTP as raw bytes on a socket |
//! | `raft_log` | Tells from a node's log how far it has purged a Raft log |
//! | `s3` | An S3 server with faults. The example `s3-server` runs it for scripts |
//! | `proxy` | An HTTP proxy that breaks, stalls and loses responses |
//! | `disk` | A small separate file system |
//! | `certificates` | A CA, and certificates that it signs |
//! | `nginx` | nginx as a proxy and as a cache |
//! | `process` | Starts, signals and ends any program |
//! | `program` | A program in another language that a test talks to |
//! | `packages` | Installs npm and PyPI packages |

#![allow(clippy::unwrap_used, reason = "a test that cannot go on should panic")]
#![allow(missing_docs, reason = "only the tests of this repository use the kit")]

pub mod alarms;
pub mod certificates;
pub mod cluster;
pub mod commands;
pub mod dev_cluster;
pub mod disk;
pub mod nginx;
pub mod packages;
pub mod paths;
pub mod ports;
pub mod printed;
pub mod process;
pub mod program;
pub mod proxy;
pub mod raft_log;
pub mod requests;
pub mod s3;
pub mod server;
pub mod wait;
pub mod wire;

use std::io::Write as _;

/// A line that is seen although the test passes: the test runner keeps back only what goes through `print!`.
pub fn announce(line: &str) {
    let mut out = std::io::stdout().lock();
    // The runner may have printed the beginning of a line.
    out.write_all(format!("\n{line}\n").as_bytes()).unwrap();
    out.flush().unwrap();
}

/// The seed of a randomised test: 1, unless `WEIR_TEST_SEED` has another one. A failed test prints it.
pub fn seed() -> u64 {
    let seed = std::env::var("WEIR_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    println!("WEIR_TEST_SEED={seed}");
    seed
}

/// A random generator with [`seed`].
pub fn seeded() -> fastrand::Rng {
    fastrand::Rng::with_seed(seed())
}

/// Text that is stored without compression.
pub fn noise(seed: &str, bytes: usize) -> String {
    let next = |state: u64, byte: u8| {
        (state ^ u64::from(byte))
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1)
    };
    let (mut state, mut text) = (seed.bytes().fold(0, next), vec![0; bytes.next_multiple_of(4)]);
    for word in text.chunks_exact_mut(4) {
        state = next(state, 0);
        word.copy_from_slice(&((state >> 32) as u32 & 0x7f7f_7f7f).to_le_bytes());
    }
    text.truncate(bytes);
    String::from_utf8(text).unwrap()
}
