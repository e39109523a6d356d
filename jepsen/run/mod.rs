//! One run: a cluster, a load, faults, healing, and the final checks.
//!
//! | file | what it holds |
//! |---|---|
//! | `options` | The command line |
//! | `phases` | The run from start to end |
//! | `clients` | The clients of one workload |
//! | `writers` | Streams that are kept alive, and then close themselves |
//! | `soak/` | Many runs on one cluster, with all workloads at once |
//! | `logs` | Records the alarms in the nodes' logs |
//! | `tier` | What a run with a cold tier adds |
//! | `splits` | What a run with splits adds |
//! | `points/` | What a run with backup points adds |
//! | `undelete/` | Deletes streams and brings them back |
//! | `restored` | A second cluster from a backup |
//! | `finish` | Waits until all replicas agree, and records their states |

mod clients;
mod finish;
mod logs;
mod options;
mod phases;
mod points;
mod restored;
mod soak;
mod splits;
mod tier;
mod undelete;
mod writers;

use std::path::Path;
use std::process::ExitCode;

pub use options::RunOptions;
pub use soak::SoakOptions;

pub use crate::cluster::Error;
use crate::cluster::{Place, binary, sandbox};
use crate::doctor;

/// Does a run: in a sandbox where this is possible, otherwise on loopback.
///
/// # Errors
/// When the harness itself fails. This says nothing about the system under test.
pub fn main(options: &RunOptions) -> Result<ExitCode, Error> {
    in_place(options, async |place, scratch| {
        phases::run(options, place, scratch).await
    })
}

/// Does a soak.
///
/// # Errors
/// As [`main`].
pub fn soak(options: &SoakOptions) -> Result<ExitCode, Error> {
    in_place(&options.of_run(), async |place, scratch| {
        soak::run(options, place, scratch).await
    })
}

fn in_place(
    options: &RunOptions,
    run: impl AsyncFnOnce(Place, &Path) -> Result<ExitCode, Error>,
) -> Result<ExitCode, Error> {
    if let Some(scratch) = sandbox::inside() {
        return in_runtime(run(Place::Namespaces, &scratch));
    }
    // The program is found or built outside, because only there is a network.
    let binary = binary::find(options.binary.as_deref())?;
    match doctor::can_sandbox() {
        Ok(()) if !options.loopback => sandbox::enter(Some(&binary)),
        found => {
            if let Err(why) = found {
                eprintln!("jepsen: no namespaces here ({why}); nodes run on loopback, with fewer faults");
            }
            let scratch = sandbox::scratch_outside()?;
            in_runtime(run(Place::Loopback, scratch.path()))
        }
    }
}

fn in_runtime(work: impl Future<Output = Result<ExitCode, Error>>) -> Result<ExitCode, Error> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(Error::io("the runtime"))?;
    let ended = runtime.block_on(work);
    // Remaining tasks have nothing left to record.
    runtime.shutdown_background();
    ended
}
