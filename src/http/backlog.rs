//! Unsent responses: how much memory they take, and whether their clients read them.
//!
//! A response is as large as the free memory allows. What a read leaves out, the client's next read returns. So with
//! many slow clients responses shrink, and none is refused, except for a single large message, which cannot shrink.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::Extensions;
use tokio::time::sleep;

use crate::budget::{Budget, OverBudget, Quota, Reservation, hold};
use crate::limits::{CONNECTION_SHARES, LEAST_TAKEN_BYTES, RESPONSE_SHARES, SMALL_RESPONSE_BYTES};

/// Unsent responses of one connection. It is an extension of the requests that read.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Number of unsent responses.
    held: AtomicU64,
    /// Their bytes, without those shared with other connections, plus the quotas of reads in progress.
    bytes: AtomicU64,
    /// How often `held` fell to 0.
    emptied: AtomicU64,
    /// Bytes written to the socket.
    taken: AtomicU64,
}

impl Backlog {
    /// Counts bytes written to the socket.
    pub(crate) fn took(&self, bytes: usize) {
        self.taken.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Returns once unsent responses have waited for a whole `pause` while the client took less than
    /// [`LEAST_TAKEN_BYTES`]. It checks once per pause, so it may notice after nearly two. HTTP/2 needs this: a client
    /// may read none of its responses and still reply to pings.
    pub(crate) async fn stalled(&self, pause: Duration) {
        loop {
            let before = (self.emptied.load(Ordering::Relaxed), self.taken.load(Ordering::Relaxed));
            let has_some = self.held.load(Ordering::Relaxed) > 0;
            sleep(pause).await;
            let was_never_empty = has_some && self.emptied.load(Ordering::Relaxed) == before.0;
            let taken = self.taken.load(Ordering::Relaxed) - before.1;
            if was_never_empty && taken < LEAST_TAKEN_BYTES {
                return;
            }
        }
    }
}

/// A share of one connection's bytes.
struct ConnectionBytes {
    backlog: Option<Arc<Backlog>>,
    bytes: u64,
}

impl ConnectionBytes {
    fn new(backlog: Option<Arc<Backlog>>, bytes: u64) -> Self {
        if let Some(backlog) = &backlog {
            backlog.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        Self { backlog, bytes }
    }

    /// The connection's bytes without this share.
    fn others(&self) -> u64 {
        let all = self
            .backlog
            .as_ref()
            .map(|backlog| backlog.bytes.load(Ordering::Relaxed));
        all.map_or(0, |all| all.saturating_sub(self.bytes))
    }
}

impl Drop for ConnectionBytes {
    fn drop(&mut self) {
        if let Some(backlog) = &self.backlog {
            backlog.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

/// A memory quota for a response that is being read.
pub(crate) struct ResponseQuota {
    quota: Quota,
    part: ConnectionBytes,
    most_on_connection: u64,
}

impl ResponseQuota {
    /// A quota for a response of at most `most` bytes. It is a fraction of the free memory, but never less than
    /// [`SMALL_RESPONSE_BYTES`] unless `most` is.
    pub(crate) fn new(budget: &Arc<Budget>, extensions: &Extensions, most: u64) -> Self {
        let nothing = ConnectionBytes::new(extensions.get::<Arc<Backlog>>().cloned(), 0);
        let most_on_connection = budget.limit() / CONNECTION_SHARES;
        let left = most_on_connection.saturating_sub(nothing.others());
        let bytes = (budget.free() / RESPONSE_SHARES).min(left / (RESPONSE_SHARES / CONNECTION_SHARES));
        let bytes = bytes.max(SMALL_RESPONSE_BYTES).min(most);
        Self {
            quota: Quota::new(budget, bytes),
            part: ConnectionBytes::new(nothing.backlog.clone(), bytes),
            most_on_connection,
        }
    }

    /// The largest response that fits, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.quota.bytes()
    }

    /// Reserves memory for what was read. A single message may exceed the quota.
    pub(crate) fn keep(self, bytes: u64) -> Result<Reservation, OverBudget> {
        let others = self.part.others();
        if bytes > self.bytes() && others > 0 && others.saturating_add(bytes) > self.most_on_connection {
            return Err(OverBudget);
        }
        self.quota.keep(bytes)
    }

    /// As [`ResponseQuota::keep`], for a response that no other connection shares.
    pub(crate) fn into_permit(self, bytes: u64) -> Result<ResponsePermit, OverBudget> {
        let backlog = self.part.backlog.clone();
        Ok(ResponsePermit {
            _room: PermitSource::Own(self.keep(bytes)?),
            part: ConnectionBytes::new(backlog, bytes),
        })
    }
}

/// Memory permit for one response, held until the response is written to the socket.
pub(crate) struct ResponsePermit {
    _room: PermitSource,
    part: ConnectionBytes,
}

/// Where the permit's memory is counted.
enum PermitSource {
    Own(#[expect(dead_code, reason = "it is kept for what its end does")] Reservation),
    /// With a read that several responses share.
    Shared(#[expect(dead_code, reason = "as above")] Arc<dyn Send + Sync>),
}

impl ResponsePermit {
    /// A permit for a response that cannot be refused, even beyond the budget.
    pub(crate) fn forced(budget: &Arc<Budget>, extensions: &Extensions, bytes: u64) -> Self {
        let mut room = Reservation::new(budget);
        room.force(bytes);
        Self {
            _room: PermitSource::Own(room),
            part: ConnectionBytes::new(extensions.get::<Arc<Backlog>>().cloned(), bytes),
        }
    }

    /// A permit for a shared read, whose memory is reserved already.
    pub(crate) fn shared(read: Arc<dyn Send + Sync>, extensions: &Extensions) -> Self {
        Self {
            _room: PermitSource::Shared(read),
            part: ConnectionBytes::new(extensions.get::<Arc<Backlog>>().cloned(), 0),
        }
    }

    /// Holds the permit until the last of these chunks is sent.
    pub(crate) fn held_by(self, pieces: &mut [Bytes]) {
        if let Some(last) = pieces.last_mut() {
            let backlog = self.part.backlog.clone();
            *last = hold(std::mem::take(last), (self, UnsentResponse::new(backlog)));
        }
    }
}

/// A response that its client has not taken yet.
#[derive(Debug)]
pub(crate) struct UnsentResponse(Option<Arc<Backlog>>);

impl UnsentResponse {
    fn new(backlog: Option<Arc<Backlog>>) -> Self {
        if let Some(backlog) = &backlog {
            backlog.held.fetch_add(1, Ordering::Relaxed);
        }
        Self(backlog)
    }

    /// For shared bytes, whose memory is reserved already.
    pub(crate) fn shared(extensions: &Extensions) -> Self {
        Self::new(extensions.get::<Arc<Backlog>>().cloned())
    }
}

impl Drop for UnsentResponse {
    fn drop(&mut self) {
        if let Some(backlog) = &self.0
            && backlog.held.fetch_sub(1, Ordering::Relaxed) == 1
        {
            backlog.emptied.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, timeout};

    use super::*;

    const KIB: u64 = 1024;

    fn permit(budget: &Arc<Budget>, extensions: &Extensions, bytes: u64) -> Result<ResponsePermit, OverBudget> {
        ResponseQuota::new(budget, extensions, 1).into_permit(bytes)
    }

    #[test]
    fn answers_become_smaller_as_room_runs_out() {
        let budget = Budget::new(64 * 1024 * KIB);
        let none = Extensions::new();
        let quotas: Vec<ResponseQuota> = (0..2000)
            .map(|_| ResponseQuota::new(&budget, &none, 256 * KIB))
            .collect();
        let sizes: Vec<u64> = quotas.iter().map(ResponseQuota::bytes).collect();
        assert_eq!(sizes[0], 256 * KIB);
        assert!(sizes.windows(2).all(|pair| pair[0] >= pair[1]));
        assert_eq!(sizes[1999], SMALL_RESPONSE_BYTES);
        // A quota does not block other reservations; a permit does.
        assert!(permit(&budget, &none, 2048 * KIB).is_ok());
        let permits: Vec<ResponsePermit> = quotas
            .into_iter()
            .map(|quota| {
                let bytes = quota.bytes();
                quota.into_permit(bytes).unwrap()
            })
            .collect();
        assert!(budget.free() < 1024 * KIB);
        assert!(permit(&budget, &none, 2048 * KIB).is_err());
        assert!(
            ResponseQuota::new(&budget, &none, 256 * KIB)
                .into_permit(SMALL_RESPONSE_BYTES)
                .is_ok()
        );
        drop(permits);
        assert_eq!(budget.free(), 64 * 1024 * KIB);
    }

    #[test]
    fn one_connection_leaves_room_for_others() {
        let budget = Budget::new(64 * 1024 * KIB);
        let mut own = Extensions::new();
        let backlog = Arc::<Backlog>::default();
        own.insert(Arc::clone(&backlog));
        // The first response may have any size. The second may not.
        let first = permit(&budget, &own, 40 * 1024 * KIB).unwrap();
        assert!(permit(&budget, &own, 17 * KIB).is_err());
        assert_eq!(
            ResponseQuota::new(&budget, &own, 256 * KIB).bytes(),
            SMALL_RESPONSE_BYTES
        );
        assert!(permit(&budget, &Extensions::new(), 17 * KIB).is_ok());
        drop(first);
        let quotas: Vec<ResponseQuota> = (0..500)
            .map(|_| ResponseQuota::new(&budget, &own, 2048 * KIB))
            .collect();
        assert_eq!(quotas[0].bytes(), 1024 * KIB);
        assert_eq!(quotas[499].bytes(), SMALL_RESPONSE_BYTES);
        assert!(budget.free() > 48 * 1024 * KIB, "{}", budget.free());
        drop(quotas);
        let bytes = backlog.bytes.load(Ordering::Relaxed);
        assert_eq!((budget.free(), bytes), (64 * 1024 * KIB, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_is_noticed_and_one_that_takes_some_is_not() {
        let pause = Duration::from_secs(60);
        let budget = Budget::new(1 << 20);
        let backlog = Arc::<Backlog>::default();
        let mut extensions = Extensions::new();
        extensions.insert(Arc::clone(&backlog));
        let limit = pause * 3;
        let reading = ResponseQuota::new(&budget, &extensions, 1);
        assert!(timeout(limit, backlog.stalled(pause)).await.is_err(), "nothing to take");
        drop(reading);

        let mut pieces = vec![Bytes::from_static(b"answer")];
        permit(&budget, &extensions, 6).unwrap().held_by(&mut pieces);
        let taking = async {
            loop {
                sleep(Duration::from_secs(20)).await;
                backlog.took(64 * 1024);
            }
        };
        tokio::select! {
            () = taking => {}
            stalled = timeout(limit, backlog.stalled(pause)) => assert!(stalled.is_err(), "it takes some"),
        }
        let began = Instant::now();
        backlog.stalled(pause).await;
        assert!(began.elapsed() <= pause * 2);

        let another = async {
            loop {
                sleep(Duration::from_secs(20)).await;
                pieces.clear();
                pieces.push(Bytes::from_static(b"another"));
                permit(&budget, &extensions, 7).unwrap().held_by(&mut pieces);
            }
        };
        tokio::select! {
            () = another => {}
            stalled = timeout(limit, backlog.stalled(pause)) => assert!(stalled.is_err(), "it takes small ones"),
        }
    }
}
