//! Repeats a request that stalls. The earlier attempt goes on, so that a server which is merely slow still gets to respond.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::BucketError;

/// How long a request may make no progress before it is repeated, as S3 advises. It doubles with each attempt.
pub(crate) const STALL: Duration = Duration::from_secs(2);

const MAX_ATTEMPTS: usize = 4;

/// One attempt at a request.
pub(crate) struct Attempt {
    /// Whether an earlier one has stalled.
    pub(crate) is_repeat: bool,
    progress: Arc<Notify>,
}

impl Attempt {
    /// Postpones the next attempt.
    pub(crate) fn made_progress(&self) {
        self.progress.notify_one();
    }
}

/// Runs `attempt`, and again whenever none has made progress for `patience`. Returns the first result that another attempt
/// could not improve on.
pub(crate) async fn hedged<T, F: Future<Output = Result<T, BucketError>>>(
    mut patience: Duration,
    attempt: impl Fn(Attempt) -> F,
) -> Result<T, BucketError> {
    let progress = Arc::new(Notify::new());
    let begin = |is_repeat| {
        let progress = Arc::clone(&progress);
        attempt(Attempt { is_repeat, progress })
    };
    let (mut running, mut begun) = (FuturesUnordered::from_iter([begin(false)]), 1);
    loop {
        tokio::select! {
            biased;
            Some(result) = running.next() => {
                if running.is_empty() || !matches!(result, Err(BucketError::Failed(_))) {
                    return result;
                }
            }
            () = progress.notified() => {}
            () = sleep(patience), if begun < MAX_ATTEMPTS => {
                running.push(begin(true));
                (begun, patience) = (begun + 1, patience * 2);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::time::Instant;

    use super::*;

    /// Attempts take these seconds, and succeed or not. Returns the result, when it came, and when the attempts began.
    async fn race(attempts: &[(u64, bool)], progresses: bool) -> (Option<usize>, u64, Vec<u64>) {
        let (start, begun) = (Instant::now(), Mutex::new(Vec::new()));
        let result = hedged(STALL, |attempt| {
            let mut begun = begun.lock().unwrap();
            let number = begun.len();
            assert_eq!(attempt.is_repeat, number > 0);
            begun.push(start.elapsed().as_secs());
            async move {
                let (seconds, succeeds) = attempts[number];
                for _ in 0..seconds {
                    sleep(Duration::from_secs(1)).await;
                    progresses.then(|| attempt.made_progress());
                }
                succeeds.then_some(number).ok_or(BucketError::Failed(String::new()))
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
        assert_eq!(race(&[(1, false)], false).await, (None, 1, vec![0]));
        assert_eq!(race(&[(30, true)], true).await, (Some(0), 30, vec![0]));
        assert_eq!(race(&[(99, true), (1, true)], false).await, (Some(1), 3, vec![0, 2]));
        assert_eq!(race(&[(3, true), (3, true)], false).await, (Some(0), 3, vec![0, 2]));
        assert_eq!(race(&[(3, false), (2, true)], false).await, (Some(1), 4, vec![0, 2]));
        assert_eq!(race(&[(50, true); 9], false).await, (Some(0), 50, vec![0, 2, 6, 14]));
    }
}
