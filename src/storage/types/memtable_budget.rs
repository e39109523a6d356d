//! The memory that the memtables of several stores share.
//!
//! From half of the budget on, the owner is asked to flush in the background. If that does not keep up and the budget runs
//! out, each batch flushes its own store, which slows writers down to the speed of the disk.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::types::limits::MAX_MEMTABLE_BYTES;

/// A limit on the memtables of all stores that [share](crate::contract::Caches::share_budget) it.
pub struct MemtableBudget {
    limit_bytes: u64,
    used_bytes: AtomicU64,
    stores: AtomicU64,
    allows_overdraft: AtomicBool,
    request_flush: Box<dyn Fn() + Send + Sync>,
}

impl MemtableBudget {
    /// `request_flush` is called after each batch that leaves a memtable [due](Self::is_flush_due). It must not block.
    pub fn new(limit_bytes: u64, request_flush: impl Fn() + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            limit_bytes,
            used_bytes: AtomicU64::new(0),
            stores: AtomicU64::new(0),
            allows_overdraft: AtomicBool::new(false),
            request_flush: Box::new(request_flush),
        })
    }

    /// The estimated size of all memtables, including those that are being written.
    pub fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// The limit.
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes
    }

    /// How many stores share it, and at least 1.
    pub fn stores(&self) -> u64 {
        self.stores.load(Ordering::Relaxed).max(1)
    }

    /// Whether the batches of a store with memtables of this size will soon have to wait for a flush.
    pub fn is_nearly_exhausted(&self, memtable_bytes: u64) -> bool {
        memtable_bytes >= MAX_MEMTABLE_BYTES || self.used_bytes() >= self.limit_bytes / 8 * 7
    }

    /// As [`Self::is_nearly_exhausted`], for an owner that allows an overdraft. Enough of that is left to lower the load.
    pub fn is_overdrawn(&self, memtable_bytes: u64) -> bool {
        memtable_bytes >= MAX_MEMTABLE_BYTES || self.used_bytes() >= self.limit_bytes / 4 * 5
    }

    /// Sets whether batches go on until the memtables take twice the limit. An owner that is lowering the load gains time by it.
    pub fn allow_overdraft(&self, is_allowed: bool) {
        self.allows_overdraft.store(is_allowed, Ordering::Relaxed);
    }

    /// Whether the owner should [flush](crate::contract::Caches::flush) a memtable of this size.
    pub fn is_flush_due(&self, memtable_bytes: u64) -> bool {
        memtable_bytes >= MAX_MEMTABLE_BYTES / 2
            || (self.used_bytes() >= self.limit_bytes / 2 && self.is_worth_flushing(memtable_bytes))
    }

    fn overdraft_limit_bytes(&self) -> u64 {
        self.limit_bytes.saturating_mul(2)
    }

    /// From this size on, batches wait for a flush.
    fn waiting_bytes(&self) -> u64 {
        if self.allows_overdraft.load(Ordering::Relaxed) {
            self.overdraft_limit_bytes()
        } else {
            self.limit_bytes
        }
    }

    /// Small memtables are exempt, so that a quiet store does not wait for the disk because of a busy one. Together they
    /// have at most a quarter of the budget.
    fn is_worth_flushing(&self, memtable_bytes: u64) -> bool {
        memtable_bytes > self.limit_bytes / 4 / self.stores()
    }
}

/// One store's part of a budget. Dropping it returns the bytes.
pub(crate) struct BudgetShare {
    budget: Arc<MemtableBudget>,
    bytes: u64,
}

impl BudgetShare {
    pub(crate) fn new(budget: Arc<MemtableBudget>) -> Self {
        budget.stores.fetch_add(1, Ordering::Relaxed);
        Self { budget, bytes: 0 }
    }

    /// Records the size of the store's memtables.
    pub(crate) fn resize(&mut self, bytes: u64) {
        // If the memtables have shrunk, the difference wraps around, and adding it subtracts.
        let change = bytes.wrapping_sub(self.bytes);
        self.bytes = bytes;
        self.budget.used_bytes.fetch_add(change, Ordering::Relaxed);
        if self.budget.is_flush_due(bytes) {
            (self.budget.request_flush)();
        }
    }

    /// Whether the memtables may take this much more while they cannot be flushed.
    pub(crate) fn may_overdraw(&self, bytes: u64) -> bool {
        self.budget.used_bytes() + bytes <= self.budget.overdraft_limit_bytes()
    }

    /// Whether the store's writer has to flush.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.budget.used_bytes() >= self.budget.waiting_bytes() && self.budget.is_worth_flushing(self.bytes)
    }
}

impl Drop for BudgetShare {
    fn drop(&mut self) {
        self.resize(0);
        self.budget.stores.fetch_sub(1, Ordering::Relaxed);
    }
}
