//! What the state records so that the cluster keeps one history: its last recovery, the markers in its bucket, whether its
//! nodes need authentication, and its last backup point.

use weir_proto::meta::{self as pb, recovered_group::Step};
use weir_protocol::Feature;

use crate::command::{Detail, MetaError};
use crate::ids::{ClusterId, GroupId};
use crate::state::MetaState;

/// How many markers are remembered besides the confirmed one. One that arrives late must not pass for another cluster's.
const RESERVED_MARKERS: usize = 32;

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

/// A command of cluster version 7. Repeating one has no further effect, and one that is stale changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum HistoryCommand {
    /// Records that a group has taken a step of the recovery.
    FinishStep(pb::FinishStep),
    /// Records a marker before it is written, and the interval in milliseconds at which its node reads markers.
    ReserveMarker(pb::Marker, u32),
    /// Records that most nodes have read a marker, unless a later one is confirmed.
    ConfirmMarker(pb::Marker),
    /// Lets the next marker go to a bucket that does not have the last one.
    Claim(pb::Claim),
    /// Changes [`MetaState::auth`] from the first value to the second.
    SetAuth(pb::Auth, pb::Auth),
    /// Sets [`MetaState::last_point`], and the time of the last backup.
    RecordPoint(pb::BackupPoint),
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

    pub(crate) fn apply_history(&mut self, command: HistoryCommand) -> Result<Detail, MetaError> {
        self.require(command.feature())?;
        match command {
            HistoryCommand::FinishStep(finished) => self.finish_step(finished),
            HistoryCommand::ReserveMarker(marker, interval_ms) => {
                self.markers.longest_interval_ms = self.markers.longest_interval_ms.max(interval_ms);
                let reserved = &mut self.markers.reserved;
                if !reserved.contains(&marker) {
                    reserved.push(marker);
                }
                reserved.drain(..reserved.len().saturating_sub(RESERVED_MARKERS));
            }
            HistoryCommand::ConfirmMarker(marker) => {
                let is_later = self.markers.confirmed.is_none_or(|last| last.number < marker.number);
                if is_later && self.markers.reserved.contains(&marker) {
                    self.markers.confirmed = Some(marker);
                    self.markers.set_claim(pb::Claim::NoClaim);
                }
            }
            HistoryCommand::Claim(claim) => self.markers.set_claim(claim),
            HistoryCommand::SetAuth(from, to) => {
                if self.auth == from {
                    self.auth = to;
                }
            }
            HistoryCommand::RecordPoint(mut point) => {
                // A single run must not end the monitoring of a job that runs beside it.
                if point.interval == 0 {
                    point.interval = self.last_point.map_or(0, |last| last.interval);
                }
                self.backed_up_at = point.completed_at;
                self.last_point = Some(point);
            }
        }
        Ok(Detail::Done)
    }

    fn finish_step(&mut self, finished: pb::FinishStep) {
        let Some(recovery) = self.recovery.as_mut().filter(|last| last.history == finished.history) else {
            return;
        };
        let mut groups = recovery.groups.iter_mut();
        let Some(group) = groups.find(|group| group.group == finished.group && group.step == finished.step) else {
            return;
        };
        group.set_step(match finished.step() {
            Step::Slots => Step::Forks,
            Step::Forks => Step::Subscriptions,
            Step::Subscriptions | Step::Done => Step::Done,
        });
        if finished.has_lost_slots {
            note_dropped(recovery, finished.group);
        }
    }
}

impl HistoryCommand {
    /// What the cluster version must have before this is proposed: an older program could not decode it.
    #[must_use]
    pub fn feature(self) -> Feature {
        match self {
            Self::FinishStep(_) => Feature::Recovery,
            Self::ReserveMarker(..) | Self::ConfirmMarker(_) | Self::Claim(_) => Feature::BucketOwner,
            Self::SetAuth(..) => Feature::RequiredAuth,
            Self::RecordPoint(_) => Feature::BackupPoints,
        }
    }
}

/// Records that a group has lost streams in this recovery.
pub(crate) fn note_dropped(recovery: &mut pb::Recovery, group: u64) {
    let at = recovery.at;
    recovery.dropped.retain(|dropped| dropped.group != group);
    recovery.dropped.push(pb::DroppedGroup { group, at });
}
