//! One round: all workloads at once, beside faults and an operator. Afterwards the cluster heals, and the round's history, the
//! older streams, a backup and an erasure are checked.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;
use weir_test_kit::s3;

use super::finished::Finished;
use super::greedy;
use super::keeper::Keeper;
use super::marker::Marker;
use crate::check::{self, Verdict};
use crate::cluster::bucket::Bucket;
use crate::cluster::{Cluster, Error, Setup};
use crate::history::{History, Mark, Observation, Recorder, Run};
use crate::nemesis::{Kind, Stage, operator, rebuild};
use crate::run::clients::Clients;
use crate::run::logs::Logs;
use crate::run::options::RunOptions;
use crate::run::points::Points;
use crate::run::restored::Restored;
use crate::run::undelete::Undeletes;
use crate::run::writers::Writers;
use crate::run::{finish, phases};
use crate::workload::WORKLOADS;

/// The fewest with which each workload has all its roles.
const CLIENTS_PER_WORKLOAD: u32 = 4;
const FAULTS_PER_ROUND: usize = 3;

/// For how many further rounds the streams of one stay.
const KEPT_ROUNDS: usize = 3;
const ROUNDS_PER_RESTORE: u64 = 4;
const KEEPERS: u64 = 8;

/// Every second round takes points.
const POINT_INTERVAL: Duration = Duration::from_secs(20);

/// The other rounds delete streams and bring them back, with this pause between two cycles.
const UNDELETE_REST: Duration = Duration::from_secs(10);

/// With faults, the rounds end with these in turn. All replicas are level by then, so no earlier stream may be lost.
const DISASTERS: [Option<Kind>; 4] = [None, Some(Kind::Recover), None, Some(Kind::Restore)];

/// With faults, this round also rebuilds a large node. It takes no points, which would each copy that data.
const REBUILD_ROUND: u64 = 4;

const BACKUPS: &str = "backups";

const SPLITS: f64 = 9.0;

/// Each group takes memory, files and tasks. So without faults, the splits end before the quarters that are compared.
const SPLITTING_PART: f64 = 0.15;

/// What lasts from round to round.
pub(super) struct Rounds {
    options: RunOptions,
    setup: Setup,
    store: PathBuf,
    cluster: Arc<Cluster>,
    /// Each round takes the first few, and puts them at the end.
    faults: Vec<Kind>,
    stop: watch::Receiver<bool>,
    number: u64,
    operations: usize,
    restores: u32,
    keepers: Vec<Keeper>,
    finished: VecDeque<Finished>,
    marker: Option<Marker>,
    logs: Option<Logs>,
}

impl std::fmt::Display for Rounds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} rounds, {} operations, {} restores",
            self.number, self.operations, self.restores
        )
    }
}

impl Rounds {
    pub(super) fn new(
        (options, setup, store): (RunOptions, Setup, PathBuf),
        cluster: Arc<Cluster>,
        mut faults: Vec<Kind>,
        stop: watch::Receiver<bool>,
    ) -> Self {
        fastrand::Rng::with_seed(options.seed).shuffle(&mut faults);
        Self {
            options,
            setup,
            store,
            cluster,
            faults,
            stop,
            number: 0,
            operations: 0,
            restores: 0,
            keepers: (0..KEEPERS).map(Keeper::new).collect(),
            finished: VecDeque::new(),
            marker: None,
            logs: None,
        }
    }

    /// Does and judges a round. `progress` is the part of the soak that is over.
    pub(super) async fn next(&mut self, progress: f64) -> Result<(Verdict, History), Error> {
        self.number += 1;
        self.options.seed += 1;
        self.options.undelete = self.number.is_multiple_of(2);
        let count = self.faults.len().min(FAULTS_PER_ROUND);
        self.options.nemesis = self.faults[..count].to_vec();
        self.faults.rotate_left(count);
        println!("\njepsen: round {} {:?}", self.number, self.options.nemeses());
        let folder = self.store.join(format!("{:03}", self.number));
        std::fs::create_dir_all(&folder).map_err(Error::io(folder.display()))?;
        let (head, path) = (self.head(), folder.join("history.jsonl"));
        let recorder = Recorder::create(&path, &head).map_err(Error::io("the history"))?;
        let mut logs = self.logs.take().unwrap_or_else(|| Logs::new(&self.cluster, &recorder));
        logs.record_in(&recorder);
        let ended = tokio::select! {
            ended = self.drive((&recorder, &head), progress) => ended,
            never = logs.follow() => match never {},
        };
        self.logs.insert(logs).finish();
        phases::crashes(&self.cluster, &recorder).await;
        ended?;
        recorder.finish().map_err(Error::io("the history"))?;
        let judged = tokio::task::block_in_place(|| judge(&folder, &path))?;
        self.operations += judged.1.operations.len();
        Ok(judged)
    }

    fn head(&self) -> Run {
        let options = &self.options;
        let mut head = phases::head(options, self.setup.place, &self.setup, &options.nemesis, Vec::new());
        let expected = WORKLOADS.iter().flat_map(|(_, name, _)| check::expected(name));
        let expected = BTreeSet::from_iter(expected.chain(&["alarms", "recovery"]));
        head.expects = expected.into_iter().map(|name| (*name).to_owned()).collect();
        if options.undelete {
            head.expects.push("undelete".to_owned());
        }
        head.workload = format!("round {} of a soak", self.number);
        head.command = Vec::from_iter(std::env::args()).join(" ");
        head.logs.iter_mut().for_each(|log| log.path.insert_str(0, "../"));
        head
    }

    async fn drive(&mut self, (recorder, head): (&Recorder, &Run), progress: f64) -> Result<(), Error> {
        let (root, cluster) = (format!("rounds/{}/", self.number), Arc::clone(&self.cluster));
        let mut all = Vec::new();
        for (workload, ..) in WORKLOADS {
            all.push(Clients::prepare((&cluster, &root), (recorder, head), workload, CLIENTS_PER_WORKLOAD).await?);
        }
        recorder.mark(Mark::Started);
        all.iter_mut().for_each(Clients::start);
        let writers = Writers::start(&all[0].load);
        let folder = format!("{root}points");
        let start_points = || Points::start(&cluster, &self.setup, &folder, POINT_INTERVAL, self.options.seed);
        let points = (self.number % 2 == 1).then(start_points);
        let mut undeletes = None;
        if self.options.undelete {
            let start = Undeletes::start((&cluster, &root), recorder, &self.setup, &self.options, UNDELETE_REST);
            undeletes = Some(start.await);
        }
        let backed_up = self.keepers.clone();
        let (end, ended) = watch::channel(false);
        let (options, groups) = (&self.options, wanted_groups(&self.options, progress));
        let rebuilds = self.number == REBUILD_ROUND && self.setup.volumes.is_some();
        let faults = async {
            let mut stage = phases::strike(options, &cluster, recorder, &options.nemesis, self.stop.clone()).await?;
            phases::undo(&mut stage).await?;
            Ok::<_, Error>(stage)
        };
        // The operator's commands take as long as they need, so the round counts as healed only after them.
        let work = async {
            let (stage, has_backup) = tokio::join!(faults, operate(&cluster, recorder, options, groups));
            let mut stage = stage?;
            if let Some(undeletes) = undeletes {
                undeletes.end().await?;
            }
            if rebuilds {
                rebuild::strike(&mut stage).await?;
            }
            // A recovery may have added a group. Without a count, the command only waits.
            let existing = cluster
                .admin(1)
                .groups()
                .await
                .map_or(usize::MAX, |groups| groups.len());
            let wanted = format!("--to={groups}");
            let mut split = vec!["split", "--wait"];
            split.extend((existing < groups as usize).then_some(wanted.as_str()));
            operator::demand(&stage, 1, &split).await;
            phases::heal(&mut stage, recorder).await?;
            sleep(phases::AFTERGLOW).await;
            Ok::<_, Error>((stage, has_backup))
        };
        let work = work.inspect(|_| _ = end.send_replace(true));
        let (worked, ..) = tokio::join!(
            work,
            greedy::run(&cluster, &root, &ended),
            join_all(self.keepers.iter_mut().map(|keeper| keeper.write(&cluster, &ended))),
        );
        let (mut stage, has_backup) = worked?;
        if !(self.keepers.iter().zip(&backed_up)).all(|(keeper, before)| keeper.has_grown_since(before)) {
            return Err(Error::state(
                "a long-lived stream has taken no append for a whole round",
            ));
        }
        join_all(all.iter_mut().map(Clients::end)).await;
        let points = match points {
            Some(points) => Some(points.end(&stage).await?),
            None => None,
        };
        writers.check(&stage).await;
        finish::converge(&cluster, recorder).await;
        join_all(all.iter().map(Clients::settle)).await;
        let streams = Vec::from_iter(all.iter().flat_map(|clients| clients.load.streams()));
        finish::read_all((&cluster, &root), recorder, &streams).await;
        drop(all);

        for (keeper, node) in self.keepers.iter().zip((1..=cluster.size()).cycle()) {
            keeper.check(&stage, cluster.node(node), keeper).await;
        }
        operator::demand(&stage, 1, &["scrub"]).await;
        if !has_backup {
            operator::demand(&stage, 1, &backup_command().each_ref().map(String::as_str)).await;
        }
        if self.number % ROUNDS_PER_RESTORE == 2 {
            self.check_restore(&stage, &backed_up).await?;
        }
        if let Some(points) = points {
            points.check(&stage, &self.setup).await?;
            self.remove_from_bucket(&folder)?;
        }
        self.finished
            .push_back(Finished::capture(&stage, root, &streams).await?);
        if !self.faults.is_empty()
            && let Some(disaster) = DISASTERS[self.number as usize % DISASTERS.len()]
        {
            disaster.strike_last(&mut stage, &[]).await?;
            // Until then, a recovered cluster neither splits nor erases its objects.
            operator::demand(&stage, 1, &["scrub"]).await;
            operator::demand(&stage, 1, &["tier", "prune", "--yes"]).await;
        }
        self.erase_oldest(&stage).await
    }

    /// The backup is from this round, so it has the older ones whole, and the keepers as they were at some time in it.
    async fn check_restore(&mut self, stage: &Stage, backed_up: &[Keeper]) -> Result<(), Error> {
        let restored = Restored::start(&self.cluster, &self.setup, &Bucket::url(BACKUPS)).await?;
        for finished in &self.finished {
            finished.check(stage, &restored.node).await;
        }
        for (keeper, before) in self.keepers.iter().zip(backed_up) {
            keeper.check(stage, &restored.node, before).await;
        }
        self.restores += 1;
        restored.remove().await
    }

    fn remove_from_bucket(&self, folder: &str) -> Result<(), Error> {
        let Some(minio) = &self.setup.minio else { return Ok(()) };
        std::fs::remove_dir_all(minio.join(s3::BUCKET).join(folder)).map_err(Error::io(folder))
    }

    async fn erase_oldest(&mut self, stage: &Stage) -> Result<(), Error> {
        if self.finished.len() > KEPT_ROUNDS
            && let Some(oldest) = self.finished.pop_front()
        {
            oldest.check(stage, self.cluster.node(2)).await;
            oldest.delete(stage).await?;
        }
        if let Some(marker) = self.marker.take() {
            marker.erase(stage, &self.setup).await?;
        }
        self.marker = Some(Marker::create(stage, self.number).await?);
        Ok(())
    }
}

/// The arguments of `weir cluster`.
fn backup_command() -> [String; 4] {
    ["backup", &Bucket::url(BACKUPS), "--keep", "2"].map(str::to_owned)
}

fn wanted_groups(options: &RunOptions, progress: f64) -> u32 {
    let part = if options.nemesis.is_empty() {
        progress / SPLITTING_PART
    } else {
        progress
    };
    options.groups + (SPLITS * part.min(1.0)).ceil() as u32
}

/// Splits, backs up, erases and scrubs under load. Only without faults must all of it succeed. Returns whether the backup has.
async fn operate(cluster: &Cluster, recorder: &Recorder, options: &RunOptions, groups: u32) -> bool {
    let faults = &options.nemesis;
    let pause = Duration::from_secs(options.time) / 8;
    sleep(pause).await;
    // It is refused during some faults. The round asks again once the cluster has healed.
    let _ = cluster
        .admin(1)
        .order("/v1/cluster/split", &json!({ "groups": groups }))
        .await;
    let run = async |node: u32, args: &[&str]| {
        let result = cluster.node(node).operate(args).await;
        let passed = result.is_ok();
        if faults.is_empty() {
            let (command, said) = (args.join(" "), result.unwrap_or_else(|error| error.to_string()));
            recorder.observe(node, Observation::Command { command, passed, said });
        }
        sleep(pause).await;
        passed
    };
    let has_backup = run(2, &backup_command().each_ref().map(String::as_str)).await;
    if !faults.iter().any(|kind| kind.picks_files()) {
        run(3, &["erase", "--wait"]).await;
        run(1, &["scrub"]).await;
    }
    has_backup
}

/// Only a history that is not valid is worth its space.
fn judge(folder: &Path, path: &Path) -> Result<(Verdict, History), Error> {
    let verdict = finish::judge(folder)?;
    let history = History::open(path).map_err(Error::state)?;
    if verdict == Verdict::Valid {
        std::fs::remove_file(path).map_err(Error::io(path.display()))?;
    }
    Ok((verdict, history))
}
