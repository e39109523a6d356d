//! Follows a long job of the cluster, such as a scrub, an erasure or a split, with one progress bar.

use std::time::Duration;

use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::work::WorkBar;
use crate::client::{ApiClient, ClientError, report};
use crate::progress::ProgressLine;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of one poll.
pub(super) enum Step<T> {
    Running,
    /// The job makes no progress, but may resume, as after the restart of a node. Holds the result in case the stall lasts.
    Stalled(Result<T, ClientError>),
    Done(T),
}

/// Polls until the job is done, or has stalled for `stall_timeout`. The bar shows the cluster's work of these `kinds`.
pub(super) async fn follow<T>(
    client: &ApiClient,
    kinds: &'static [&'static str],
    stall_timeout: Duration,
    poll: impl AsyncFnMut(&mut ProgressLine) -> Result<Step<T>, ClientError>,
) -> Result<T, ClientError> {
    let progress = ProgressLine::new();
    let bar = WorkBar::new(&progress, kinds);
    bar.during(client, poll_until_done(progress, stall_timeout, poll)).await
}

async fn poll_until_done<T>(
    mut progress: ProgressLine,
    stall_timeout: Duration,
    mut poll: impl AsyncFnMut(&mut ProgressLine) -> Result<Step<T>, ClientError>,
) -> Result<T, ClientError> {
    let mut running_at = Instant::now();
    loop {
        match poll(&mut progress).await? {
            Step::Running => running_at = Instant::now(),
            Step::Stalled(result) if running_at.elapsed() >= stall_timeout => return result,
            Step::Stalled(_) => {}
            Step::Done(result) => return Ok(result),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The step of a job that each node runs for itself.
pub(super) fn step_of_nodes<T>(is_running: bool, is_any_unreachable: bool, result: T) -> Step<T> {
    if is_running {
        Step::Running
    } else if is_any_unreachable {
        Step::Stalled(Ok(result))
    } else {
        Step::Done(result)
    }
}

/// Prints a job's result, and fails if it has any failures.
pub(super) fn finish(json: bool, value: &Value, summary: &str, failures: &[String]) -> Result<(), ClientError> {
    report(json, value, summary)?;
    if failures.is_empty() {
        Ok(())
    } else {
        Err(ClientError::Unhealthy(failures.join("; ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Polls a script, with `r` for running, `s` for stalled and `d` for done. Returns the number of the last step.
    async fn last_step(script: &str) -> usize {
        let mut steps = script.chars().zip(1..);
        let poll = async |_: &mut ProgressLine| {
            let (step, number) = steps.next().unwrap();
            Ok(step_of_nodes(step == 'r', step == 's', number))
        };
        poll_until_done(ProgressLine::new(), 3 * POLL_INTERVAL, poll)
            .await
            .unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn lasting_stall_ends_wait() {
        assert_eq!(last_step("d").await, 1);
        assert_eq!(last_step("rrrrrrd").await, 7);
        assert_eq!(last_step("rssrssd").await, 7);
        assert_eq!(last_step("rsssd").await, 4);
    }
}
