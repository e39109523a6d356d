//! The run from start to end.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::clients::Clients;
use super::logs::Logs;
use super::options::RunOptions;
use super::points::Points;
use super::undelete::Undeletes;
use super::writers::Writers;
use super::{finish, splits, tier};
use crate::check::{self, Verdict};
use crate::cli;
use crate::cluster::{Cluster, Error, Place, Setup, binary, certificates, sandbox};
use crate::doctor::Machine;
use crate::history::{self, CRASH, Fault, Limits, LogFile, Mark, Recorder, Run};
use crate::nemesis::{self, Kind, Stage};
use crate::workload::Workload;

/// Duration of the load after healing, which shows that everything works again.
pub(super) const AFTERGLOW: Duration = Duration::from_secs(3);

const POINT_INTERVAL: Duration = Duration::from_secs(3);

/// How long a stopped run may continue its current step.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// Flags with which elections and the ends of SSE responses fit into short faults.
const SHORT_TIMES: [&str; 6] = [
    "--heartbeat-interval",
    "200ms",
    "--election-timeout",
    "1s",
    "--sse-max-duration",
    "10s",
];

/// Crashes are numbered from here, and faults from 1.
const FIRST_CRASH: u64 = 1_000_000;

/// Does a run in the folder `scratch`.
///
/// # Errors
/// When the harness itself fails.
pub(super) async fn run(options: &RunOptions, place: Place, scratch: &Path) -> Result<ExitCode, Error> {
    let stop = watch_for_stop(place)?;
    let machine = examine(place, scratch).await?;
    let (kinds, skipped) = possible(options, &machine);
    for line in &skipped {
        eprintln!("jepsen: skipped {line}");
    }
    if kinds.is_empty() && !options.nemesis.is_empty() {
        eprintln!("jepsen: nothing is left of {}: no run", options.command());
        return Ok(ExitCode::from(cli::SKIPPED));
    }
    let store = store(options)?;
    println!("jepsen: {} -> {}", options.command(), store.display());
    let mut setup = setup(options, &machine, place, scratch, &store, &kinds)?;
    if options.encrypted {
        setup.flags.extend(certificates::make(&setup.binary, scratch).await?);
    }
    let head = head(options, place, &setup, &kinds, skipped);
    let recorder = Recorder::create(&store.join("history.jsonl"), &head);
    let recorder = recorder.map_err(Error::io("the history"))?;
    let cluster = unless_stopped(&stop, Cluster::start(&setup)).await?;
    let cluster = Arc::new(cluster);
    let driven = drive(options, &cluster, &setup, (&recorder, &head), &kinds, stop.clone());
    let mut logs = Logs::new(&cluster, &recorder);
    let ended = tokio::select! {
        ended = unless_stopped(&stop, driven) => ended,
        never = logs.follow() => match never {},
    };
    logs.finish();
    crashes(&cluster, &recorder).await;
    cluster.kill_all().await?;
    match ended {
        // Stopped replicas can keep a run from ending, but its verdict is certain.
        Err(error) if logs.has_violation => eprintln!("jepsen: {error}"),
        ended => ended?,
    }
    recorder.finish().map_err(Error::io("the history"))?;
    let verdict = finish::judge(&store)?;
    if verdict == Verdict::Invalid {
        finish::keep_data(&cluster, &store).await?;
    }
    Ok(cli::exit_code(verdict))
}

/// Prepares the place, and finds out which faults it supports.
pub(super) async fn examine(place: Place, scratch: &Path) -> Result<Machine, Error> {
    Ok(match place {
        Place::Namespaces => {
            sandbox::furnish(scratch).await?;
            Machine::inside(scratch).await
        }
        Place::Loopback => Machine::outside("there are no namespaces").await,
    })
}

/// Runs a future, but gives up shortly after a request to stop. The sandbox then cleans up whatever is left.
pub(super) async fn unless_stopped<T>(
    stop: &watch::Receiver<bool>,
    work: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let mut stop = stop.clone();
    let stopped = async {
        // An error means that the sender is gone, so nobody can stop the run any more.
        if stop.wait_for(|stop| *stop).await.is_err() {
            std::future::pending::<()>().await;
        }
        sleep(STOP_GRACE).await;
    };
    tokio::select! {
        done = work => done,
        () = stopped => Err(Error::Stopped),
    }
}

/// Records the processes that ended by themselves, on undamaged files.
pub(super) async fn crashes(cluster: &Cluster, recorder: &Recorder) {
    for (number, ended) in cluster.take_ends().await.into_iter().enumerate() {
        println!("jepsen: {ended}");
        recorder.fault(Fault {
            id: FIRST_CRASH + number as u64,
            name: CRASH.to_owned(),
            stage: history::Stage::Begin,
            targets: vec![format!("n{}", ended.node)],
            effect: Some(true),
            evidence: ended.to_string(),
        });
    }
}

/// Runs the load and the faults, heals the cluster, and records its final state.
async fn drive(
    options: &RunOptions,
    cluster: &Arc<Cluster>,
    setup: &Setup,
    (recorder, head): (&Recorder, &Run),
    kinds: &[Kind],
    stop: watch::Receiver<bool>,
) -> Result<(), Error> {
    let mut clients = Clients::prepare(
        (cluster, ""),
        (recorder, head),
        options.workload,
        options.workload.clients(),
    )
    .await?;
    recorder.mark(Mark::Started);
    clients.start();
    let writers = start_closing(options, kinds, &mut clients);
    let mut large_appends = JoinSet::new();
    if options.has_tier() {
        large_appends.spawn(tier::large_appends(Arc::clone(cluster)));
    }
    let mut undeletes = None;
    if options.undelete {
        undeletes = Some(Undeletes::start((cluster, ""), recorder, setup, options, Duration::ZERO).await);
    }
    let mut splitting = JoinSet::new();
    if options.splits {
        splitting.spawn(splits::keep_splitting(Arc::clone(cluster)));
    }
    let start_points = || Points::start(cluster, setup, "points", POINT_INTERVAL, options.seed);
    let points = options.points.then(start_points);

    let mut stage = strike(options, cluster, recorder, kinds, stop).await?;
    splitting.shutdown().await;
    if let Some(undeletes) = undeletes {
        // The last cycle takes as long as it needs, so the run counts as healed only after it.
        undo(&mut stage).await?;
        undeletes.end().await?;
    }
    heal(&mut stage, recorder).await?;
    if options.splits {
        splits::finish(&stage, options.groups).await;
    }
    sleep(AFTERGLOW).await;
    large_appends.shutdown().await;
    clients.end().await;
    let points = match points {
        Some(points) => Some(points.end(&stage).await?),
        None => None,
    };
    finish::converge(cluster, recorder).await;
    clients.settle().await;
    let streams = clients.load.streams();
    finish::read_all((cluster, ""), recorder, &streams).await;
    if let Some(writers) = writers {
        writers.check(&stage).await;
    }
    if options.has_tier() {
        if kinds.is_empty() {
            tier::observe_background(&stage).await?;
        }
        tier::scrub(&stage).await;
    }
    if let Some(points) = points {
        points.check(&stage, setup).await?;
    }
    for kind in kinds {
        kind.strike_last(&mut stage, &streams).await?;
    }
    Ok(())
}

/// Adds closes and keep-alives to the workload `queue` with splits, so that one run has all kinds of write in its bulk
/// requests. That workload shares no streams through the load, so the clients of `close` find only their own.
fn start_closing(options: &RunOptions, kinds: &[Kind], clients: &mut Clients) -> Option<Writers> {
    if options.workload != Workload::Queue || !options.splits {
        return None;
    }
    clients.add(Workload::Close, options.nodes);
    // With wrong clocks, a writer timeout may pass early.
    let has_true_clocks = !kinds.iter().any(|kind| kind.needs_clocks());
    has_true_clocks.then(|| Writers::start(&clients.load))
}

/// Injects faults until the run's time is over.
pub(super) async fn strike(
    options: &RunOptions,
    cluster: &Arc<Cluster>,
    recorder: &Recorder,
    kinds: &[Kind],
    stop: watch::Receiver<bool>,
) -> Result<Stage, Error> {
    let deadline = Instant::now() + Duration::from_secs(options.time);
    let seed = options.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mut stage = Stage::new(
        Arc::clone(cluster),
        recorder.clone(),
        seed,
        stop.clone(),
        deadline,
        options.replicas(),
    );
    stage.has_single_cause = kinds.len() == 1 && !options.splits;
    nemesis::run(kinds, &mut stage).await?;
    while !stage.is_over() {
        stage.rest(Duration::from_secs(1)).await;
    }
    if *stop.borrow() {
        return Err(Error::Stopped);
    }
    Ok(stage)
}

/// Undoes all faults.
pub(super) async fn undo(stage: &mut Stage) -> Result<(), Error> {
    stage.cluster.rules.heal();
    for node in stage.cluster.members() {
        stage.cluster.restore(node.id).await?;
    }
    nemesis::mend(stage).await
}

/// Undoes all faults, and waits until the cluster has settled. The limits on liveness count from here.
pub(super) async fn heal(stage: &mut Stage, recorder: &Recorder) -> Result<(), Error> {
    undo(stage).await?;
    recorder.mark(Mark::Healed);
    finish::settle(&stage.cluster).await;
    Ok(())
}

/// Splits the requested faults into those that this machine and this cluster support, and the reasons against the others.
pub(super) fn possible(options: &RunOptions, machine: &Machine) -> (Vec<Kind>, Vec<String>) {
    let mut kinds = Vec::new();
    let mut skipped = Vec::new();
    for kind in &options.nemesis {
        let lacks_replicas = kind.needs_full_replication() && options.replicas() < options.nodes;
        let lacks_replicas = lacks_replicas.then(|| "some nodes lack a replica of a group".to_owned());
        let lacks_majority = kind.is_sickness() && options.replicas() < 3;
        let lacks_majority = lacks_majority.then(|| "a group has no majority without the sick node".to_owned());
        match kind.missing(machine).or(lacks_replicas).or(lacks_majority) {
            None => kinds.push(*kind),
            Some(why) => skipped.push(format!("{}: {why}", kind.name())),
        }
    }
    (kinds, skipped)
}

pub(super) fn store(options: &RunOptions) -> Result<PathBuf, Error> {
    let store = options.store.clone().unwrap_or_else(|| {
        let now = chrono::Utc::now().format("%Y%m%dT%H%M%S");
        let what = [&[options.workload.name().to_owned()], options.nemeses().as_slice()]
            .concat()
            .join("-");
        PathBuf::from(format!("jepsen-store/{now}-{what}-{}", options.seed))
    });
    std::fs::create_dir_all(&store).map_err(Error::io(store.display()))?;
    std::fs::canonicalize(&store).map_err(Error::io(store.display()))
}

pub(super) fn setup(
    options: &RunOptions,
    machine: &Machine,
    place: Place,
    scratch: &Path,
    store: &Path,
    kinds: &[Kind],
) -> Result<Setup, Error> {
    let flags = ["--long-poll-timeout", "3s", "--cache-bytes", "33554432"];
    let mut flags = flags.map(str::to_owned).to_vec();
    // The promise about sick nodes is made for the defaults.
    if kinds.is_empty() || !kinds.iter().all(|kind| kind.is_sickness()) {
        flags.extend(SHORT_TIMES.map(str::to_owned));
    }
    flags.extend(["--replication-factor".to_owned(), options.replicas().to_string()]);
    if options.workload == Workload::Subscriptions {
        flags.extend(["--webhook-networks", "private"].map(str::to_owned));
    }
    let mut defaults = Vec::new();
    if options.workload == Workload::Retention {
        // A node that was away gets trimmed streams by snapshot.
        defaults.push(("keep_log_bytes", "4096"));
    }
    if options.has_tier() {
        defaults.extend(tier::SETTINGS);
        if !options.nemesis.iter().any(|kind| kind.picks_files()) {
            defaults.push(tier::ERASURES);
        }
    }
    flags.extend(options.flags(&defaults));
    let mutant = options
        .mutant
        .iter()
        .map(|mutant| ("WEIR_MUTANT".to_owned(), mutant.clone()));
    Ok(Setup {
        place,
        scratch: scratch.to_owned(),
        logs: store.join("logs"),
        binary: binary::find(options.binary.as_deref())?,
        nodes: options.nodes,
        spares: u32::from(kinds.iter().any(|kind| kind.needs_spare())),
        groups: options.groups,
        flags,
        variables: mutant.collect(),
        faketime: machine
            .faketime_library()
            .filter(|_| kinds.iter().any(|kind| kind.needs_clocks())),
        has_disks: machine.disks.works(),
        volumes: None,
        has_tier: options.has_tier(),
        minio: None,
        seed: options.seed,
    })
}

pub(super) fn head(options: &RunOptions, place: Place, setup: &Setup, kinds: &[Kind], skipped: Vec<String>) -> Run {
    let mut notes: Vec<String> = skipped.into_iter().map(|line| format!("skipped {line}")).collect();
    if place == Place::Loopback {
        notes.push("nodes ran on loopback, behind proxies that cut and delay what is between them".to_owned());
    }
    let logs = (1..=setup.nodes + setup.spares).map(|id| LogFile {
        name: format!("n{id}"),
        path: format!("logs/n{id}.log"),
    });
    let now = chrono::Utc::now();
    Run {
        is_upgrade: false,
        workload: options.workload.name().to_owned(),
        nemeses: kinds.iter().map(|kind| kind.name().to_owned()).collect(),
        nodes: options.nodes,
        replication: options.replicas(),
        seed: options.seed,
        time_s: options.time,
        rate: options.rate,
        place: place.name().to_owned(),
        command: options.command(),
        began_ms: u64::try_from(now.timestamp_millis()).unwrap_or_default(),
        began: now.format("%Y-%m-%d %H:%M:%S UTC").to_string(),
        expects: expects(options),
        limits: Limits {
            clock_error_ms: clock_error_ms(options),
            ..Limits::default()
        },
        logs: logs.collect(),
        notes,
    }
}

/// The checkers that the run is meant for. If some node lacks a replica of a group, its eventual reads come from other
/// nodes.
fn expects(options: &RunOptions) -> Vec<String> {
    let names = check::expected(options.workload.name()).iter().chain(&["alarms"]);
    let can_be = |name: &&&str| **name != "eventual" || options.replicas() == options.nodes;
    let mut names = Vec::from_iter(names.filter(can_be).map(|name| (*name).to_owned()));
    if options.undelete {
        names.push("undelete".to_owned());
    }
    names
}

/// Two clocks may be wrong in opposite directions.
fn clock_error_ms(options: &RunOptions) -> u64 {
    match options.nemesis.contains(&Kind::Clock) {
        true => 2 * nemesis::clock::LARGEST_MS.unsigned_abs(),
        false => 0,
    }
}

/// Becomes true when the run is to stop: after a signal or, in a sandbox, when standard input closes.
pub(super) fn watch_for_stop(place: Place) -> Result<watch::Receiver<bool>, Error> {
    let (asked, stop) = watch::channel(false);
    let handler = |kind| signal(kind).map_err(Error::io("a signal handler"));
    let (mut interrupt, mut terminate) = (handler(SignalKind::interrupt())?, handler(SignalKind::terminate())?);
    tokio::spawn(async move {
        let parent_gone = async {
            match place {
                Place::Namespaces => {
                    let mut byte = [0];
                    while matches!(tokio::io::stdin().read(&mut byte).await, Ok(1)) {}
                }
                Place::Loopback => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            () = parent_gone => {}
        }
        eprintln!("jepsen: stopping");
        asked.send_replace(true);
        // Keeps the sender alive, so that its end is not taken for a request to stop.
        std::future::pending::<()>().await;
    });
    Ok(stop)
}
