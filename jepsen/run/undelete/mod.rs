//! What a run with `--undelete` adds: an operator who deletes streams and brings them back, beside their writers and readers.
//!
//! | file | what it holds |
//! |---|---|
//! | `cycle` | One set of streams, from their creation to their last read |
//! | `shape` | The kinds of stream, and their messages |
//! | `stream` | The writes to one stream |
//! | `reader` | The reads of one stream |
//! | `connection` | One client's requests |
//! | `command` | Runs commands, and kills `restore-streams` |
//! | `relay` | Finds a moment between two parts |
//!
//! Every step is repeated until it succeeds. Only a healthy cluster has a time limit.

mod command;
mod connection;
mod cycle;
mod reader;
mod relay;
mod shape;
mod stream;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::cycle::Cycle;
use super::options::RunOptions;
use crate::cluster::{Cluster, Error, Setup};
use crate::history::Recorder;

/// For the work before the first fault, and for that after healing. It is meant to catch only a cycle that is stuck.
const LIMIT: Duration = Duration::from_secs(300);

/// One with `--at`, and one with `--deleted-since`.
const MIN_CYCLES: u32 = 2;

/// Between two requests of a client.
const MAX_PAUSE_MS: u64 = 150;

/// How long an interrupted command is left unfinished.
const MAX_INTERRUPTION_MS: u64 = 1000;

/// What all cycles share.
struct Context {
    cluster: Arc<Cluster>,
    recorder: Recorder,
    binary: PathBuf,
    /// The directory with the points.
    series: PathBuf,
    /// Points fail during faults, so this matters only if a cycle gets stuck.
    last_point_error: Mutex<Option<String>>,
    /// For the clients' pauses, and their choice of nodes.
    rng: Mutex<Rng>,
}

impl Context {
    fn random_node(&self) -> u32 {
        self.rng.lock().u32(1..=self.cluster.size())
    }

    async fn pause(&self) {
        let pause_ms = self.rng.lock().u64(..MAX_PAUSE_MS);
        sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// The running operator.
pub(super) struct Undeletes {
    context: Arc<Context>,
    operator: JoinSet<Result<(), Error>>,
    end: watch::Sender<bool>,
}

impl Undeletes {
    /// Starts cycles below `root`, with `rest` between them. Returns when the first one has an unfinished import. That waits
    /// for the first fault, so that even a short run has this case.
    pub(super) async fn start(
        (cluster, root): (&Arc<Cluster>, &str),
        recorder: &Recorder,
        setup: &Setup,
        options: &RunOptions,
        rest: Duration,
    ) -> Self {
        let mut rng = Rng::with_seed(options.seed);
        let context = Arc::new(Context {
            cluster: Arc::clone(cluster),
            recorder: recorder.clone(),
            binary: setup.binary.clone(),
            series: setup.scratch.join("undelete"),
            last_point_error: Mutex::default(),
            rng: Mutex::new(rng.fork()),
        });
        let (end, ended) = watch::channel(false);
        let (ready, is_ready) = oneshot::channel();
        let work = Operator {
            context: Arc::clone(&context),
            root: root.to_owned(),
            rng,
            expects_faults: !options.nemesis.is_empty(),
            ready: Some(ready),
            ended,
        };
        let mut operator = JoinSet::new();
        operator.spawn(work.run(rest));
        // If the operator has failed or is stuck, `end` reports it.
        let _ = timeout(LIMIT, is_ready).await;
        Self { context, operator, end }
    }

    /// Waits for the last cycle, in a healed cluster. The checker reports the streams of one that does not end.
    pub(super) async fn end(mut self) -> Result<(), Error> {
        self.end.send_replace(true);
        if let Ok(Some(ended)) = timeout(LIMIT, self.operator.join_next()).await {
            ended.map_err(Error::state)??;
            let series = &self.context.series;
            return std::fs::remove_dir_all(series).map_err(Error::io(series.display()));
        }
        self.operator.shutdown().await;
        println!("jepsen: the last undelete has not ended within {LIMIT:?}");
        if let Some(error) = self.context.last_point_error.lock().take() {
            println!("jepsen: the last point that failed: {error}");
        }
        Ok(())
    }
}

struct Operator {
    context: Arc<Context>,
    root: String,
    rng: Rng,
    expects_faults: bool,
    /// Lets the faults begin.
    ready: Option<oneshot::Sender<()>>,
    ended: watch::Receiver<bool>,
}

impl Operator {
    async fn run(mut self, rest: Duration) -> Result<(), Error> {
        let mut number = 0;
        while number < MIN_CYCLES || !*self.ended.borrow() {
            let prefix = format!("{}undelete/{number}/", self.root);
            let mut cycle = Cycle::start(&self.context, prefix, self.rng.fork()).await?;
            let selection = match number % 2 {
                0 => cycle.delete_at_once().await?,
                _ => cycle.delete_gradually().await?,
            };
            cycle.interrupt_restore(&selection).await?;
            self.leave_unfinished().await;
            cycle.finish_restore(&selection).await?;
            cycle.end().await?;
            number += 1;
            // Either the rest is over, or the run.
            let _ = timeout(rest, self.ended.wait_for(|ended| *ended)).await;
        }
        Ok(())
    }

    async fn leave_unfinished(&mut self) {
        if let Some(ready) = self.ready.take() {
            // The run may have given up waiting.
            let _ = ready.send(());
        }
        while self.expects_faults && !self.context.recorder.has_fault() && !*self.ended.borrow() {
            self.context.pause().await;
        }
        sleep(Duration::from_millis(self.rng.u64(..MAX_INTERRUPTION_MS))).await;
    }
}
