//! Each group has one lease, which keeps splits, moves, backups, erasures and recalls apart where they conflict.
//!
//! | file | contents |
//! |---|---|
//! | `rules` | who holds a lease, and which work waits for whom |
//!
//! A lease has no record of its own. Splits, moves and backups hold it through the entries that they already have in a log, so
//! all nodes and all cluster versions agree on it, and it outlives a leader. Waiting is local: a node remembers its own waits, and
//! reports them for the status.

mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use weir_meta::{GroupId, MetaState};
use weir_proto::control as pb;
use weir_protocol::{Consistency, Fault};
use weir_storage::features::tier;

pub(crate) use self::rules::{BEING_SPLIT, Holder, Lease, Work, first_blocker};
use crate::replication::group::Group;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A node's access to the groups' leases.
pub(crate) struct Leases {
    states: watch::Receiver<Arc<MetaState>>,
    /// By the id of the waiter.
    waits: Mutex<BTreeMap<u64, Wait>>,
    next_id: AtomicU64,
}

struct Wait {
    work: Work,
    group: u64,
    holder: Holder,
    began: Instant,
}

/// One piece of work that checks leases. A failed check is reported as a wait until a check succeeds, or this is dropped.
pub(crate) struct Waiter {
    leases: Arc<Leases>,
    id: u64,
    work: Work,
}

impl Lease {
    /// [`Lease::in_store`] of the local replica.
    pub(crate) async fn read(group: &Group, consistency: Consistency) -> Result<Self, Fault> {
        let ownership = group.reader.ownership(consistency).await?;
        let tier = group.host.read_store(tier::state).await?;
        Ok(Self::in_store(&ownership, &tier, group.host.now().steady.as_millis()))
    }
}

impl Leases {
    pub(crate) fn new(states: watch::Receiver<Arc<MetaState>>) -> Self {
        Self {
            states,
            waits: Mutex::default(),
            next_id: AtomicU64::default(),
        }
    }

    pub(crate) fn waiter(self: &Arc<Self>, work: Work) -> Waiter {
        Waiter {
            leases: Arc::clone(self),
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            work,
        }
    }

    /// The work of this node that is waiting.
    pub(crate) fn waits(&self) -> Vec<pb::LeaseWait> {
        let to_pb = |wait: &Wait| pb::LeaseWait {
            group: wait.group,
            waiter: wait.work.name().to_owned(),
            holder: wait.holder.name().to_owned(),
            seconds: wait.began.elapsed().as_secs(),
        };
        self.waits.lock().values().map(to_pb).collect()
    }
}

impl Waiter {
    /// Fails with the holder that the work has to wait for.
    pub(crate) fn check(&self, group: u64, lease: &Lease) -> Result<(), Holder> {
        let blocker = lease.blocker(self.work);
        self.record(blocker.map(|holder| (GroupId(group), holder)))
    }

    /// As [`Self::check`], for work that needs the leases of all groups.
    pub(crate) fn check_all(&self, state: &MetaState) -> Result<(), Holder> {
        self.record(first_blocker(state, self.work))
    }

    /// Ends the wait, as there is nothing to do any more.
    pub(crate) fn clear(&self) {
        self.leases.waits.lock().remove(&self.id);
    }

    /// Waits until the work may use a group of this node.
    pub(crate) async fn wait(self, group: &Group, timeout: Duration) -> Result<(), Fault> {
        let deadline = Instant::now() + timeout;
        loop {
            let lease = Lease::read(group, Consistency::Eventual).await?;
            match self.check(group.id(), &lease) {
                Ok(()) => return Ok(()),
                Err(holder) if Instant::now() >= deadline => return Err(holder.into()),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Waits for the holder that keeps the work from any group now. Does not wait for later ones, which could starve it.
    pub(crate) async fn wait_all(self, timeout: Duration) -> Result<(), Holder> {
        let deadline = Instant::now() + timeout;
        let check = || self.check_all(&self.leases.states.borrow());
        let Err(first) = check() else { return Ok(()) };
        while check() == Err(first) {
            if Instant::now() >= deadline {
                return Err(first);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn record(&self, blocker: Option<(GroupId, Holder)>) -> Result<(), Holder> {
        let Some((GroupId(group), holder)) = blocker else {
            self.clear();
            return Ok(());
        };
        let mut waits = self.leases.waits.lock();
        let is_known = waits
            .get(&self.id)
            .is_some_and(|wait| wait.group == group && wait.holder == holder);
        if !is_known {
            let wait = Wait {
                work: self.work,
                group,
                holder,
                began: Instant::now(),
            };
            waits.insert(self.id, wait);
        }
        Err(holder)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::features::split::Ownership;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn wait_is_reported_until_granted_or_dropped() {
        let (_sender, states) = watch::channel(Arc::new(MetaState::new()));
        let leases = Arc::new(Leases::new(states));
        let tier = tier::State {
            held_until: 1,
            ..tier::State::default()
        };
        let held = Lease::in_store(&Ownership::default(), &tier, 0);
        let waiter = leases.waiter(Work::ErasureDelete);
        // Work that backs off checks rarely.
        for _ in 0..2 {
            assert_eq!(waiter.check(3, &held), Err(Holder::Backup));
            sleep(Duration::from_secs(30)).await;
        }
        let expected = pb::LeaseWait {
            group: 3,
            waiter: "erasure".to_owned(),
            holder: "backup".to_owned(),
            seconds: 60,
        };
        assert_eq!(leases.waits(), [expected]);

        assert_eq!(waiter.check(3, &Lease::default()), Ok(()));
        assert_eq!(leases.waits(), []);

        assert_eq!(waiter.check(3, &held), Err(Holder::Backup));
        drop(waiter);
        assert_eq!(leases.waits(), []);
    }
}
