//! Unsent responses: how much memory they take, and whether their clients read them.
//!
//! Responses are read chunk by chunk. With many slow clients the chunks shrink, and the responses keep their length. Only
//! a single large message, which cannot shrink, can be refused. Reads in progress never cause that.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::Extensions;
use tokio::time::sleep;
use weir_budget::{Budget, OverBudget, Reservation, hold};

use crate::limits::{
    CHUNK_SHARES, CONNECTION_SHARES, MAX_CHUNK_BYTES, MIN_CHUNK_BYTES, MIN_PROGRESS_BYTES, SCARCE_CHUNK_SHARES,
};

/// Unsent responses of one connection. It is an extension of the requests that read.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Number of unsent responses.
    unsent_responses: AtomicU64,
    /// Size of the unsent responses, without bytes that are shared with other connections.
    bytes: AtomicU64,
    /// How often `unsent_responses` fell to 0.
    times_emptied: AtomicU64,
    /// Bytes written to the socket.
    written_bytes: AtomicU64,
}

impl Backlog {
    /// Counts bytes written to the socket.
    pub(crate) fn record_written(&self, bytes: usize) {
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Whether no response waits for the client.
    pub(crate) fn is_empty(&self) -> bool {
        self.unsent_responses.load(Ordering::Relaxed) == 0
    }

    /// Returns once unsent responses have waited for a full `interval` while the client read less than
    /// [`MIN_PROGRESS_BYTES`]. It checks once per interval, so it may notice after nearly two. HTTP/2 needs this: a client
    /// may read none of its responses and still reply to pings.
    pub(crate) async fn stalled(&self, interval: Duration) {
        loop {
            let emptied_before = self.times_emptied.load(Ordering::Relaxed);
            let written_before = self.written_bytes.load(Ordering::Relaxed);
            let had_unsent = self.unsent_responses.load(Ordering::Relaxed) > 0;
            sleep(interval).await;
            let was_never_empty = had_unsent && self.times_emptied.load(Ordering::Relaxed) == emptied_before;
            let written = self.written_bytes.load(Ordering::Relaxed) - written_before;
            if was_never_empty && written < MIN_PROGRESS_BYTES {
                return;
            }
        }
    }
}

/// The memory of one chunk of a response, counted for the node and for the connection.
pub(crate) struct ResponsePermit {
    reservation: Reservation,
    backlog: Option<Arc<Backlog>>,
    connection_limit: u64,
    /// Whether the chunk waits for the client.
    is_unsent: bool,
}

impl ResponsePermit {
    /// A permit for bytes that are in memory already, even beyond the budget.
    pub(crate) fn forced(budget: &Arc<Budget>, extensions: &Extensions, bytes: u64) -> Self {
        let mut permit = Self {
            reservation: Reservation::new(budget),
            backlog: extensions.get::<Arc<Backlog>>().cloned(),
            connection_limit: budget.limit() / CONNECTION_SHARES,
            is_unsent: false,
        };
        permit.force(bytes);
        permit
    }

    /// A permit to read a chunk of at most `max_bytes` bytes. A few clients get large chunks, which are cheaper to read.
    pub(crate) fn for_read(budget: &Arc<Budget>, extensions: &Extensions, max_bytes: u64) -> Self {
        let mut permit = Self::forced(budget, extensions, 0);
        let free = budget.free();
        let left_of_share = permit.connection_limit.saturating_sub(budget.limit() - free);
        let bytes = (left_of_share / CHUNK_SHARES).max(free / SCARCE_CHUNK_SHARES);
        // The store's buffers come in powers of two.
        let bytes = 1 << bytes.clamp(MIN_CHUNK_BYTES, MAX_CHUNK_BYTES).ilog2();
        permit.reservation.expect(max_bytes.min(bytes));
        permit
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.reservation.amount()
    }

    /// Adjusts the permit to what was read. That is more only for a single large message.
    pub(crate) fn resize(&mut self, bytes: u64) -> Result<(), OverBudget> {
        let before = self.bytes();
        self.force(bytes.min(before));
        if bytes <= before {
            return Ok(());
        }
        let on_connection = self
            .backlog
            .as_ref()
            .map_or(0, |backlog| backlog.bytes.load(Ordering::Relaxed));
        let others = on_connection.saturating_sub(before);
        if others > self.connection_limit / 2 && others.saturating_add(bytes) > self.connection_limit {
            return Err(OverBudget);
        }
        self.reservation.resize(bytes)?;
        self.count_change(before);
        Ok(())
    }

    /// Sets the permit to `bytes`, even beyond the budget.
    pub(crate) fn force(&mut self, bytes: u64) {
        let before = self.reservation.held();
        self.reservation.force(bytes);
        self.count_change(before);
    }

    fn count_change(&self, before: u64) {
        if let Some(backlog) = &self.backlog {
            // Wraps around when the permit shrinks.
            backlog
                .bytes
                .fetch_add(self.bytes().wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// Resizes the permit, and turns it into a reservation that counts for no connection, as several may share the read.
    pub(crate) fn share(mut self, bytes: u64) -> Result<Reservation, OverBudget> {
        self.resize(bytes)?;
        let empty = self.reservation.another();
        let reservation = std::mem::replace(&mut self.reservation, empty);
        self.count_change(reservation.held());
        Ok(reservation)
    }

    /// Holds the permit until the last of these pieces is sent.
    pub(crate) fn held_by(mut self, pieces: &mut [Bytes]) {
        if let Some(last) = pieces.last_mut() {
            if let Some(backlog) = &self.backlog {
                backlog.unsent_responses.fetch_add(1, Ordering::Relaxed);
            }
            self.is_unsent = true;
            *last = hold(std::mem::take(last), self);
        }
    }
}

impl Drop for ResponsePermit {
    fn drop(&mut self) {
        self.force(0);
        if let Some(backlog) = &self.backlog
            && self.is_unsent
            && backlog.unsent_responses.fetch_sub(1, Ordering::Relaxed) == 1
        {
            backlog.times_emptied.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, timeout};

    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn permit(budget: &Arc<Budget>, extensions: &Extensions, bytes: u64) -> Result<ResponsePermit, OverBudget> {
        let mut permit = ResponsePermit::for_read(budget, extensions, 1);
        permit.resize(bytes).map(|()| permit)
    }

    #[test]
    fn chunks_shrink_as_budget_fills() {
        let budget = Budget::new(512 * MIB, 0);
        let none = Extensions::new();
        let mut permits: Vec<_> = (0..8000)
            .map(|_| ResponsePermit::for_read(&budget, &none, u64::MAX))
            .collect();
        let sizes: Vec<u64> = permits.iter().map(ResponsePermit::bytes).collect();
        assert_eq!((sizes[0], sizes[7999]), (MAX_CHUNK_BYTES, MIN_CHUNK_BYTES));
        assert!(sizes.windows(2).all(|pair| pair[0] >= pair[1]));
        assert!(sizes[..200].iter().sum::<u64>() < 100 * MIB);
        assert!(permit(&budget, &none, 2 * MIB).is_ok(), "nothing was read yet");
        for (permit, bytes) in permits.iter_mut().zip(sizes) {
            permit.resize(bytes).unwrap();
        }
        assert!(permit(&budget, &none, 2 * MIB).is_err());
        assert!(permits[7999].resize(MIN_CHUNK_BYTES).is_ok());
        drop(permits);
        assert_eq!(budget.free(), 512 * MIB);
    }

    #[test]
    fn connection_limit_leaves_room_for_others() {
        let budget = Budget::new(64 * MIB, 0);
        let mut own = Extensions::new();
        let backlog = Arc::<Backlog>::default();
        own.insert(Arc::clone(&backlog));
        // The first response may have any size. The second may not.
        let first = permit(&budget, &own, 40 * MIB).unwrap();
        assert!(permit(&budget, &own, MIN_CHUNK_BYTES + 1).is_err());
        assert!(permit(&budget, &Extensions::new(), MIN_CHUNK_BYTES + 1).is_ok());
        drop(first);
        let requests = 0..crate::limits::MAX_H2_STREAMS;
        let permits: Vec<_> = requests
            .map(|_| ResponsePermit::for_read(&budget, &own, u64::MAX))
            .collect();
        assert!(budget.free() > 48 * MIB, "{}", budget.free());
        drop(permits);
        assert_eq!((budget.free(), backlog.bytes.load(Ordering::Relaxed)), (64 * MIB, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn stall_detected_only_without_progress() {
        let pause = Duration::from_secs(60);
        let budget = Budget::new(1 << 20, 0);
        let backlog = Arc::<Backlog>::default();
        let mut extensions = Extensions::new();
        extensions.insert(Arc::clone(&backlog));
        let limit = pause * 3;
        let reading = ResponsePermit::for_read(&budget, &extensions, 1);
        assert!(timeout(limit, backlog.stalled(pause)).await.is_err(), "nothing to take");
        drop(reading);

        let mut pieces = vec![Bytes::from_static(b"answer")];
        permit(&budget, &extensions, 6).unwrap().held_by(&mut pieces);
        let taking = async {
            loop {
                sleep(Duration::from_secs(20)).await;
                backlog.record_written(64 * 1024);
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
