//! What a run with backup points adds: a job that is killed again and again, and a restore of each of its points.
//!
//! | file | what it holds |
//! |---|---|
//! | `ledger` | Streams whose state is known for every moment |

mod ledger;

use std::fs::File;
use std::process::Stdio;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use chrono::DateTime;
use serde_json::Value;
use tokio::process::Command;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::sleep;

use self::ledger::Ledger;
use super::restored::Restored;
use crate::cluster::bucket::Bucket;
use crate::cluster::{Cluster, Error, Setup};
use crate::nemesis::{Stage, operator};

const LEDGERS: u64 = 2;

/// Chains follow each other closely, and none is removed before it is checked.
const POINTS_PER_CHAIN: u32 = 4;
const KEEP_ALL: &str = "--keep=1000";

/// How long the job may need for its first point once the cluster is healed.
const FIRST_POINT_LIMIT: Duration = Duration::from_secs(60);

/// A series of points, and the streams by which they are judged.
pub(super) struct Points {
    series: String,
    job: JoinSet<Result<(), Error>>,
    end: watch::Sender<bool>,
    ledgers: Vec<JoinHandle<Result<Ledger, Error>>>,
}

impl Points {
    /// Begins to take a point at every `interval`, into the bucket's `folder`. The ledgers' names begin with that too.
    pub(super) fn start(cluster: &Arc<Cluster>, setup: &Setup, folder: &str, interval: Duration, seed: u64) -> Self {
        let series = Bucket::url(folder);
        let mut job = JoinSet::new();
        job.spawn(run_job(
            Arc::clone(cluster),
            setup.clone(),
            series.clone(),
            interval,
            seed,
        ));
        let (end, ended) = watch::channel(false);
        let start_ledger = |number| {
            let ledger = Ledger::new(&format!("{folder}/{number}"), seed * LEDGERS + number);
            tokio::spawn(ledger.write(Arc::clone(cluster), ended.clone()))
        };
        Self {
            ledgers: (0..LEDGERS).map(start_ledger).collect(),
            series,
            job,
            end,
        }
    }

    /// Ends the job and the ledgers' writes, in a healed cluster.
    pub(super) async fn end(mut self, stage: &Stage) -> Result<EndedPoints, Error> {
        // The faults and the kills may have left the job no time. The check fails if this time does not suffice either.
        let has_point = async || list(stage, &self.series).await.is_ok_and(|points| !points.is_empty());
        stage.until(FIRST_POINT_LIMIT, has_point).await;
        self.end.send_replace(true);
        let mut ledgers = Vec::new();
        for ledger in self.ledgers {
            ledgers.push(ledger.await.map_err(Error::state)??);
        }
        if let Some(ended) = self.job.try_join_next() {
            ended.map_err(Error::state)??;
        }
        self.job.shutdown().await;
        let series = self.series;
        Ok(EndedPoints { series, ledgers })
    }
}

pub(super) struct EndedPoints {
    series: String,
    ledgers: Vec<Ledger>,
}

impl EndedPoints {
    /// Adds a last point, and restores every point. Returns their number.
    pub(super) async fn check(self, stage: &Stage, setup: &Setup) -> Result<usize, Error> {
        operator::demand(stage, 1, &["backup", &self.series, "--point", KEEP_ALL]).await;
        let points = list(stage, &self.series).await?;
        if points.len() < 2 {
            return Err(Error::state("the job has completed no point"));
        }
        for (location, completed_at) in &points {
            let Some(verified) = operator::demand_output(stage, 1, &["verify", location, "--json"]).await else {
                break;
            };
            let verified: Value = serde_json::from_str(&verified).map_err(Error::state)?;
            let begun_at = time(&verified["begun_at"]).ok_or_else(|| Error::state("a point has no time"))?;
            let restored = Restored::start(&stage.cluster, setup, location).await?;
            for ledger in &self.ledgers {
                ledger.check(stage, &restored.node, begun_at..*completed_at).await;
            }
            restored.remove().await?;
        }
        println!("jepsen: {} points were restored", points.len());
        Ok(points.len())
    }
}

/// The location of each point of a series, and when it was completed.
async fn list(stage: &Stage, series: &str) -> Result<Vec<(String, SystemTime)>, Error> {
    let listed = stage.cluster.node(1).operate(&["backups", series, "--json"]).await?;
    let listed: Value = serde_json::from_str(&listed).map_err(Error::state)?;
    let backups = listed["backups"].as_array().into_iter().flatten();
    let points = backups.flat_map(|backup| backup["points"].as_array()).flatten();
    let parse = |point: &Value| Some((point["location"].as_str()?.to_owned(), time(&point["completed_at"])?));
    Ok(points.filter_map(parse).collect())
}

fn time(text: &Value) -> Option<SystemTime> {
    Some(DateTime::parse_from_rfc3339(text.as_str()?).ok()?.into())
}

/// Runs the job against one node after the other, and kills it after some points.
async fn run_job(
    cluster: Arc<Cluster>,
    setup: Setup,
    series: String,
    interval: Duration,
    seed: u64,
) -> Result<(), Error> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let path = setup.logs.join("points.log");
    loop {
        let log = File::options().append(true).create(true).open(&path);
        let log = log.map_err(Error::io(path.display()))?;
        let admin = cluster.node(rng.u32(1..=cluster.size())).addresses.admin;
        let mut command = Command::new(&setup.binary);
        command
            .args(["cluster", "backup", &series, "--admin-url", &format!("http://{admin}")])
            .args(["--every", &format!("{}ms", interval.as_millis())])
            .args([
                "--full-every",
                &format!("{}ms", (interval * POINTS_PER_CHAIN).as_millis()),
            ])
            .arg(KEEP_ALL)
            .envs(setup.variables.iter().cloned())
            .envs(cluster.bucket()?.variables())
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(Error::io(path.display()))?)
            .stderr(log)
            .kill_on_drop(true);
        let _job = command.spawn().map_err(Error::io(setup.binary.display()))?;
        // A point begins at each multiple of the interval, and the kill is meant to hit it.
        sleep(interval * rng.u32(1..=3) + Duration::from_millis(rng.u64(..500))).await;
    }
}
