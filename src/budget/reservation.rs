//! A client's part of a pool.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use crate::account::Client;
use crate::governor::Governor;
use crate::pool::{OverBudget, Pool};
use crate::pressure::MemoryRoom;

/// A client's part of a pool. Dropping it releases that.
#[derive(Debug)]
pub struct Reservation {
    pool: Arc<Pool>,
    client: Client,
    amount: u64,
    is_expected: bool,
    room: Option<Box<MemoryRoom<'static>>>,
}

impl Reservation {
    /// An empty reservation of this client.
    #[must_use]
    #[inline]
    pub fn new(client: &Client, pool: &Arc<Pool>) -> Self {
        Self::granted(client.clone(), pool, 0)
    }

    /// Takes over an amount that the pool has entered.
    #[inline]
    pub(crate) fn granted(client: Client, pool: &Arc<Pool>, amount: u64) -> Self {
        Self {
            pool: Arc::clone(pool),
            client,
            amount,
            is_expected: false,
            room: None,
        }
    }

    /// Also waits for the [admission](Governor::admission) of `bytes`, which lasts until the reservation is dropped or has its result.
    pub async fn admitted(mut self, bytes: u64) -> Self {
        self.room = Governor::of_process().admission(bytes).await.map(Box::new);
        self
    }

    /// The memory is taken by now, and so is measured. Its owner may go on to work that needs admission again.
    pub(crate) fn end_admission(&mut self) {
        self.room = None;
    }

    /// An empty reservation of the same client, in the same pool.
    #[must_use]
    pub fn another(&self) -> Self {
        Self::new(&self.client, &self.pool)
    }

    /// Sets the reservation to `amount`.
    ///
    /// # Errors
    /// If it would grow beyond the client's share. It then keeps its amount.
    pub fn resize(&mut self, amount: u64) -> Result<(), OverBudget> {
        self.force(amount.min(self.amount));
        if amount > self.amount && !self.pool.try_raise(&self.client, self.amount, amount) {
            return Err(OverBudget);
        }
        self.amount = amount;
        Ok(())
    }

    /// Reserves bytes that a read has yet to return, even beyond the limit. Until the next change they lower [`Pool::free`], but
    /// make no other reservation fail: the read may wait for seconds, on the cold tier or a leader.
    pub fn expect(&mut self, amount: u64) {
        self.force(0);
        self.pool.expected.fetch_add(amount, Ordering::Relaxed);
        self.amount = amount;
        self.is_expected = true;
    }

    /// Sets the reservation to `amount`, even beyond the limit.
    #[inline]
    pub fn force(&mut self, amount: u64) {
        if amount != self.held() {
            self.pool.force(&self.client, self.held(), amount);
        }
        if self.is_expected {
            self.pool.expected.fetch_sub(self.amount, Ordering::Relaxed);
        }
        self.amount = amount;
        self.is_expected = false;
    }

    /// Moves the reservation to another client's account, even beyond that one's share.
    pub fn transfer_to(&mut self, client: Client) {
        let amount = self.amount;
        self.force(0);
        self.client = client;
        self.force(amount);
    }

    /// What is reserved or expected.
    #[must_use]
    pub fn amount(&self) -> u64 {
        self.amount
    }

    /// The amount, unless it is only expected.
    #[must_use]
    pub fn held(&self) -> u64 {
        if self.is_expected { 0 } else { self.amount }
    }

    /// Whom it counts for.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// What all reservations of its client hold of the pool.
    #[must_use]
    pub fn held_by_client(&self) -> u64 {
        self.pool.held_by(&self.client)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.force(0);
    }
}

/// Returns the same bytes and keeps `kept` alive until the last reference to any part of them is dropped.
pub fn hold(bytes: Bytes, kept: impl Send + 'static) -> Bytes {
    struct Owner<K> {
        bytes: Bytes,
        _kept: K,
    }
    impl<K> AsRef<[u8]> for Owner<K> {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    Bytes::from_owner(Owner { bytes, _kept: kept })
}
