//! Memory budget of the entry cache. The cached entries themselves are in each replica's [`ReplicaLog`].

use std::{
    collections::VecDeque,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use crate::{limits::CACHE_ENTRY_OVERHEAD, replica_log::ReplicaLog};
use parking_lot::Mutex;

/// Bytes in use, and a queue of submissions in the order of eviction.
pub(crate) struct Cache {
    budget: u64,
    bytes: AtomicU64,
    tickets: Mutex<VecDeque<Ticket>>,
}

struct Ticket {
    log: Arc<ReplicaLog>,
    stamp: u64,
}

impl Cache {
    pub(crate) fn new(budget: u64) -> Self {
        Cache {
            budget,
            bytes: AtomicU64::new(0),
            tickets: Mutex::default(),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Counts the entries of one submission. The ticket counts too, so that tickets of purged entries cannot pile up.
    pub(crate) fn add(&self, log: &Arc<ReplicaLog>, stamp: u64, bytes: u64) {
        self.bytes.fetch_add(bytes + CACHE_ENTRY_OVERHEAD, Ordering::Relaxed);
        self.tickets.lock().push_back(Ticket {
            log: log.clone(),
            stamp,
        });
    }

    /// Subtracts entries that left the cache.
    pub(crate) fn release(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Evicts synced submissions, oldest first, until the cache is within its budget.
    pub(crate) fn evict(&self, synced_stamp: u64) {
        self.evict_to(self.budget, synced_stamp);
    }

    /// Evicts all synced submissions.
    pub(crate) fn clear(&self, synced_stamp: u64) {
        self.evict_to(0, synced_stamp);
        self.tickets.lock().shrink_to_fit();
    }

    fn evict_to(&self, bytes: u64, synced_stamp: u64) {
        while self.bytes() > bytes {
            let ticket = {
                let mut tickets = self.tickets.lock();
                match tickets.front() {
                    Some(ticket) if ticket.stamp <= synced_stamp => tickets.pop_front(),
                    _ => None,
                }
            };
            let Some(ticket) = ticket else { return };
            let freed = ticket.log.lock().submitted.evict(ticket.stamp);
            self.release(freed + CACHE_ENTRY_OVERHEAD);
        }
    }
}
