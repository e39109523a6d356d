//! Repeats a request that stalls.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::BucketError;
use crate::error::Failure;
use crate::progress::Progress;

/// How long a request may make no progress before it is repeated, as S3 advises. It doubles with each attempt.
pub(crate) const STALL: Duration = Duration::from_secs(2);

const MAX_ATTEMPTS: usize = 4;

/// What becomes of an attempt that has stalled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stalled {
    /// It goes on, so that a server which is merely slow still gets to respond.
    Continues,
    /// It is given up, as the next attempt voids its response.
    Ends,
}

/// Runs `attempt`, and again whenever none has made progress for `patience`. Its argument says whether it is such a repeat.
/// Returns the first result that another attempt could not improve on.
pub(crate) async fn hedged<T, F: Future<Output = Result<T, Failure>>>(
    mut patience: Duration,
    stalled: Stalled,
    attempt: impl Fn(bool) -> F,
) -> Result<T, Failure> {
    let progress = Progress::new();
    let mut running = FuturesUnordered::from_iter([progress.scope(attempt(false))]);
    let mut begun = 1;
    loop {
        tokio::select! {
            biased;
            Some(result) = running.next() => {
                let has_failed = matches!(result, Err(Failure { error: BucketError::Failed(_), .. }));
                if running.is_empty() || !has_failed {
                    return result;
                }
            }
            () = progress.stalled(patience), if begun < MAX_ATTEMPTS => {
                if stalled == Stalled::Ends {
                    running.clear();
                }
                running.push(progress.scope(attempt(true)));
                begun += 1;
                patience *= 2;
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

    /// Attempts take these seconds, and succeed or not. Returns the result, when it came, and when the attempts began.
    async fn race_with(stalled: Stalled, attempts: &[(u64, bool)], progresses: bool) -> (Option<usize>, u64, Vec<u64>) {
        let start = Instant::now();
        let begun = Mutex::new(Vec::new());
        let result = hedged(STALL, stalled, |is_repeat| {
            let mut begun = begun.lock().unwrap();
            let number = begun.len();
            assert_eq!(is_repeat, number > 0);
            begun.push(start.elapsed().as_secs());
            async move {
                let (seconds, succeeds) = attempts[number];
                for _ in 0..seconds {
                    sleep(Duration::from_secs(1)).await;
                    progresses.then(|| Progress::current().report());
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

    #[tokio::test(start_paused = true)]
    async fn only_a_stalled_request_is_repeated_and_the_first_success_counts() {
        let race = |attempts, progresses| race_with(Stalled::Continues, attempts, progresses);
        assert_eq!(race(&[(1, false)], false).await, (None, 1, vec![0]));
        assert_eq!(race(&[(30, true)], true).await, (Some(0), 30, vec![0]));
        assert_eq!(race(&[(99, true), (1, true)], false).await, (Some(1), 3, vec![0, 2]));
        assert_eq!(race(&[(3, true), (3, true)], false).await, (Some(0), 3, vec![0, 2]));
        assert_eq!(race(&[(3, false), (2, true)], false).await, (Some(1), 4, vec![0, 2]));
        assert_eq!(race(&[(50, true); 9], false).await, (Some(0), 50, vec![0, 2, 6, 14]));
    }

    #[tokio::test(start_paused = true)]
    async fn repeat_that_ends_the_stalled_attempt_returns_the_last_response() {
        let race = |attempts| race_with(Stalled::Ends, attempts, false);
        assert_eq!(race(&[(3, true), (3, true)]).await, (Some(1), 5, vec![0, 2]));
        assert_eq!(race(&[(50, true); 9]).await, (Some(3), 64, vec![0, 2, 6, 14]));
    }
}
