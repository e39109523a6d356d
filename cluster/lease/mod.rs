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
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use weir_meta::MetaState;
use weir_proto::control as pb;
use weir_protocol::{Consistency, Fault};
use weir_storage::tier;

pub(crate) use self::rules::{BEING_SPLIT, Holder, Lease, Work, first_blocker};
use crate::group::Group;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A wait is reported for this long after its last check. Waiting work checks at least once a second, unless it was cancelled.
const WAIT_EXPIRY: Duration = Duration::from_secs(3);

/// A node's access to the groups' leases.
pub(crate) struct Leases {
    states: watch::Receiver<Arc<MetaState>>,
    /// By the work that waits, and the group whose lease it needs.
    waits: Mutex<BTreeMap<(Work, u64), Wait>>,
}

struct Wait {
    holder: Holder,
    began: Instant,
    checked_at: Instant,
}

impl Lease {
    /// [`Lease::in_store`] of the local replica.
    pub(crate) async fn read(group: &Group, consistency: Consistency) -> Result<Self, Fault> {
        let ownership = group.ownership(consistency).await?;
        let tier = group.read_store(tier::state).await?;
        Ok(Self::in_store(&ownership, &tier, group.now().steady.as_millis()))
    }
}

impl Leases {
    pub(crate) fn new(states: watch::Receiver<Arc<MetaState>>) -> Self {
        Self {
            states,
            waits: Mutex::default(),
        }
    }

    /// Fails with the holder that `work` has to wait for, and records that wait.
    pub(crate) fn check(&self, group: u64, lease: &Lease, work: Work) -> Result<(), Holder> {
        let Some(holder) = lease.blocker(work) else {
            self.waits.lock().remove(&(work, group));
            return Ok(());
        };
        self.record(group, work, holder);
        Err(holder)
    }

    /// As [`Self::check`], for work that needs the leases of all groups.
    pub(crate) fn check_all(&self, state: &MetaState, work: Work) -> Result<(), Holder> {
        let Some((group, holder)) = first_blocker(state, work) else {
            self.waits.lock().retain(|(waiter, _), _| *waiter != work);
            return Ok(());
        };
        self.record(group.0, work, holder);
        Err(holder)
    }

    /// Waits until `work` may use a group of this node.
    pub(crate) async fn wait(&self, group: &Group, work: Work, timeout: Duration) -> Result<(), Fault> {
        let deadline = Instant::now() + timeout;
        loop {
            let lease = Lease::read(group, Consistency::Eventual).await?;
            match self.check(group.id(), &lease, work) {
                Ok(()) => return Ok(()),
                Err(holder) if Instant::now() >= deadline => return Err(holder.into()),
                Err(_) => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Waits for the holder that keeps `work` from any group now. Does not wait for later ones, which could starve it.
    pub(crate) async fn wait_all(&self, work: Work, timeout: Duration) -> Result<(), Holder> {
        let deadline = Instant::now() + timeout;
        let check = || self.check_all(&self.states.borrow(), work);
        let Err(first) = check() else { return Ok(()) };
        while check() == Err(first) {
            if Instant::now() >= deadline {
                return Err(first);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The work of this node that is waiting.
    pub(crate) fn waits(&self) -> Vec<pb::LeaseWait> {
        let mut waits = self.waits.lock();
        waits.retain(|_, wait| wait.checked_at.elapsed() < WAIT_EXPIRY);
        let to_pb = |((work, group), wait): (&(Work, u64), &Wait)| pb::LeaseWait {
            group: *group,
            waiter: work.name().to_owned(),
            holder: wait.holder.name().to_owned(),
            seconds: wait.began.elapsed().as_secs(),
        };
        waits.iter().map(to_pb).collect()
    }

    fn record(&self, group: u64, work: Work, holder: Holder) {
        let now = Instant::now();
        let mut waits = self.waits.lock();
        let began = match waits.get(&(work, group)) {
            Some(wait) if wait.holder == holder && wait.checked_at.elapsed() < WAIT_EXPIRY => wait.began,
            _ => now,
        };
        let wait = Wait {
            holder,
            began,
            checked_at: now,
        };
        waits.insert((work, group), wait);
    }
}

#[cfg(test)]
mod tests {
    use weir_storage::split::Ownership;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn wait_is_reported_until_granted_or_abandoned() {
        let (_sender, states) = watch::channel(Arc::new(MetaState::new()));
        let leases = Leases::new(states);
        let tier = tier::State {
            held_until: 1,
            ..tier::State::default()
        };
        let held = Lease::in_store(&Ownership::default(), &tier, 0);
        for _ in 0..5 {
            assert_eq!(leases.check(3, &held, Work::ErasureDelete), Err(Holder::Backup));
            sleep(Duration::from_secs(1)).await;
        }
        let expected = pb::LeaseWait {
            group: 3,
            waiter: "erasure".to_owned(),
            holder: "backup".to_owned(),
            seconds: 5,
        };
        assert_eq!(leases.waits(), [expected]);

        assert_eq!(leases.check(3, &Lease::default(), Work::ErasureDelete), Ok(()));
        assert_eq!(leases.waits(), []);

        assert_eq!(leases.check(3, &held, Work::Delete), Err(Holder::Backup));
        sleep(WAIT_EXPIRY).await;
        assert_eq!(leases.waits(), []);
    }
}
