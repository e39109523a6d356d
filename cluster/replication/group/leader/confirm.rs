//! Confirms that live readers miss nothing.
//!
//! A replica that is cut off from its leader looks just like one whose streams are quiet. So while a group has live readers here, the
//! node gets a read index every second, and checks that their replica reaches it. It does the same while pings fail, to learn whether
//! it still reaches all leaders. An idle group in a healthy cluster sends nothing for this.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use weir_consensus::limits::LEADER_CHECK_INTERVAL;
use weir_consensus::raft::next_round;
use weir_mutant::Mutant;
use weir_proto::raft::CurrentVote;

use super::LeaderTracker;
use super::contact::{CONFIRM_INTERVAL, Contact};
use crate::replication::group::host::replica::LocalReplica;
use crate::replication::group::wait::until_changed;

/// The timeout for getting the read index, and that for reaching it.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);

/// Watches end when attempts have failed for this long. An election takes less, even with a split vote.
const GIVE_UP_AFTER: Duration = Duration::from_secs(8);

/// Runs until the group is dropped.
pub(crate) async fn run(tracker: Weak<LeaderTracker>) {
    let mut due = next_round(CONFIRM_INTERVAL);
    loop {
        tokio::time::sleep_until(due).await;
        let Some(tracker) = tracker.upgrade() else {
            return;
        };
        let began = Instant::now();
        due = next_round(CONFIRM_INTERVAL);
        if !tracker.needs_confirmation() || tracker.confirm().await.is_some() {
            tracker.confirmations.note_success(began);
        } else {
            tracker.note_unconfirmed(began);
            due = next_round(LEADER_CHECK_INTERVAL);
        }
    }
}

impl LeaderTracker {
    /// Whether live readers on this node may be missing messages.
    pub(crate) fn may_miss_changes(&self) -> bool {
        if weir_mutant::is(Mutant::HeartbeatWithoutConfirming) {
            return false;
        }
        self.outage(Duration::ZERO).is_some() || (self.confirmations.is_stale() && !self.host.has_only_replica())
    }

    /// For how long attempts to confirm have failed.
    pub(crate) fn unconfirmed_for(&self) -> Duration {
        let since = *self.confirmations.failing_since.lock();
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn needs_confirmation(&self) -> bool {
        let has_readers = || self.confirmations.contact.receiver_count() > 0 || !self.host.watchers.is_empty();
        let has_failed = self.confirmations.failing_since.lock().is_some();
        // One ping that gets through does not show that a node which is cut off is back.
        let health = &self.host.context.health;
        let is_in_doubt = || health.is_cut_off() || health.has_failing_link();
        !self.host.has_only_replica() && (has_failed || has_readers() || is_in_doubt())
    }

    async fn confirm(&self) -> Option<()> {
        // The replica of a stalled node cannot even learn of a new leader.
        if self.host.avoids(self.host.context.node) {
            return None;
        }
        if let Some(local) = self.host.voting() {
            // A replica is closed only once nothing holds it.
            return until_changed(self.confirm_local(&local), || !self.host.is_current(&local)).await?;
        }
        // A replica that has diverged, or has lost its vote, gets no further entries.
        self.host.watchers.end_all();
        self.guess();
        let asked = self.ask_read_index(CurrentVote::default());
        timeout(STEP_TIMEOUT, asked).await.ok()?.map(drop)
    }

    async fn confirm_local(&self, local: &Arc<LocalReplica>) -> Option<()> {
        let index = timeout(STEP_TIMEOUT, self.read_index(local)).await.ok()??;
        if self.host.watchers.is_empty() {
            return Some(());
        }
        if let Ok(Ok(())) = timeout(STEP_TIMEOUT, local.replica.observer.until_applied(index)).await {
            return Some(());
        }
        if !local.replica.observer.is_leader() {
            // The readers subscribe again, and get another node's replica.
            self.host.fall_behind(local);
            self.host.watchers.end_all();
        }
        None
    }

    fn note_unconfirmed(&self, began: Instant) {
        self.confirmations.failing_since.lock().get_or_insert(began);
        if weir_mutant::is(Mutant::HeartbeatWithoutConfirming) {
            return;
        }
        if self.unconfirmed_for() >= GIVE_UP_AFTER || self.node_outage().is_some() {
            self.confirmations.set_contact(Contact::Lost);
            self.host.watchers.end_all();
        } else if self.confirmations.is_stale() {
            self.confirmations.set_contact(Contact::Stale);
        }
    }
}
