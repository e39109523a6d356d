//! What clients have sent, what was acknowledged, and which losses were reported.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use weir_cluster::meta::MetaState;
use weir_cluster::meta::plan::Loss;

use crate::rng::Rng;

/// A write. Its id is its index in [`Ledger::writes`], and a stream's id is that of its create.
#[derive(Debug, Clone)]
pub(crate) struct Write {
    pub(crate) stream: usize,
    pub(crate) kind: Kind,
    /// The node that it was sent to.
    pub(crate) node: usize,
    pub(crate) sent_ms: u64,
    /// Without one, it may or may not have taken effect.
    pub(crate) ack: Option<Ack>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Create,
    Fork { source: usize, boundary: u64 },
    Append,
    Delete,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Ack {
    pub(crate) at_ms: u64,
    /// The stream's tail after the write.
    pub(crate) tail: u64,
    /// The stream's group at that time.
    pub(crate) group: u64,
    /// A replica of that group which has applied this index has the write.
    pub(crate) index: u64,
}

/// How far the groups are.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// The latest state of the meta group.
    pub(crate) state: Arc<MetaState>,
    /// By group: the highest index that a replica has applied.
    pub(crate) applied: BTreeMap<u64, u64>,
}

/// An attempt to recover, with the plan that the operator has seen.
#[derive(Clone, Default)]
pub(crate) struct Recovery {
    /// When the attempt ended.
    pub(crate) at_ms: u64,
    /// The plan's state, for its slot table.
    pub(crate) state: Arc<MetaState>,
    /// By group: what the plan says is lost.
    pub(crate) losses: BTreeMap<u64, Loss>,
    /// What the survivors had applied. Empty after a rollback, in which indexes are used twice.
    pub(crate) surviving: Progress,
    /// The survivors have every write that was acknowledged before this time.
    pub(crate) complete_until_ms: u64,
    /// The nodes that it counts as lost, but that go on.
    pub(crate) old_nodes: BTreeSet<usize>,
}

/// The writes to one cluster.
#[derive(Clone, Default)]
pub(crate) struct Ledger {
    pub(crate) writes: Vec<Write>,
    pub(crate) progress: Progress,
    pub(crate) recoveries: Vec<Recovery>,
    /// The time that volumes have gone back by, if the cluster has reported that or the operator knows it.
    pub(crate) rolled_back_ms: Option<Range<u64>>,
    /// Whether another cluster has deleted objects of this one before it could know of it.
    pub(crate) has_lost_objects: bool,
}

/// A stream's name.
pub(crate) fn name(stream: usize) -> String {
    format!("ledger/{stream}")
}

/// The line that an append writes.
pub(crate) fn message(id: usize) -> Vec<u8> {
    let mut rng = Rng::new(id as u64);
    let mut line = format!("{id} ").into_bytes();
    for _ in 0..rng.below(400) {
        line.push(b'a' + rng.below(26) as u8);
    }
    line.push(b'\n');
    line
}

fn group_of(state: &MetaState, stream: usize) -> u64 {
    state.group_of(&name(stream)).map_or(0, |group| group.0)
}

impl Recovery {
    fn may_lose(&self, write: &Write, ack: &Ack) -> bool {
        if write.sent_ms > self.at_ms {
            return self.old_nodes.contains(&write.node);
        }
        let group = group_of(&self.surviving.state, write.stream);
        // The child of a split begins with all that its parent had.
        let needed = if ack.group == group { ack.index } else { 1 };
        let applied = self.surviving.applied.get(&group).copied().unwrap_or_default();
        if ack.group <= group && applied >= needed {
            return false;
        }
        match self.losses.get(&group_of(&self.state, write.stream)) {
            None | Some(Loss::Nothing) => false,
            Some(Loss::RecentWrites) => ack.at_ms >= self.complete_until_ms,
            Some(_) => true,
        }
    }
}

impl Ledger {
    /// Records a write that is about to be sent, and returns its id. `stream` is `None` for a new one.
    pub(crate) fn send(&mut self, stream: Option<usize>, kind: Kind, node: usize, now_ms: u64) -> usize {
        let id = self.writes.len();
        self.writes.push(Write {
            stream: stream.unwrap_or(id),
            kind,
            node,
            sent_ms: now_ms,
            ack: None,
        });
        id
    }

    pub(crate) fn acknowledge(&mut self, id: usize, tail: u64, now_ms: u64) {
        let group = group_of(&self.progress.state, self.writes[id].stream);
        self.writes[id].ack = Some(Ack {
            at_ms: now_ms,
            tail,
            group,
            index: self.progress.applied.get(&group).copied().unwrap_or_default().max(1),
        });
    }

    /// The ids of all streams.
    pub(crate) fn streams(&self) -> Vec<usize> {
        (0..self.writes.len())
            .filter(|id| self.writes[*id].stream == *id)
            .collect()
    }

    /// Whether a write was acknowledged, and no report allows its loss.
    pub(crate) fn is_owed(&self, write: &Write) -> bool {
        write.ack.is_some_and(|ack| {
            let is_rolled_back = |time: &Range<u64>| ack.at_ms >= time.start && write.sent_ms < time.end;
            !self.rolled_back_ms.as_ref().is_some_and(is_rolled_back)
                && !self.recoveries.iter().any(|recovery| recovery.may_lose(write, &ack))
        })
    }
}
