//! Plans a backup without a majority. Each group's file is made of the replica with which a recovery would continue.

use serde::{Deserialize, Serialize};
use weir_meta::placement::assign_slots;
use weir_meta::plan::{GroupPlan, Loss, RecoveryPlan};
use weir_meta::{GroupId, MetaState};
use weir_proto::meta::recovered_group::Source;
use weir_protocol::slot::SLOTS;
use weir_storage::features::split::SlotSet;

use crate::operations::split::{family_slots, slot_set};

/// What a node makes a group's file of. It needs to be told, as its own state of the cluster may be outdated.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SurvivorSource {
    /// A replica of the group, or of an ancestor that still has its streams. Without one, the file has no streams.
    pub(super) replica: Option<SourceReplica>,
    /// The group's slots.
    pub(super) slots: Slots,
    /// The slots of other groups that the replica has if it has missed a split.
    pub(super) other_slots: Slots,
    /// Whether all groups have the slots of the bootstrap, which their stores need not record.
    pub(super) is_initial_table: bool,
    /// Whether the plan reports that the streams of some of the group's slots are lost.
    pub(super) lacks_streams: bool,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SourceReplica {
    pub(super) group: u64,
    pub(super) id: u64,
}

/// Slots as text: a hexadecimal digit for every four.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(super) struct Slots(pub(super) SlotSet);

impl From<Slots> for String {
    fn from(Slots(slots): Slots) -> Self {
        let digit = |first: u16| {
            let bits = (0..4).map(|bit| u32::from(slots.contains(first + bit)) << bit);
            char::from_digit(bits.sum(), 16)
        };
        let text: Self = (0..SLOTS).step_by(4).filter_map(digit).collect();
        text.trim_end_matches('0').to_owned()
    }
}

impl TryFrom<String> for Slots {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let digits: Option<Vec<u32>> = text.chars().map(|digit| digit.to_digit(16)).collect();
        let digits = digits.ok_or("slots must be hexadecimal digits")?;
        Ok(Self(SlotSet::of(|slot| {
            let digit = digits.get(usize::from(slot / 4));
            digit.is_some_and(|digit| (digit >> (slot % 4)) & 1 == 1)
        })))
    }
}

/// For each group of streams in a recovery's plan: that group's plan, the node that makes its file, and what of.
pub(crate) fn sources(recovery: &RecoveryPlan) -> impl Iterator<Item = (&GroupPlan, u64, SurvivorSource)> {
    let state = &recovery.state;
    let initial_table = assign_slots(state.groups().len() as u64);
    let is_initial_table = state.cluster().map(|cluster| &cluster.slots) == initial_table.as_ref();
    let any_survivor = recovery.survivors.first().copied().unwrap_or_default();
    recovery.groups.iter().filter(|plan| plan.group != 0).map(move |plan| {
        let slots = slot_set(&state.slots_of(GroupId(plan.group)));
        let replica = source_replica(state, GroupId(plan.group));
        let family = replica.map(|replica| family_slots(state, GroupId(replica.group)));
        let family = family.unwrap_or_default();
        let other_slots = SlotSet::of(|slot| family.contains(slot) && !slots.contains(slot));
        let source = SurvivorSource {
            replica,
            slots: Slots(slots),
            other_slots: Slots(other_slots),
            is_initial_table,
            lacks_streams: plan.loss >= Loss::SomeStreams,
        };
        (
            plan,
            plan.continues.map_or(any_survivor, |replica| replica.node),
            source,
        )
    })
}

/// The replica that has a group's streams, by the state that a recovery has planned.
fn source_replica(state: &MetaState, mut group: GroupId) -> Option<SourceReplica> {
    loop {
        let record = state.recovered_group(group)?;
        match record.source() {
            Source::None => return None,
            Source::Parent => group = *state.splits().parents.get(&group)?,
            Source::Replica | Source::Built => {
                let id = record.replica?.id;
                return Some(SourceReplica { group: group.0, id });
            }
        }
    }
}
