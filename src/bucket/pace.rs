//! Spaces out the writes to one key.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::progress::RequestProgress;

/// The minimum time between two writes or deletes of one key by this process. Google Cloud Storage and Cloudflare R2 refuse
/// more with 429, so a request that comes sooner waits.
pub const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// For each recently written key, when it may be written again.
#[derive(Debug)]
pub(crate) struct WriteSpacing(Mutex<BTreeMap<String, Instant>>);

impl WriteSpacing {
    pub(crate) const fn new() -> Self {
        Self(Mutex::new(BTreeMap::new()))
    }

    /// Waits until the key may be written, and then runs `write`.
    pub(crate) async fn write<F: Future>(&self, key: String, write: F) -> F::Output {
        while let Err(wait) = self.try_reserve(&key) {
            RequestProgress::current().expect_silence(wait);
            sleep(wait).await;
        }
        let output = write.await;
        // The server may have counted the write at any time until now.
        self.lock().insert(key, Instant::now() + WRITE_INTERVAL);
        output
    }

    /// Reserves the key for a write now, or fails with the time to wait.
    fn try_reserve(&self, key: &str) -> Result<(), Duration> {
        let now = Instant::now();
        let mut reservations = self.lock();
        reservations.retain(|_, free_at| *free_at > now);
        if let Some(free_at) = reservations.get(key) {
            return Err(*free_at - now);
        }
        reservations.insert(key.to_owned(), now + WRITE_INTERVAL);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn write_waits_only_for_same_key() {
        let pace = WriteSpacing::new();
        let began = Instant::now();
        let write = |key: &str| {
            pace.write(key.to_owned(), async {
                let sent_at = began.elapsed().as_millis();
                sleep(Duration::from_millis(100)).await;
                sent_at
            })
        };
        let mut sent_at = join_all(["a", "a", "b", "a"].map(write)).await;
        sent_at.sort_unstable();
        assert_eq!(sent_at, [0, 0, 1100, 2200]);
        assert_eq!(pace.lock().len(), 1);
    }
}
