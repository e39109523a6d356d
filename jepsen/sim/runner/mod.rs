//! The commands, and seeds in their own processes.
//!
//! | file | what it holds |
//! |---|---|
//! | `report` | The result of a seed's process |
//! | `child` | Runs a seed in its own process |
//! | `pool` | Runs several processes at a time |
//! | `one`, `many`, `twice`, `regressions` | The commands |
//! | `tally` | Totals over many seeds |

mod child;
mod many;
mod one;
mod pool;
mod regressions;
mod report;
mod tally;
mod twice;

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use thiserror::Error;
use weir_jepsen::workload::Workload;

use crate::disaster::Disaster;
use crate::large::Large;
use crate::sick::Sick;

pub use child::Child;
pub use many::{ManyOptions, many};
pub use one::RunOptions;
pub use regressions::{RegressionsOptions, seeds as regressions};
pub use report::Report;
pub use tally::Tally;
pub use twice::{Difference, TwiceOptions, twice};

/// Why a command failed.
#[derive(Debug, Error)]
pub enum RunnerError {
    /// A file cannot be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The process of a seed cannot be started.
    #[error("seed {seed} has no process: {source}")]
    Process {
        /// The seed.
        seed: u64,
        /// Why.
        source: io::Error,
    },
}

impl RunnerError {
    pub(crate) fn file(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { path, source }
    }
}

/// Real time. The standard library's clock stands still in this program, even outside the simulation.
fn elapsed() -> Duration {
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Monotonic);
    let nanos = u32::try_from(now.tv_nsec).unwrap_or_default();
    Duration::new(u64::try_from(now.tv_sec).unwrap_or_default(), nanos)
}

/// What replaces a part of what a seed determines.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct Variant {
    /// Only this workload, instead of those that the seed draws
    #[arg(long)]
    pub workload: Option<Workload>,
    /// Plant a bug: disks that do not sync, and say that they did
    #[arg(long)]
    pub lying_disks: bool,
    /// Give the nodes a cold tier, with faults of its own
    #[arg(long)]
    pub tier: bool,
    /// Split groups all the time, with faults in each step
    #[arg(long)]
    pub splits: bool,
    /// Damage the files of one node, which must repair them or rejoin
    #[arg(long, conflicts_with_all = ["disaster", "sick"])]
    pub damage: bool,
    /// Let the cluster go back in time or exist twice, with clients and checks of its own
    #[arg(long, value_enum, conflicts_with = "workload")]
    pub disaster: Option<Disaster>,
    /// Make a leader sick, and judge the service meanwhile: a kind such as hung-disk or broken-link, or any
    #[arg(long, value_name = "KIND", conflicts_with_all = ["disaster", "tier", "splits"])]
    pub sick: Option<Sick>,
    /// Take a node away from large replicas on slow disks, and judge the copies that follow
    #[arg(long, value_enum, value_name = "CASE", conflicts_with_all = ["disaster", "sick", "damage", "tier", "splits", "workload"])]
    pub large: Option<Large>,
}

impl Variant {
    /// The command line arguments.
    #[must_use]
    pub fn arguments(self) -> Vec<String> {
        let workload = self.workload.map(|workload| format!("--workload={}", workload.name()));
        let planted = self.lying_disks.then(|| "--lying-disks".to_owned());
        let tier = self.tier.then(|| "--tier".to_owned());
        let splits = self.splits.then(|| "--splits".to_owned());
        let disaster = self.disaster.map(|disaster| format!("--disaster={}", disaster.name()));
        let sick = self.sick.map(|sick| format!("--sick={}", sick.name()));
        let damage = self.damage.then(|| "--damage".to_owned());
        let large = self.large.map(|large| format!("--large={}", large.name()));
        let arguments = [workload, planted, tier, splits, damage, disaster, sick, large];
        arguments.into_iter().flatten().collect()
    }
}

/// The command that repeats a seed.
#[must_use]
pub fn command(seed: u64, variant: Variant) -> String {
    let arguments = [vec![seed.to_string()], variant.arguments()].concat();
    format!("cargo run --profile sim -p weir-sim -- run {}", arguments.join(" "))
}
