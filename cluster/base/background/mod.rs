//! Runs a node's background work, and handles its panics.
//!
//! | file | contents |
//! |---|---|
//! | `backoff` | the delays between the attempts of something that keeps failing |
//! | `job` | long jobs of a node, which run periodically and on request |
//! | `leader` | work that runs for each group while this node leads it |
//!
//! Invariants:
//! - Every panic is logged and counted.
//! - A task that panics is restarted, or the node fails.

mod backoff;
mod job;
mod leader;
#[cfg(test)]
mod tests;

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::future::{BoxFuture, FutureExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

pub(crate) use self::backoff::Backoff;
pub(crate) use self::job::{Job, Requests, RunResult};
pub(crate) use self::leader::{Duty, Leadership, Trigger};

const PANICS: &str = "weir_task_panics_total";

/// The delay before a restart doubles from the minimum to the maximum. It is reset once a task has run for the maximum.
const MIN_RESTART_DELAY: Duration = Duration::from_millis(500);
const MAX_RESTART_DELAY: Duration = Duration::from_secs(30);

/// Starts background tasks. The default lets them run until they return.
#[derive(Debug, Clone, Default)]
pub struct Supervisor {
    /// Tasks begin when this becomes true.
    started: Option<watch::Receiver<bool>>,
    /// Tasks are cancelled when this becomes true, or its sender is dropped.
    stopped: Option<watch::Receiver<bool>>,
    /// Why the process must end.
    failed: watch::Sender<Option<String>>,
}

impl Supervisor {
    /// Runs `task(state)` in the background, and again after each panic, with backoff. Must be called within a runtime.
    pub fn spawn<S, F>(&self, name: &'static str, state: S, task: impl Fn(S) -> F + Send + 'static)
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.spawn_boxed(name, Box::new(move || task(state.clone()).boxed()));
    }

    /// Not generic, so that it is compiled once, and not once per task.
    fn spawn_boxed(&self, name: &'static str, task: Box<dyn Fn() -> BoxFuture<'static, ()> + Send>) {
        let restarting = async move {
            let mut delays = restart_delays();
            loop {
                let began = Instant::now();
                let run = task();
                if catch_panic(name, run).await.is_ok() {
                    return;
                }
                if began.elapsed() >= MAX_RESTART_DELAY {
                    delays = restart_delays();
                }
                sleep(delays.next_delay()).await;
            }
        };
        self.start(name, restarting.boxed());
    }

    /// Runs a task that cannot be restarted, as its panic would leave the node's state in doubt. A panic fails the node.
    pub(crate) fn spawn_critical(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let failed = self.failed.clone();
        let task = task.boxed();
        let watched = async move {
            if let Err(message) = catch_panic(name, task).await {
                failed.send_replace(Some(format!("the task {name} panicked: {message}")));
            }
        };
        self.start(name, watched.boxed());
    }

    /// A supervisor of the same node whose tasks also end when `stopped` becomes true, or its sender is dropped.
    pub(crate) fn until(&self, stopped: watch::Receiver<bool>) -> Self {
        Self {
            stopped: Some(stopped),
            ..self.clone()
        }
    }

    /// A supervisor of the same node whose tasks begin only when `started` becomes true.
    pub(crate) fn once(&self, started: watch::Receiver<bool>) -> Self {
        Self {
            started: Some(started),
            ..self.clone()
        }
    }

    /// Carries the reason for which the node has failed.
    pub(crate) fn failed(&self) -> &watch::Sender<Option<String>> {
        &self.failed
    }

    fn start(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        metrics::describe_counter!(PANICS, "panics of background tasks");
        // An alert on the increase needs the series before the first panic.
        metrics::counter!(PANICS, "task" => name).increment(0);
        let task = match self.started.clone() {
            Some(mut started) => Box::pin(async move {
                if started.wait_for(|started| *started).await.is_ok() {
                    task.await;
                }
            }),
            None => task,
        };
        let Some(mut stopped) = self.stopped.clone() else {
            tokio::spawn(task);
            return;
        };
        tokio::spawn(async move {
            tokio::select! {
                // A task that ran once more would mistake the closed replicas for a failure.
                biased;
                _ = stopped.wait_for(|stop| *stop) => {}
                () = task => {}
            }
        });
    }
}

fn restart_delays() -> Backoff {
    Backoff::new(MIN_RESTART_DELAY, MAX_RESTART_DELAY)
}

/// Logs and counts a panic of `task`, and returns its message.
async fn catch_panic<T>(name: &'static str, task: impl Future<Output = T>) -> Result<T, String> {
    // Callers restart only tasks whose shared state is consistent between any two steps.
    AssertUnwindSafe(task).catch_unwind().await.map_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        let message = formatted.or_else(|| payload.downcast_ref::<&str>().copied());
        let message = message.unwrap_or("no message");
        metrics::counter!(PANICS, "task" => name).increment(1);
        tracing::error!(task = name, cause = message, "a background task panicked");
        message.to_owned()
    })
}
