//! A soak: one cluster and a real bucket, in use for hours. It consists of rounds, each with its own history and verdict.
//!
//! | file | what it holds |
//! |---|---|
//! | `round` | All workloads at once, below a root of their own, beside an operator |
//! | `finished` | The streams of earlier rounds, which must stay as they are |
//! | `keeper` | Streams that are written for the whole soak |
//! | `greedy` | A tenant that stalls uploads and responses |
//! | `marker` | Bytes that an erasure must remove |
//! | `gauges` | Memory, disk, files, tasks and latency by quarter |
//! | `prometheus` | Evaluates the alert rules |

mod finished;
mod gauges;
mod greedy;
mod keeper;
mod marker;
mod prometheus;
mod round;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use tokio::time::Instant;

use self::gauges::Gauges;
use self::prometheus::Prometheus;
use self::round::Rounds;
use super::options::RunOptions;
use super::{finish, phases};
use crate::check::Verdict;
use crate::cli;
use crate::cluster::{Cluster, Error, Place};
use crate::nemesis::Kind;
use crate::sick::Sickness;
use crate::workload::Workload;

/// The others need the harness's own bucket, or leave clocks wrong beyond the end of a round.
const FAULTS: [Kind; 27] = {
    use Kind::*;
    [
        Kill,
        Pause,
        Partition,
        Packet,
        Power,
        PowerAll,
        DiskFull,
        DiskSlow,
        DiskReadOnly,
        BitRot,
        OldCopy,
        Wipe,
        Member,
        Transfer,
        Restart,
        Amnesia,
        Rejoin,
        OldEntry,
        Sick(Sickness::HungDisk),
        Sick(Sickness::SlowDisk),
        Sick(Sickness::StarvedCpu),
        Sick(Sickness::BrokenLink),
        Sick(Sickness::OneWayLink),
        Sick(Sickness::CutOff),
        Sick(Sickness::NarrowLink),
        Sick(Sickness::Flapping),
        Sick(Sickness::AllSlow),
    ]
};

const SETTINGS: [(&str, &str); 4] = [
    ("stream_roots", "rounds/*"),
    ("tier_after", "10s"),
    ("scrub_interval", "1m"),
    // The operator erases in every round, but not beside a fault that aims at a file.
    ("erase_within", "7d"),
];

/// A soak.
#[derive(Debug, Args)]
pub struct SoakOptions {
    /// Inject faults. Without them, nothing may raise an alert or grow
    #[arg(long)]
    faults: bool,
    /// No further round begins after so many seconds [default: 3600 with faults, 7200 without]
    #[arg(long)]
    time: Option<u64>,
    /// How long the load of a round lasts, in seconds
    #[arg(long, default_value_t = 90)]
    round: u64,
    /// How many operations per second each of the ten workloads does
    #[arg(long, default_value_t = 40)]
    rate: u64,
    /// What everything random is drawn from [default: a new one]
    #[arg(long)]
    seed: Option<u64>,
    /// The program to test; the variable JEPSEN_BINARY does the same; cargo builds one when both are absent
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Where the results and the logs go
    #[arg(long)]
    store: Option<PathBuf>,
}

impl SoakOptions {
    /// The options of its cluster and its rounds.
    pub(super) fn of_run(&self) -> RunOptions {
        let now = chrono::Utc::now().format("%Y%m%dT%H%M%S");
        RunOptions {
            // The only one that needs a setting of the nodes.
            workload: Workload::Subscriptions,
            nemesis: FAULTS.into_iter().filter(|_| self.faults).collect(),
            nodes: 3,
            time: self.round,
            rate: self.rate,
            replication: 3,
            seed: self.seed.unwrap_or_else(|| fastrand::u32(..).into()),
            groups: 3,
            binary: self.binary.clone(),
            store: Some((self.store.clone()).unwrap_or_else(|| format!("jepsen-store/{now}-soak").into())),
            // Only there do the nodes have a real disk.
            loopback: !self.faults,
            encrypted: false,
            tier: true,
            splits: false,
            points: true,
            // Each round decides.
            undelete: false,
            settings: SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec(),
            mutant: None,
        }
    }
}

pub(super) async fn run(soak: &SoakOptions, place: Place, scratch: &Path) -> Result<ExitCode, Error> {
    let (options, stop) = (soak.of_run(), phases::watch_for_stop(place)?);
    let seed = options.seed;
    println!("jepsen: soak with --seed {seed}");
    let machine = phases::examine(place, scratch).await?;
    let (kinds, skipped) = phases::possible(&options, &machine);
    skipped.iter().for_each(|line| eprintln!("jepsen: skipped {line}"));
    let store = phases::store(&options)?;
    let mut setup = phases::setup(&options, &machine, place, scratch, &store, &kinds)?;
    setup.minio = Some(scratch.join("minio"));
    // The scratch folder is in memory, which is too small for the volumes.
    setup.volumes = (soak.faults && setup.has_disks).then(|| store.clone());
    let cluster = Arc::new(phases::unless_stopped(&stop, Cluster::start(&setup)).await?);
    let prometheus = Prometheus::start(&cluster, scratch, &setup.logs).await?;
    let gauges = Gauges::start(Arc::clone(&cluster));
    let time = Duration::from_secs(soak.time.unwrap_or(if soak.faults { 3600 } else { 7200 }));
    let mut rounds = Rounds::new(
        (options, setup, store.clone()),
        Arc::clone(&cluster),
        kinds,
        stop.clone(),
    );
    let (began, mut verdict) = (Instant::now(), Verdict::Valid);
    while began.elapsed() < time && verdict != Verdict::Invalid {
        let progress = began.elapsed().div_duration_f64(time);
        let round = phases::unless_stopped(&stop, rounds.next(progress)).await;
        // A round that cannot be finished has often found a fault too.
        if round.is_err()
            && let Err(error) = finish::keep_data(&cluster, &store).await
        {
            eprintln!("jepsen: the nodes' files could not be kept: {error}");
        }
        let (judged, history) = round?;
        gauges.add_latencies(&history);
        verdict = verdict.max(judged);
    }
    let (alerts, (table, grown)) = (prometheus.alerts().await?, gauges.compare());
    cluster.kill_all().await?;
    let is_steady = alerts.is_empty() && grown.is_empty();
    if verdict == Verdict::Invalid {
        finish::keep_data(&cluster, &store).await?;
    } else if !soak.faults && !is_steady {
        verdict = Verdict::Invalid;
    }
    let summary = format!(
        "{table}\ngrown by more than 15 %: {grown:?}\nalerts: {alerts:?}\nskipped faults: {skipped:?}\nseed: {seed}\n{}: {rounds} in {:.0?}\n",
        verdict.to_string().to_uppercase(),
        began.elapsed()
    );
    print!("\n{summary}");
    std::fs::write(store.join("summary.txt"), summary).map_err(Error::io("the summary"))?;
    Ok(cli::exit_code(verdict))
}
