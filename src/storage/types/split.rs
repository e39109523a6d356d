//! Which slots a store owns, and the steps of a split. `features/split` has their rules.

use std::collections::BTreeMap;

use weir_protocol::reason::FaultReason;
use weir_protocol::{Fault, StreamName, slot};

use super::retention::Totals;
use super::slots::SlotSet;

/// The group does not own the slot, or refuses such commands in this phase of a split. Nothing was done.
pub const WRONG_GROUP: Fault = FaultReason::WrongGroup.fault();

/// The group owns a new fork's slot, but no longer its source's. Nothing was done.
pub const SOURCE_MOVED: Fault = FaultReason::SourceMoved.fault();

/// Which slots a store serves. It is empty in a group that was never part of a split.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Ownership {
    /// The slots that the store refuses. Before its first split this may be empty, as requests for a slot only reach the slot's
    /// current owner or an earlier one.
    #[prost(message, required, tag = "1")]
    pub foreign: SlotSet,
    /// The first version of the routing table that has all children of this group.
    #[prost(uint64, tag = "2")]
    pub table_version: u64,
    /// The id of the last split that was begun or aborted.
    #[prost(uint64, tag = "3")]
    pub last_split: u64,
    /// That split, while it is in progress.
    #[prost(message, optional, tag = "4")]
    pub split: Option<Split>,
    /// The group that this one was split from. 0 for the first groups of a cluster.
    #[prost(uint64, tag = "5")]
    pub parent: u64,
}

/// The argument of [`Step::Prepare`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Plan {
    #[prost(uint64, tag = "1")]
    pub(crate) parent: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) child: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) owned: SlotSet,
    #[prost(message, required, tag = "4")]
    pub(crate) leaving: SlotSet,
}

impl Plan {
    /// A split of the `parent`, which has the slots `owned`.
    #[must_use]
    pub fn new((parent, child): (u64, u64), owned: SlotSet, leaving: SlotSet) -> Self {
        Self {
            parent,
            child,
            owned,
            leaving,
        }
    }
}

/// The result of [`crate::contract::Replication::size_of`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// The payload in rows.
    pub payload_bytes: u64,
    /// The same with their records.
    pub plain_bytes: u64,
    /// About how large a store would be that had only these streams. If they are compressed, it may be far too much.
    pub file_bytes: u64,
}

/// The phases of a split in its parent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
pub enum Phase {
    /// Forks that the split separates from their sources become references.
    Converting = 0,
    /// Replicas copy the leaving streams' rows, and the leader copies their objects.
    Copying = 1,
    /// The cold tier does not change, so that the last objects can be copied.
    Sealed = 2,
    /// The leaving slots are refused, and so is whatever concerns the whole group.
    Fenced = 3,
    /// The child serves the leaving slots, and the parent removes their data.
    Dropping = 4,
    /// The leaving slots stay with the parent.
    Aborted = 5,
}

/// A split in progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Split {
    /// The new group.
    #[prost(uint64, tag = "1")]
    pub child: u64,
    /// Its slots.
    #[prost(message, required, tag = "2")]
    pub leaving: SlotSet,
    /// See [`Split::phase()`].
    #[prost(enumeration = "Phase", tag = "3")]
    pub phase: i32,
    /// The last stream that was converted or dropped.
    #[prost(string, optional, tag = "4")]
    pub(crate) after: Option<String>,
    /// The key of the next entry to drop. `None` after the last.
    #[prost(string, optional, tag = "5")]
    pub(crate) next_entry: Option<String>,
    /// The steady clock at the fence, in milliseconds. The child's clock begins there.
    #[prost(uint64, tag = "6")]
    pub fenced_at: u64,
    /// The next stream id at the fence.
    #[prost(uint64, tag = "7")]
    pub(crate) next_id: u64,
    /// The version of the rules at the fence.
    #[prost(uint32, tag = "8")]
    pub(crate) rules: u32,
    /// Set once a majority has built the child.
    #[prost(message, optional, tag = "9")]
    pub built: Option<Built>,
    #[prost(uint64, tag = "10")]
    pub(crate) parent: u64,
}

/// What the parent must know of a finished child.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Built {
    /// What its streams count against each quota, by prefix.
    #[prost(btree_map = "string, message", tag = "1")]
    pub quotas: BTreeMap<String, Totals>,
}

/// A step of a split, which only the redb backend can make. A step that does not fit the phase changes nothing.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Command {
    /// Identifies the split. Later ones have higher ids.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// What to do.
    #[prost(oneof = "Step", tags = "2, 3, 4, 5, 6, 7, 8, 9, 10")]
    pub step: Option<Step>,
}

impl Command {
    /// A step of the split `id`.
    #[must_use]
    pub fn new(id: u64, step: Step) -> Self {
        Self { id, step: Some(step) }
    }
}

/// A step of a split.
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum Step {
    /// Begins it, unless the repair of subscriptions is still queued.
    #[prost(message, tag = "2")]
    Prepare(Plan),
    /// Converts or drops about this many streams or entries. The last such step ends the phase.
    #[prost(uint32, tag = "3")]
    Continue(u32),
    /// Stops the cold tier, unless some of its data is lost or suspected to be.
    #[prost(message, tag = "4")]
    Seal(()),
    /// Freezes the leaving slots. Only a recovery does that without [`Step::Seal`].
    #[prost(message, tag = "5")]
    Fence(()),
    /// Sets [`Split::built`].
    #[prost(message, tag = "6")]
    Built(Built),
    /// Begins to drop the leaving slots, which the child has from this version of the routing table on.
    #[prost(uint64, tag = "7")]
    Drop(u64),
    /// Keeps the leaving slots. Only for a split whose child will never be activated.
    #[prost(message, tag = "8")]
    Abort(()),
    /// Ends an aborted split.
    #[prost(message, tag = "9")]
    Forget(()),
    /// Serves exactly these slots, and forgets earlier splits. For a restored or recovered cluster, whose state begins anew.
    #[prost(message, tag = "10")]
    Own(SlotSet),
}

impl Split {
    pub(crate) fn moves_to_child(&self, name: &StreamName) -> bool {
        self.leaving.contains(slot::of_name(name.as_str()))
    }
}

impl Ownership {
    /// The phase of the split in progress.
    #[must_use]
    pub fn phase(&self) -> Option<Phase> {
        self.split.as_ref().map(Split::phase)
    }

    /// The next step that ends the split in progress without the meta group. A split in [`Phase::Dropping`] is finished, any
    /// other is aborted. For a restored or recovered cluster.
    #[must_use]
    pub fn ending_step(&self, limit: u32) -> Option<Step> {
        Some(match self.phase()? {
            Phase::Dropping => Step::Continue(limit),
            Phase::Aborted => Step::Forget(()),
            _ => Step::Abort(()),
        })
    }

    /// Whether the store serves this stream.
    #[must_use]
    pub fn owns(&self, name: &str) -> bool {
        self.foreign.is_empty() || !self.foreign.contains(slot::of_name(name))
    }

    /// Whether the store serves this subscription. The empty id stands for the cluster's secrets.
    #[must_use]
    pub fn owns_subscription(&self, id: &str) -> bool {
        self.foreign.is_empty() || !self.foreign.contains(slot::of_control_path(id))
    }

    /// Fails unless the store serves this stream.
    pub fn check(&self, name: &str) -> Result<(), Fault> {
        if self.owns(name) { Ok(()) } else { Err(WRONG_GROUP) }
    }

    /// Fails unless the store has all slots that this version of the routing table gives its group.
    pub fn check_all(&self, table_version: u64) -> Result<(), Fault> {
        let has_all = self.phase() != Some(Phase::Fenced) && table_version >= self.table_version;
        if has_all { Ok(()) } else { Err(WRONG_GROUP) }
    }
}
