//! Ends the splits of a forced new cluster. On the surviving node, each group may have stopped at a different step.
//!
//! The slot table decides. A group that still has slots of a child gives them up, and a child that was never opened here is
//! built from it first. A group that has dropped slots for a child that the table lacks takes them back, empty.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, MetaState, NodeId, SplitCommand};
use weir_protocol::{Consistency, Fault};
use weir_storage::split::{self as rules, Ownership, Phase, Plan, SlotSet, Step};
use weir_storage::{ChildProgress, ChildStore, RedbOptions, RedbStorage, Storage as _};

use super::build::{BuildError, CACHE_BYTES};
use super::drive::PER_COMMAND;
use super::{Splitter, propose, slot_set};
use crate::control::{CommandError, Commands};
use crate::group::Group;
use crate::limits::{MAINTENANCE_PAUSE, READ_TIMEOUT};
use crate::replicas::{StoreOptions, building_file, built_file, first_position, replica_dir, store_file};

/// Activates a planned child whose store this node has, as its parent may have dropped the slots. Must run before the
/// moves that would abort the split.
pub(crate) async fn keep_built_child(
    commands: &Commands,
    state: &MetaState,
    stores: &StoreOptions,
    node: NodeId,
) -> Result<(), CommandError> {
    let local = state.reserved().find(|(_, replica)| replica.node == node);
    let (Some(split), Some((child, replica))) = (&state.splits().current, local) else {
        return Ok(());
    };
    if has_store(stores, child, replica.id.0) {
        commands.run_split(SplitCommand::Activate(split.id)).await?;
    }
    Ok(())
}

fn has_store(stores: &StoreOptions, group: GroupId, replica: u64) -> bool {
    let dir = replica_dir(&stores.dir, group.0, replica);
    let files = [built_file(&dir), store_file(&dir)];
    files.iter().any(|file| stores.files.exists(file).unwrap_or(false))
}

/// The slots of a group and of all that descend from it.
fn family_slots(state: &MetaState, group: GroupId) -> SlotSet {
    let mut family = BTreeSet::from([group]);
    for (child, parent) in &state.splits().parents {
        if family.contains(parent) {
            family.insert(*child);
        }
    }
    let owners = Vec::from_iter(state.cluster().into_iter().flat_map(|cluster| cluster.slots.groups()));
    SlotSet::of(|slot| {
        owners
            .get(usize::from(slot))
            .is_some_and(|owner| family.contains(owner))
    })
}

impl Splitter {
    /// Opens the replicas, each as the only member of its group, and makes all groups own exactly their slots.
    pub(crate) async fn open_forced(&self, state: &MetaState) -> Result<(), BuildError> {
        let mut unopened = BTreeMap::new();
        // Unless the table is still the initial one, an empty replica that replaces a lost one must be given its slots, too.
        let initial_table = assign_slots(state.groups().len() as u64);
        let is_initial_table = state.cluster().map(|cluster| &cluster.slots) == initial_table.as_ref();
        for child in state.splits().parents.keys() {
            let replica = replica_of(state, *child)?;
            self.remove_if_empty(*child, replica)?;
            if let Some(building) = self.manager.begin_build(child.0, replica).await {
                unopened.insert(*child, building);
            }
        }
        self.manager.follow_as_only_node(state).await?;
        for id in state.groups().keys().copied() {
            if unopened.remove(&id).is_some() {
                self.manager.follow_as_only_node(state).await?;
            }
            let Some(group) = self.manager.group(id.0).filter(|group| group.local().is_some()) else {
                continue;
            };
            // A replica becomes a voter only a moment after it is opened.
            let opened = Instant::now();
            while group.serving().is_none() && opened.elapsed() < READ_TIMEOUT {
                sleep(MAINTENANCE_PAUSE).await;
            }
            let children = state.splits().parents.iter().filter(|(_, parent)| **parent == id);
            let children = Vec::from_iter(children.map(|(child, _)| *child));
            let mut ownership = end_split(&group).await?;
            if is_initial_table && children.is_empty() && ownership == Ownership::default() {
                continue;
            }
            for child in children {
                let leaving = family_slots(state, child);
                let is_unopened = unopened.contains_key(&child);
                if !leaving.overlaps(&ownership.foreign) {
                    self.split_again(state, &group, child, leaving, is_unopened).await?;
                    ownership = end_split(&group).await?;
                } else if is_unopened && !has_store(self.manager.options(), child, replica_of(state, child)?) {
                    tracing::warn!(groups_lost = ?[child.0], "the streams that a split took from group {id} are lost: this node had not received their new group");
                }
            }
            let owned = slot_set(&state.slots_of(id));
            if owned.overlaps(&ownership.foreign) {
                tracing::warn!(group = %id, "the streams that a split took from this group are lost: this node does not know their new group");
            }
            propose(&group, 0, Step::Own(owned)).await?;
        }
        if let Some(split) = &state.splits().current {
            let reason = "a new cluster was forced".to_owned();
            self.commands.run_split(SplitCommand::Abort(split.id, reason)).await?;
            self.commands.run_split(SplitCommand::Finish(split.id)).await?;
        }
        Ok(())
    }

    /// Removes the store of a replica that was still waiting for a snapshot. It has no data that a build could destroy.
    fn remove_if_empty(&self, group: GroupId, replica: u64) -> Result<(), BuildError> {
        let path = store_file(&self.manager.replica_dir(group.0, replica));
        let files = &self.manager.options().files;
        if files.exists(&path)? {
            let applied =
                RedbStorage::open_in(&options(path.clone()), Arc::clone(files)).and_then(|store| store.applied());
            if applied == Ok(None) {
                files.remove(&path)?;
            }
        }
        Ok(())
    }

    /// Takes a group through a split that the slot table has already. Keeps the new store only if the child `is_unopened`.
    async fn split_again(
        &self,
        state: &MetaState,
        group: &Arc<Group>,
        child: GroupId,
        leaving: SlotSet,
        is_unopened: bool,
    ) -> Result<(), BuildError> {
        // With the first attempt's id, the child finds the objects that were copied for it then.
        let current = state.splits().current.as_ref().filter(|split| split.child == child);
        let id = current.map_or(state.version(), |split| split.id);
        let foreign = group.ownership(Consistency::Linearizable).await?.foreign;
        let owned = SlotSet::of(|slot| !foreign.contains(slot));
        propose(group, 0, Step::Own(owned.clone())).await?;
        let plan = Plan::new((group.id(), child.0), owned, leaving);
        propose(group, id, Step::Prepare(plan)).await?;
        while group.ownership(Consistency::Linearizable).await?.phase() == Some(Phase::Converting) {
            propose(group, id, Step::Continue(PER_COMMAND)).await?;
        }
        propose(group, id, Step::Fence(())).await?;
        let replica = replica_of(state, child)?;
        let built = self.build_now(group, id, child.0, replica, is_unopened).await?;
        if is_unopened
            && let Some(tier) = self.tier.of(Arc::clone(group))
            && let Err(error) = tier.copy_objects(id, child.0, &mut BTreeSet::new(), &|_| {}).await
        {
            tracing::warn!(group = %child, %error, "some of this group's objects may be missing");
        }
        propose(group, id, Step::Built(built)).await?;
        Ok(propose(group, id, Step::Drop(0)).await?)
    }

    /// Builds the child of a fenced parent. Unless it `is_kept`, the build only computes the totals for the parent's quotas.
    async fn build_now(
        &self,
        parent: &Group,
        id: u64,
        group: u64,
        replica: u64,
        is_kept: bool,
    ) -> Result<rules::Built, BuildError> {
        let ownership = parent.ownership(Consistency::Linearizable).await?;
        let fenced_at = ownership.split.map_or(0, |split| split.fenced_at);
        let store = parent.local().ok_or(BuildError::NoParent)?.machine.store();
        let dir = self.manager.replica_dir(group, replica);
        let stores = self.manager.options().clone();
        let position = first_position(&[(replica, self.manager.context().node)].into(), fenced_at);
        let build = blocking(move || {
            stores.disk.create_dir(&dir)?;
            let mut child = ChildStore::begin(&options(building_file(&dir)), Arc::clone(&stores.files), id)?;
            let built = loop {
                match store.require_replica()?.build_child(&mut child)? {
                    ChildProgress::Copying => {}
                    ChildProgress::Complete(built) => break built,
                    _ => return Err(BuildError::Obsolete),
                }
            };
            child.finish(position.encode_to_vec().into())?;
            if is_kept {
                stores.files.replace(&building_file(&dir), &built_file(&dir))?;
            } else {
                stores.files.remove(&building_file(&dir))?;
            }
            Ok(built)
        });
        build.await?
    }
}

fn options(path: std::path::PathBuf) -> RedbOptions {
    RedbOptions {
        path,
        cache_bytes: CACHE_BYTES,
        waits_for_space: false,
    }
}

/// The only replica of a group.
fn replica_of(state: &MetaState, group: GroupId) -> Result<u64, BuildError> {
    let replica = state.group(group).and_then(|info| info.replicas.first());
    Ok(replica.ok_or(BuildError::NoParent)?.id.0)
}

/// Finishes the group's split if it is already dropping slots, and otherwise aborts it.
async fn end_split(group: &Group) -> Result<Ownership, Fault> {
    loop {
        let ownership = group.ownership(Consistency::Linearizable).await?;
        let Some(step) = ownership.ending_step(PER_COMMAND) else {
            return Ok(ownership);
        };
        propose(group, ownership.last_split, step).await?;
    }
}
