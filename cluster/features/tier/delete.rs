//! Deletes dead objects: those of the index that have lost their last extent.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use weir_budget::Client;
use weir_protocol::Fault;
use weir_protocol::reason::FaultReason;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, Command, ObjectId};

use super::group::PER_COMMAND;
use super::plan::delete::{self as plan, Disposition, GroupFacts, Reason};
use super::restore_blocks::Catalog;
use super::{GroupTier, TierError};
use crate::replication::lease::{Lease, Waiter};

const CONCURRENT_DELETES: usize = 8;

pub(super) const LAST_COPY: Fault = FaultReason::LastCopy.fault();

/// The facts that a store has. [`GroupFacts::missing`] stays empty.
pub(super) fn read_facts(store: &dyn Storage, now_ms: u64) -> Result<GroupFacts, StorageError> {
    let state = tier::state(store)?;
    let ownership = store.ownership();
    Ok(GroupFacts {
        is_child: ownership.parent != 0,
        now_ms,
        state,
        bucket: tier::bucket_state(store)?,
        lease: Lease::in_store(&ownership, &state, now_ms),
        missing: BTreeSet::new(),
    })
}

/// The dispositions of objects of the index. Leaves out those that it has forgotten meanwhile.
pub(super) fn judge_indexed(
    store: &dyn Storage,
    ids: Vec<ObjectId>,
    grace_ms: u64,
    facts: &GroupFacts,
) -> Result<Vec<(ObjectId, Disposition)>, StorageError> {
    let mut dispositions = Vec::new();
    for id in ids {
        let Some(object) = tier::object(store, id)? else {
            continue;
        };
        // Finding them takes a read per block, and they matter only while some object is unreadable.
        let mut successors = Vec::new();
        if facts.has_unverified_loss() {
            successors.extend(tier::published_with(store, id)?.iter().map(|extent| extent.object));
        }
        dispositions.push((id, plan::indexed(&object, &successors, grace_ms, facts)));
    }
    Ok(dispositions)
}

/// The objects with this disposition.
pub(super) fn select(dispositions: &[(ObjectId, Disposition)], wanted: Disposition) -> Vec<ObjectId> {
    let selected = dispositions.iter().filter(|(_, disposition)| *disposition == wanted);
    selected.map(|(id, _)| *id).collect()
}

impl GroupTier {
    /// Deletes the objects that have been dead for `grace`, unless the work has to wait for the group's lease.
    pub(crate) async fn delete_dead(&self, grace: Duration, waiter: &Waiter) -> Result<(), TierError> {
        let grace_ms = grace.as_millis() as u64;
        loop {
            let now_ms = self.group.host.now().steady.as_millis();
            let read = move |store: &dyn Storage| {
                let facts = read_facts(store, now_ms)?;
                let dead = tier::dead_objects(store, now_ms.saturating_sub(grace_ms), PER_COMMAND)?;
                Ok((facts, dead))
            };
            // An idle group needs no read barrier.
            let (facts, dead) = self.group.host.read_store(read).await?;
            if dead.is_empty() {
                waiter.clear();
                return Ok(());
            }
            if waiter.check(self.id(), &facts.lease).is_err() {
                return Ok(());
            }
            // After a restart, the store may be from before the new lineage.
            let (mut facts, dead) = self.group.reader.read_after_barrier(read).await?;
            self.require_sole_owner().await?;
            facts.missing = self.missing_at_start().await?;
            if facts.bucket.lost_bytes > 0 {
                self.restore_lost(Catalog::of(dead.clone())).await?;
            }
            let unknown_objects = facts.bucket.unknown_objects;
            let judge = move |store: &dyn Storage| judge_indexed(store, dead, grace_ms, &facts);
            let dispositions = self.group.host.read_store(judge).await?;
            let deleted = select(&dispositions, Disposition::Delete);
            let inherited = select(&dispositions, Disposition::Forget);
            if deleted.is_empty() && inherited.is_empty() {
                let has_last_copies = !select(&dispositions, Disposition::Keep(Reason::LastCopy)).is_empty();
                return if has_last_copies { Err(LAST_COPY.into()) } else { Ok(()) };
            }

            // The index forgets an object only after the bucket has, so a crash in between repeats the delete.
            let command = Command {
                forget: [deleted.as_slice(), &inherited].concat(),
                ..Command::default()
            };
            self.delete_all(self.id(), deleted).await?;
            self.group.writer.propose(Client::node(), command).await?;
            if !inherited.is_empty() {
                let total = unknown_objects + inherited.len() as u64;
                self.update(|update| update.unknown_objects = Some(total)).await?;
            }
        }
    }

    /// Fails if another cluster may need the objects. Also if they may be on another server, where nobody would delete them once
    /// the index has forgotten them.
    pub(super) async fn require_sole_owner(&self) -> Result<(), TierError> {
        self.tier.require_sole_owner(self.group.context()).await
    }

    /// [`Self::missing`], until this process has once seen all of the group's objects. A listing per delete would cost too much.
    async fn missing_at_start(&self) -> Result<BTreeSet<ObjectId>, TierError> {
        if self.tier.listed_groups.lock().contains(&self.id()) {
            return Ok(BTreeSet::new());
        }
        let missing = self.missing().await?;
        if missing.is_empty() {
            self.tier.listed_groups.lock().insert(self.id());
        }
        Ok(missing)
    }

    /// Every object is deleted here. The marker is read again for each batch.
    pub(super) async fn delete_all(&self, folder: u64, objects: Vec<ObjectId>) -> Result<(), TierError> {
        for batch in Vec::from_iter(objects.chunks(PER_COMMAND).map(<[_]>::to_vec)) {
            self.require_sole_owner().await?;
            let deletes = stream::iter(batch).map(|id| self.tier.client.delete(folder, id));
            deletes.buffer_unordered(CONCURRENT_DELETES).try_collect::<()>().await?;
        }
        Ok(())
    }
}
