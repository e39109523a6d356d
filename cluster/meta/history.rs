//! What the state records so that the cluster keeps one history: its last recovery, the markers in its bucket, whether its
//! nodes need authentication, and its last backup point.

use weir_proto::meta::{self as pb, recovered_group::Step};

use crate::ids::{ClusterId, GroupId};
use crate::state::MetaState;

/// How many recoveries have led to a [history](MetaState::history).
#[must_use]
pub fn recoveries(history: u64) -> u64 {
    history >> u32::BITS
}

/// Whether `history` has had more recoveries than `other`, and so supersedes it.
#[must_use]
pub fn is_later(history: u64, other: u64) -> bool {
    recoveries(history) > recoveries(other)
}

impl MetaState {
    /// The last recovery, if there was one.
    #[must_use]
    pub fn recovery(&self) -> Option<&pb::Recovery> {
        self.recovery.as_ref()
    }

    /// Identifies the last recovery, and is 0 before the first. Nodes of different histories do not work together.
    #[must_use]
    pub fn history(&self) -> u64 {
        self.recovery().map_or(0, |recovery| recovery.history)
    }

    /// How a group continues after the last recovery. `None` for one that was made later.
    #[must_use]
    pub fn recovered_group(&self, group: GroupId) -> Option<&pb::RecoveredGroup> {
        let index = usize::try_from(group.0.checked_sub(1)?).ok()?;
        self.recovery()?.groups.get(index)
    }

    /// The first step of the last recovery that some group has yet to take. The cluster serves no client until there is none.
    #[must_use]
    pub fn recovery_step(&self) -> Option<Step> {
        let first = self.recovery()?.groups.iter().map(pb::RecoveredGroup::step).min();
        first.filter(|step| *step != Step::Done)
    }

    /// The cluster that this one was a copy of before its last recovery.
    #[must_use]
    pub fn copied_from(&self) -> Option<ClusterId> {
        let bytes = self.recovery()?.copied_from.as_ref().try_into().ok()?;
        Some(ClusterId(u128::from_be_bytes(bytes)))
    }

    /// The markers that the cluster may have written to its bucket.
    #[must_use]
    pub fn markers(&self) -> &pb::Markers {
        &self.markers
    }

    /// Whether the cluster began with another one's data, and no operator has said yet that it replaces that one.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.is_copy
    }

    /// The id of the cluster whose data this one has begun with. Releases before cluster version 11 have not recorded it.
    #[must_use]
    pub fn original(&self) -> Option<&str> {
        (!self.original.is_empty()).then_some(&self.original)
    }

    /// The hashes of the last tokens that were revoked. Backups record them, so that no restore brings one back.
    #[must_use]
    pub fn revoked_tokens(&self) -> &[[u8; 32]] {
        &self.revoked_tokens
    }

    /// Whether nodes need authentication.
    #[must_use]
    pub fn auth(&self) -> pb::Auth {
        self.auth
    }

    /// The last point that a backup job has completed.
    #[must_use]
    pub fn last_point(&self) -> Option<pb::BackupPoint> {
        self.last_point
    }
}

/// Records that a group has lost streams in this recovery.
pub(crate) fn note_dropped(recovery: &mut pb::Recovery, group: u64) {
    let at = recovery.at;
    recovery.dropped.retain(|dropped| dropped.group != group);
    recovery.dropped.push(pb::DroppedGroup { group, at });
}
