//! Memory budgets shared by all requests: for their bodies, for unsent responses, and for compressors.
//!
//! A budget is an atomic counter. It has no queue and no lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

/// A number of bytes that requests share.
#[derive(Debug)]
pub(crate) struct Budget {
    limit: u64,
    used: AtomicU64,
    /// The part of `used` that is only expected: see [`Reservation::expect`].
    expected: AtomicU64,
}

/// Other requests use too much of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OverBudget;

impl Budget {
    pub(crate) fn new(limit: u64) -> Arc<Self> {
        Arc::new(Self {
            limit,
            used: AtomicU64::new(0),
            expected: AtomicU64::new(0),
        })
    }

    /// The size of the budget, in bytes.
    pub(crate) fn limit(&self) -> u64 {
        self.limit
    }

    /// Bytes that are not reserved.
    pub(crate) fn free(&self) -> u64 {
        self.limit.saturating_sub(self.used.load(Ordering::Relaxed))
    }
}

/// Bytes that one request has reserved. Dropping it releases them.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: u64,
    is_expected: bool,
}

impl Reservation {
    /// An empty reservation.
    pub(crate) fn new(budget: &Arc<Budget>) -> Self {
        Self {
            budget: Arc::clone(budget),
            bytes: 0,
            is_expected: false,
        }
    }

    /// An empty reservation in the same budget.
    pub(crate) fn another(&self) -> Self {
        Self::new(&self.budget)
    }

    /// Sets the reservation to `bytes`, or fails if the budget would be exceeded. The only reservation in a budget may
    /// exceed it.
    pub(crate) fn resize(&mut self, bytes: u64) -> Result<(), OverBudget> {
        self.try_resize(bytes, 0)
    }

    /// As [`Reservation::resize`], but may exceed the budget as long as the others hold at most half of it. So a stored
    /// message of any size can be read beside light traffic, and the excess is less than that message.
    pub(crate) fn overdraw(&mut self, bytes: u64) -> Result<(), OverBudget> {
        self.try_resize(bytes, self.budget.limit / 2)
    }

    /// Succeeds if `bytes` fit, or if the others hold no more than `negligible` bytes.
    fn try_resize(&mut self, bytes: u64, negligible: u64) -> Result<(), OverBudget> {
        self.force(bytes.min(self.bytes));
        let missing = bytes - self.bytes;
        if missing == 0 {
            return Ok(());
        }
        let used = self.budget.used.fetch_add(missing, Ordering::Relaxed);
        let others = used.saturating_sub(self.bytes + self.budget.expected.load(Ordering::Relaxed));
        if others > negligible && others.saturating_add(bytes) > self.budget.limit {
            self.budget.used.fetch_sub(missing, Ordering::Relaxed);
            return Err(OverBudget);
        }
        self.bytes = bytes;
        Ok(())
    }

    /// Reserves bytes that a read has yet to return, even beyond the budget. Until the next change they lower
    /// [`Budget::free`], but make no other reservation fail: the read may wait for seconds, on the cold tier or a leader.
    pub(crate) fn expect(&mut self, bytes: u64) {
        self.force(bytes);
        self.budget.expected.fetch_add(bytes, Ordering::Relaxed);
        self.is_expected = true;
    }

    /// Sets the reservation to `bytes`, even beyond the budget.
    pub(crate) fn force(&mut self, bytes: u64) {
        if self.is_expected {
            self.is_expected = false;
            self.budget.expected.fetch_sub(self.bytes, Ordering::Relaxed);
        }
        if bytes != self.bytes {
            // Wraps around when the reservation shrinks.
            let change = bytes.wrapping_sub(self.bytes);
            self.budget.used.fetch_add(change, Ordering::Relaxed);
            self.bytes = bytes;
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes, unless they are only expected.
    pub(crate) fn held_bytes(&self) -> u64 {
        if self.is_expected { 0 } else { self.bytes }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.force(0);
    }
}

/// Returns the same bytes and keeps `kept` alive until the last reference to any part of them is dropped.
pub(crate) fn hold(bytes: Bytes, kept: impl Send + 'static) -> Bytes {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_released_with_last_reference() {
        let budget = Budget::new(10);
        let mut first = Reservation::new(&budget);
        assert_eq!(first.resize(8), Ok(()));
        let mut second = Reservation::new(&budget);
        assert_eq!(second.resize(3), Err(OverBudget));
        assert_eq!((second.bytes(), budget.free()), (0, 2));
        second.force(3);
        assert_eq!(budget.free(), 0);
        drop(second);
        assert_eq!(first.resize(4), Ok(()));
        assert_eq!(budget.free(), 6);
        let bytes = hold(Bytes::from_static(b"abcd"), first);
        let part = bytes.slice(1..2);
        drop(bytes);
        assert_eq!((&part[..], budget.free()), (&b"b"[..], 6));
        drop(part);
        assert_eq!(budget.free(), 10);
    }

    /// Only one reservation at a time can overdraw the budget.
    #[test]
    fn overdraw_needs_half_free_budget() {
        let budget = Budget::new(10);
        let [mut small, mut large, mut second] = [(); 3].map(|()| Reservation::new(&budget));
        small.force(6);
        assert_eq!(large.overdraw(12), Err(OverBudget));
        small.force(5);
        assert_eq!(large.overdraw(12), Ok(()));
        drop(small);
        assert_eq!(second.overdraw(12), Err(OverBudget));
        drop(large);
        assert_eq!(second.overdraw(12), Ok(()));
    }

    #[test]
    fn sole_reservation_may_exceed_budget() {
        let budget = Budget::new(10);
        let mut alone = Reservation::new(&budget);
        assert_eq!(alone.resize(7), Ok(()));
        assert_eq!(alone.resize(20), Ok(()));
        let mut other = Reservation::new(&budget);
        assert_eq!(other.resize(1), Err(OverBudget));
        assert_eq!(alone.resize(9), Ok(()));
        assert_eq!(other.resize(1), Ok(()));
        assert_eq!(alone.resize(10), Err(OverBudget));
    }
}
