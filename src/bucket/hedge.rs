//! Repeats a request that stalls.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::BucketError;
use crate::error::Failure;
use crate::progress::RequestProgress;

/// How long a request may make no progress before it is repeated, as S3 advises. It doubles with each attempt.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(2);

const MAX_ATTEMPTS: usize = 4;

/// What happens to an attempt that has stalled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stalled {
    /// The attempt keeps running, so that a server which is merely slow can still respond.
    Continues,
    /// The attempt is cancelled, as the next one invalidates its response.
    Ends,
}

/// Runs `attempt`, and starts another whenever none has made progress for `stall_timeout`. The argument of `attempt` is true
/// for such a repeat. Returns the first result, but skips a [`BucketError::Response`] or a [`BucketError::Failed`] while other
/// attempts are still running.
pub(crate) async fn hedged<T, F: Future<Output = Result<T, Failure>>>(
    mut stall_timeout: Duration,
    stalled: Stalled,
    attempt: impl Fn(bool) -> F,
) -> Result<T, Failure> {
    let progress = RequestProgress::new();
    let mut running = FuturesUnordered::from_iter([progress.scope(attempt(false))]);
    let mut attempts = 1;
    loop {
        tokio::select! {
            biased;
            Some(result) = running.next() => {
                let has_failed = matches!(result, Err(Failure { error: BucketError::Response { .. } | BucketError::Failed(_), .. }));
                if running.is_empty() || !has_failed {
                    return result;
                }
            }
            () = progress.stalled(stall_timeout), if attempts < MAX_ATTEMPTS => {
                if stalled == Stalled::Ends {
                    running.clear();
                }
                running.push(progress.scope(attempt(true)));
                attempts += 1;
                stall_timeout *= 2;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::error::Kind;

    /// `attempts` has each attempt's seconds and success. Returns the result, its time, and the start times of the attempts.
    async fn race_with(stalled: Stalled, attempts: &[(u64, bool)], progresses: bool) -> (Option<usize>, u64, Vec<u64>) {
        let start = Instant::now();
        let begun = Mutex::new(Vec::new());
        let result = hedged(STALL_TIMEOUT, stalled, |is_repeat| {
            let mut begun = begun.lock().unwrap();
            let number = begun.len();
            assert_eq!(is_repeat, number > 0);
            begun.push(start.elapsed().as_secs());
            async move {
                let (seconds, succeeds) = attempts[number];
                for _ in 0..seconds {
                    sleep(Duration::from_secs(1)).await;
                    progresses.then(|| RequestProgress::current().report());
                }
                succeeds.then_some(number).ok_or(Failure::new(Kind::Other, ""))
            }
        });
        (
            result.await.ok(),
            start.elapsed().as_secs(),
            begun.into_inner().unwrap(),
        )
    }

    /// The first success is returned.
    #[tokio::test(start_paused = true)]
    async fn hedged_repeats_only_stalled_requests() {
        let race = |attempts, progresses| race_with(Stalled::Continues, attempts, progresses);
        assert_eq!(race(&[(1, false)], false).await, (None, 1, vec![0]));
        assert_eq!(race(&[(30, true)], true).await, (Some(0), 30, vec![0]));
        assert_eq!(race(&[(99, true), (1, true)], false).await, (Some(1), 3, vec![0, 2]));
        assert_eq!(race(&[(3, true), (3, true)], false).await, (Some(0), 3, vec![0, 2]));
        assert_eq!(race(&[(3, false), (2, true)], false).await, (Some(1), 4, vec![0, 2]));
        assert_eq!(race(&[(50, true); 9], false).await, (Some(0), 50, vec![0, 2, 6, 14]));
    }

    #[tokio::test(start_paused = true)]
    async fn hedged_with_cancellation_returns_last_response() {
        let race = |attempts| race_with(Stalled::Ends, attempts, false);
        assert_eq!(race(&[(3, true), (3, true)]).await, (Some(1), 5, vec![0, 2]));
        assert_eq!(race(&[(50, true); 9]).await, (Some(3), 64, vec![0, 2, 6, 14]));
    }
}
