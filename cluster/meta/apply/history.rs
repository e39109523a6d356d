//! Records the steps of a recovery, the markers in the bucket, the need for authentication, and backup points.

use weir_proto::meta::{self as pb, recovered_group::Step};

use crate::history::note_dropped;
use crate::state::MetaState;

/// How many markers are remembered besides the confirmed one. One that arrives late must not pass for another cluster's.
const RESERVED_MARKERS: usize = 32;

impl MetaState {
    pub(super) fn finish_step(&mut self, finished: pb::FinishStep) {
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

    pub(super) fn reserve_marker(&mut self, marker: pb::Marker, interval_ms: u32) {
        self.markers.longest_interval_ms = self.markers.longest_interval_ms.max(interval_ms);
        let reserved = &mut self.markers.reserved;
        if !reserved.contains(&marker) {
            reserved.push(marker);
        }
        reserved.drain(..reserved.len().saturating_sub(RESERVED_MARKERS));
    }

    pub(super) fn confirm_marker(&mut self, marker: pb::Marker) {
        let is_later = self.markers.confirmed.is_none_or(|last| last.number < marker.number);
        if is_later && self.markers.reserved.contains(&marker) {
            self.markers.confirmed = Some(marker);
            self.markers.set_claim(pb::Claim::NoClaim);
        }
    }

    pub(crate) fn mark_copy(&mut self, original: String) {
        self.is_copy = true;
        self.original = original;
    }

    pub(super) fn set_auth(&mut self, from: pb::Auth, to: pb::Auth) {
        if self.auth == from {
            self.auth = to;
        }
    }

    pub(super) fn record_point(&mut self, mut point: pb::BackupPoint) {
        // A single run must not end the monitoring of a job that runs beside it.
        if point.interval == 0 {
            point.interval = self.last_point.map_or(0, |last| last.interval);
        }
        self.backed_up_at = point.completed_at;
        self.last_point = Some(point);
    }
}
