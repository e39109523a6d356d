//! One set of streams: it is filled, backed up, deleted, brought back and read, while its clients keep going.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use chrono::DateTime;
use fastrand::Rng;
use futures_util::future::join_all;
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Context;
use super::command::{Kill, Restore, on_series};
use super::reader::{Phase, Reader};
use super::shape::SHAPES;
use super::stream::{Recreate, Stream};
use crate::cluster::Error;
use crate::history::{ReadMode, RestoreStep, UndeleteStep};

const RETRY_PAUSE: Duration = Duration::from_millis(300);

/// The shapes have more parts than this that are not the last of their streams.
const MAX_PARTS_BEFORE_KILL: u32 = 10;

/// An application that creates a stream during the restore does so within this time.
const MAX_RECREATE_DELAY_MS: u64 = 200;

/// Whether a stream is trimmed, and whether it is created again. Each cycle deals these out to the shapes anew.
const FATES: [(bool, Recreate); SHAPES.len()] = [
    (false, Recreate::Never),
    (false, Recreate::Never),
    (true, Recreate::Never),
    (false, Recreate::AtOnce),
    (true, Recreate::AtOnce),
    (true, Recreate::DuringRestore),
];

pub(super) struct Cycle {
    context: Arc<Context>,
    prefix: String,
    rng: Rng,
    streams: Vec<Arc<Stream>>,
    phase: watch::Sender<Phase>,
    readers: JoinSet<()>,
    writers: JoinSet<()>,
    creators: JoinSet<Result<(), Error>>,
    /// How long the command took until it was interrupted. It gives the random kills their scale.
    command_time: Duration,
}

/// The flag and the time that undo a cycle's deletes.
pub(super) struct Selection {
    flag: &'static str,
    time: String,
}

impl Cycle {
    /// Fills the streams, and starts their clients.
    pub(super) async fn start(context: &Arc<Context>, prefix: String, rng: Rng) -> Result<Self, Error> {
        let mut cycle = Self {
            context: Arc::clone(context),
            prefix,
            rng,
            streams: Vec::new(),
            phase: watch::Sender::new(Phase::Running),
            readers: JoinSet::new(),
            writers: JoinSet::new(),
            creators: JoinSet::new(),
            command_time: Duration::ZERO,
        };
        let mut shapes = SHAPES;
        cycle.rng.shuffle(&mut shapes);
        for (number, (shape, (is_trimmed, recreate))) in shapes.into_iter().zip(FATES).enumerate() {
            let stream = Stream::create(context, &format!("{}{number}", cycle.prefix), shape, recreate).await;
            let trimmed = if is_trimmed {
                cycle.rng.u64(1..shape.messages / 4)
            } else {
                0
            };
            stream.fill(trimmed).await?;
            cycle.streams.push(Arc::new(stream));
        }
        cycle.rng.shuffle(&mut cycle.streams);
        for (stream, live) in cycle
            .streams
            .iter()
            .zip([ReadMode::Sse, ReadMode::LongPoll].into_iter().cycle())
        {
            cycle.writers.spawn(Arc::clone(stream).keep_appending());
            for mode in [ReadMode::Head, ReadMode::CatchUp, live] {
                cycle
                    .readers
                    .spawn(Reader::new(stream, mode, cycle.phase.subscribe()).follow());
            }
        }
        Ok(cycle)
    }

    /// Deletes all streams after one point.
    pub(super) async fn delete_at_once(&self) -> Result<Selection, Error> {
        let time = self.back_up_and_delete(&self.streams, &self.streams).await?;
        Ok(Selection { flag: "--at", time })
    }

    /// Deletes half of the streams after one point, and the others after a second one, which has more of them.
    pub(super) async fn delete_gradually(&self) -> Result<Selection, Error> {
        let (early, late) = self.streams.split_at(self.streams.len() / 2);
        let time = self.back_up_and_delete(&self.streams, early).await?;
        self.back_up_and_delete(late, late).await?;
        Ok(Selection {
            flag: "--deleted-since",
            time,
        })
    }

    /// Returns the time of the point.
    async fn back_up_and_delete(&self, existing: &[Arc<Stream>], doomed: &[Arc<Stream>]) -> Result<String, Error> {
        join_all(existing.iter().map(|stream| stream.append())).await;
        let point = self.take_point(existing).await?;
        let time = point["completed_at"].as_str().unwrap_or_default();
        // A point's time is rounded up, and the deletes must come after it.
        let completed_at = SystemTime::from(DateTime::parse_from_rfc3339(time).map_err(Error::state)?);
        sleep(completed_at.duration_since(SystemTime::now()).unwrap_or_default()).await;
        for stream in doomed {
            stream.delete().await?;
        }
        Ok(time.to_owned())
    }

    /// Tries until it succeeds, and returns the command's output.
    async fn take_point(&self, existing: &[Arc<Stream>]) -> Result<Value, Error> {
        let cluster = &self.context.cluster;
        loop {
            let node = cluster.node(self.context.random_node());
            for stream in existing {
                stream.record(node.id, UndeleteStep::PointBegins);
            }
            let output = on_series(&self.context, node.addresses.admin, "backup", &["--point", "--json"]).await?;
            if output.status.success() {
                return serde_json::from_slice(&output.stdout).map_err(Error::state);
            }
            *self.context.last_point_error.lock() = Some(String::from_utf8_lossy(&output.stderr).into_owned());
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn restore(&self, selection: &Selection, kill: Kill) -> Result<RestoreStep, Error> {
        let restore = Restore {
            context: &self.context,
            arguments: ["--prefix", &self.prefix, selection.flag, &selection.time],
            phase: &self.phase,
        };
        restore.run(kill).await
    }

    /// Kills the command between two parts, and looks at what that has left.
    pub(super) async fn interrupt_restore(&mut self, selection: &Selection) -> Result<(), Error> {
        for stream in &self.streams {
            if stream.recreate == Recreate::DuringRestore {
                let stream = Arc::clone(stream);
                let delay = Duration::from_millis(self.rng.u64(..MAX_RECREATE_DELAY_MS));
                self.creators.spawn(async move {
                    sleep(delay).await;
                    stream.create_again().await
                });
            }
        }
        let kill = Kill::AtPart(self.rng.u32(1..=MAX_PARTS_BEFORE_KILL));
        let began = Instant::now();
        self.restore(selection, kill).await?;
        self.command_time = began.elapsed();
        // On a busy machine, the other readers may not get a turn before the next command.
        for stream in &self.streams {
            Reader::new(stream, ReadMode::Head, self.phase.subscribe()).read().await;
        }
        Ok(())
    }

    /// Runs the command twice at once, until one succeeds.
    pub(super) async fn finish_restore(&mut self, selection: &Selection) -> Result<(), Error> {
        loop {
            let first = self.random_kill();
            let second = self.random_kill();
            tokio::try_join!(self.restore(selection, first), self.restore(selection, second))?;
            if *self.phase.borrow() == Phase::Restored {
                return Ok(());
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    fn random_kill(&mut self) -> Kill {
        if self.rng.bool() {
            Kill::After(self.command_time.mul_f64(2.0 * self.rng.f64()))
        } else {
            Kill::Never
        }
    }

    /// Lets every client use the restored streams. Then reads them whole, and removes them.
    pub(super) async fn end(mut self) -> Result<(), Error> {
        for created in self.creators.join_all().await {
            created?;
        }
        self.phase.send_replace(Phase::Ending);
        self.readers.join_all().await;
        self.writers.shutdown().await;
        for stream in &self.streams {
            stream.append().await;
            Reader::new(stream, ReadMode::Final, self.phase.subscribe())
                .follow()
                .await;
            stream.remove().await?;
        }
        Ok(())
    }
}
