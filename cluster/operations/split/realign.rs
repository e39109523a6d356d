//! Ends the splits of a recovered cluster, in which each group may have stopped at a different step.
//!
//! The slot table decides. A group that still has slots of a child gives them up, and a child of which nothing has survived is
//! built from it first. A group that has dropped slots for a child that the table lacks takes them back, empty.

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::Message as _;
use weir_consensus::blocking::blocking;
use weir_meta::placement::assign_slots;
use weir_meta::{GroupId, MetaState};
use weir_proto::meta::recovered_group::Source;
use weir_protocol::{Consistency, Fault};
use weir_storage::ChildProgress;
use weir_storage::features::split as rules;
use weir_storage::features::split::{Ownership, Phase, Plan, SlotSet, Step};

use super::build::{BuildError, CACHE_BYTES};
use super::drive::PER_COMMAND;
use super::{Splitter, propose, slot_set};
use crate::base::disk::StoreFile;
use crate::replication::group::Group;
use crate::replication::replicas::{building_file, built_file, first_position};

/// The slots of a group and of all that descend from it.
pub(crate) fn family_slots(state: &MetaState, group: GroupId) -> SlotSet {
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
    /// Makes a group own exactly its slots. Needs a local replica. Returns whether the streams of some slots are lost.
    pub(crate) async fn realign(&self, state: &MetaState, group: &Arc<Group>) -> Result<bool, BuildError> {
        let id = GroupId(group.id());
        let mut ownership = end_split(group).await?;
        // Unless the table is still the initial one, an empty replica that replaces a lost one must be given its slots, too.
        let initial_table = assign_slots(state.groups().len() as u64);
        let is_initial_table = state.cluster().map(|cluster| &cluster.slots) == initial_table.as_ref();
        if is_initial_table && state.splits().parents.is_empty() && ownership == Ownership::default() {
            return Ok(false);
        }
        let children = state.splits().parents.iter().filter(|(_, parent)| **parent == id);
        for child in Vec::from_iter(children.map(|(child, _)| *child)) {
            let leaving = family_slots(state, child);
            if !leaving.overlaps(&ownership.foreign) {
                self.split_again(state, group, child, leaving).await?;
                ownership = end_split(group).await?;
            }
        }
        let owned = slot_set(&state.slots_of(id));
        let is_from_parent = state
            .recovered_group(id)
            .is_some_and(|record| record.source() == Source::Parent);
        // The end of the parent's log has dropped them.
        let was_not_built = is_from_parent && ownership.parent == 0;
        let has_lost_slots = was_not_built || owned.overlaps(&ownership.foreign);
        propose(group, 0, Step::Own(owned)).await?;
        Ok(has_lost_slots)
    }

    /// Takes a group through a split that the slot table has already.
    async fn split_again(
        &self,
        state: &MetaState,
        group: &Arc<Group>,
        child: GroupId,
        leaving: SlotSet,
    ) -> Result<(), BuildError> {
        let record = state.recovered_group(child).ok_or(BuildError::NoParent)?;
        // With the first attempt's id, the child finds the objects that were copied for it then.
        let id = if record.split == 0 { record.term } else { record.split };
        let foreign = group.reader.ownership(Consistency::Linearizable).await?.foreign;
        let owned = SlotSet::of(|slot| !foreign.contains(slot));
        propose(group, 0, Step::Own(owned.clone())).await?;
        let plan = Plan::new((group.id(), child.0), owned, leaving);
        propose(group, id, Step::Prepare(plan)).await?;
        while group.reader.ownership(Consistency::Linearizable).await?.phase() == Some(Phase::Converting) {
            propose(group, id, Step::Continue(PER_COMMAND)).await?;
        }
        propose(group, id, Step::Fence(())).await?;
        let replica = match record.source() {
            Source::Parent => record.replica.map(|replica| replica.id),
            _ => None,
        };
        let built = self.build_now(group, id, child.0, replica).await?;
        if replica.is_some() {
            self.tier.copy_again(group, id, child.0).await?;
        }
        propose(group, id, Step::Built(built)).await?;
        Ok(propose(group, id, Step::Drop(0)).await?)
    }

    /// Builds the child of a fenced parent, as the store of `replica`. Without one, the build only computes the totals for the
    /// parent's quotas.
    async fn build_now(
        &self,
        parent: &Group,
        id: u64,
        child: u64,
        replica: Option<u64>,
    ) -> Result<rules::Built, BuildError> {
        let ownership = parent.reader.ownership(Consistency::Linearizable).await?;
        let fenced_at = ownership.split.map_or(0, |split| split.fenced_at);
        let local = parent.host.local().ok_or(BuildError::NoParent)?;
        let store = local.machine.store();
        let dir = match replica {
            Some(replica) => self.manager.replica_dir(child, replica),
            None => self.manager.replica_dir(parent.id(), local.replica.id()),
        };
        let stores = self.manager.options().clone();
        let members = [(replica.unwrap_or_default(), self.manager.context().node)].into();
        let position = first_position(&members, fenced_at);
        let build = blocking(move || {
            stores.disk.create_dir(&dir)?;
            let file = StoreFile::new(Arc::clone(&stores.files), building_file(&dir), CACHE_BYTES);
            let mut child = file.begin_child(id)?;
            let built = loop {
                match child.advance(store.require_replica()?)? {
                    ChildProgress::Copying => {}
                    ChildProgress::Complete(built) => break built,
                    _ => return Err(BuildError::Obsolete),
                }
            };
            child.finish(position.encode_to_vec().into())?;
            if replica.is_some() {
                stores.files.replace(&building_file(&dir), &built_file(&dir))?;
            } else {
                stores.files.remove(&building_file(&dir))?;
            }
            Ok(built)
        });
        build.await?
    }
}

/// Finishes the group's split if it is already dropping slots, and otherwise aborts it.
async fn end_split(group: &Group) -> Result<Ownership, Fault> {
    loop {
        let ownership = group.reader.ownership(Consistency::Linearizable).await?;
        let Some(step) = ownership.ending_step(PER_COMMAND) else {
            return Ok(ownership);
        };
        propose(group, ownership.last_split, step).await?;
    }
}
