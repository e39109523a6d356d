//! Records when a release last removed a fork from this replica. Each such removal releases the next source up the chain, so
//! an erasure needs to know of it, and how long the rest of the chain can be. This state is not replicated and not stored.

use weir_storage::command::Command;
use weir_storage::contract::Storage;
use weir_storage::features::forks;
use weir_storage::{MAX_FORK_DEPTH, Moment, Reference};

/// Depths are classed by their number of bits. The last class is for forks whose depth was not counted.
const CLASSES: usize = MAX_FORK_DEPTH.ilog2() as usize + 3;

/// The last cascades of one replica.
#[derive(Clone, prost::Message)]
pub(crate) struct Cascades {
    /// For each class, an index that is at least that of the last removal.
    #[prost(uint64, repeated, tag = "1")]
    last_at: Vec<u64>,
}

/// A release that is about to be applied.
pub(super) struct Release {
    reference: Reference,
    /// The fork depth of the released source.
    depth: u32,
}

impl Release {
    /// `None` unless the command releases a fork, as opposed to the root of a chain.
    pub(super) fn of(command: &Command, store: &dyn Storage) -> Option<Self> {
        let Command::Release(release) = command else {
            return None;
        };
        let reference = &release.0;
        let depth = store.replica()?.scan(|view| forks::fork_depth(view, &reference.source));
        // The same batch may create the source.
        let depth = depth.ok().flatten().unwrap_or(MAX_FORK_DEPTH);
        (depth > 0).then(|| Self {
            reference: reference.clone(),
            depth,
        })
    }
}

impl Cascades {
    /// The cascades of a state whose history up to `index` is unknown.
    pub(crate) fn unknown_until(index: u64) -> Self {
        Self {
            last_at: vec![index; CLASSES],
        }
    }

    /// Records a release that was applied with the entries up to `index`, unless its source is still live.
    pub(super) fn note(&mut self, release: &Release, store: &dyn Storage, index: u64) {
        let source = store.head(&release.reference.source, Moment::default());
        if !source.is_ok_and(|source| source.incarnation.id == release.reference.source_id) {
            self.record(release.depth, index);
        }
    }

    pub(crate) fn record(&mut self, depth: u32, index: u64) {
        let bits = (u32::BITS - depth.leading_zeros()) as usize;
        self.last_at.resize(CLASSES, 0);
        self.last_at[bits.min(CLASSES - 1)] = index;
    }

    /// At most how many sources lie above a fork that was removed after `index`. `None` if that is unknown.
    pub(crate) fn depth_after(&self, index: u64) -> Option<u32> {
        match self.last_at.iter().rposition(|at| *at > index) {
            None => Some(0),
            Some(class) if class >= CLASSES - 1 => None,
            Some(bits) => Some((1 << bits) - 1),
        }
    }
}
