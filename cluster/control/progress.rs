//! Measures the progress of this node's work.
//!
//! Ages are added up from the intervals between samples, as they were planned. So a pause of the process does not look like a
//! stall of whatever it was waiting for.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::Instant;
use weir_consensus::raft::{LogProgress, Replica, next_round};
use weir_journal::{Callback, Journal, ReplicaKey, SpaceStatus};

use crate::base::health::HealthState;
use crate::base::limits::{PING_INTERVAL, UNACKNOWLEDGED_GRACE};

const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// The journal must have been idle for this long before a trial sync, which could otherwise keep a slow disk busy.
const TRIAL_PAUSE: Duration = Duration::from_millis(500);

/// The most rounds for which the age of an uncommitted entry is tracked.
const MAX_COMMIT_ROUNDS: usize = 60;

/// Measures how late timers fire, and how long the journal takes to sync.
#[derive(Clone)]
pub(crate) struct Sampler {
    pub(crate) health: Arc<HealthState>,
    pub(crate) journal: Arc<Journal>,
    /// The meta group's replica, which every node has.
    pub(crate) key: ReplicaKey,
}

impl Sampler {
    /// Runs forever.
    pub(crate) async fn run(self) {
        let mut pending: Option<oneshot::Receiver<Duration>> = None;
        let mut last_frame = self.journal.synced_frame();
        let mut last_write = Instant::now();
        loop {
            let interval = self.tick().await;
            // A full journal waits for space, which has a remedy of its own.
            if self.journal.space() != SpaceStatus::Ok {
                self.health.with_meters(|meters| meters.note_sync(Duration::ZERO));
                continue;
            }
            let frame = self.journal.synced_frame();
            match pending.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Err(oneshot::error::TryRecvError::Empty)) => {
                    self.health.with_meters(|meters| meters.unfinished_sync += interval);
                    continue;
                }
                Some(took) => self.health.with_meters(|meters| {
                    let planned = meters.unfinished_sync + interval;
                    meters.note_sync(took.unwrap_or_default().min(planned));
                }),
                // These syncs began and ended between two samples.
                None if frame != last_frame => self.health.with_meters(|meters| meters.note_sync(Duration::ZERO)),
                None => {}
            }
            if frame != last_frame {
                last_frame = frame;
                last_write = Instant::now();
            }
            pending = self.time_sync(last_write);
        }
    }

    /// Waits for the next sample. Returns the planned length of the wait.
    async fn tick(&self) -> Duration {
        let began = Instant::now();
        let due = next_round(SAMPLE_INTERVAL);
        tokio::time::sleep_until(due).await;
        self.health.with_meters(|meters| meters.note_lateness(due.elapsed()));
        due - began
    }

    /// Starts to time the sync of what is queued now. An idle node writes nothing for this, unless some disk is in doubt.
    fn time_sync(&self, last_write: Instant) -> Option<oneshot::Receiver<Duration>> {
        let began = Instant::now();
        let (sender, took) = oneshot::channel();
        let done: Callback = Box::new(move |_| {
            let _ = sender.send(began.elapsed());
        });
        if self.journal.has_unsynced() {
            self.journal.barrier(self.key, done).ok()?;
        } else if last_write.elapsed() >= TRIAL_PAUSE && self.health.wants_trial_sync() {
            self.journal.trial_sync(self.key, done).ok()?;
        } else {
            return None;
        }
        Some(took)
    }
}

/// The progress of one replica, from round to round.
#[derive(Default)]
struct ReplicaMeter {
    last: LogProgress,
    apply_delay: Duration,
    /// Whether it has led during that delay. A handover does not end the stall.
    has_led: bool,
    /// The ends of a leader's log in the latest rounds, as far as they are not committed.
    uncommitted: VecDeque<u64>,
    unacknowledged_for: Duration,
}

impl ReplicaMeter {
    fn note(&mut self, now: LogProgress, is_leader: bool, is_acknowledged: bool) {
        self.unacknowledged_for = if is_acknowledged {
            Duration::ZERO
        } else {
            self.unacknowledged_for + PING_INTERVAL
        };
        // Without a majority, no other leader would commit either.
        let leads = is_leader && self.unacknowledged_for <= UNACKNOWLEDGED_GRACE;
        let is_stuck = now.applied == self.last.applied && now.applied < self.last.committed;
        self.apply_delay = if is_stuck {
            self.apply_delay + PING_INTERVAL
        } else {
            Duration::ZERO
        };
        self.has_led = leads || (self.has_led && is_stuck);
        self.last = now;
        if self.uncommitted.len() < MAX_COMMIT_ROUNDS {
            self.uncommitted.push_back(now.last_log);
        }
        self.uncommitted.retain(|index| leads && *index > now.committed);
    }

    fn commit_delay(&self) -> Duration {
        PING_INTERVAL * self.uncommitted.len().saturating_sub(1) as u32
    }
}

/// The progress of this node's replicas, by their ids.
#[derive(Default)]
pub(super) struct ReplicaMeters(BTreeMap<u64, ReplicaMeter>);

impl ReplicaMeters {
    /// Takes the samples of one round of pings.
    pub(super) fn sample(&mut self, replicas: &[Arc<Replica>], health: &HealthState) {
        let mut before = std::mem::take(&mut self.0);
        let mut apply = Duration::ZERO;
        let mut leader_apply = Duration::ZERO;
        let mut commit = Duration::ZERO;
        for replica in replicas {
            let mut meter = before.remove(&replica.id()).unwrap_or_default();
            meter.note(
                replica.observer.progress(),
                replica.observer.is_leader(),
                replica.observer.is_acknowledged(),
            );
            apply = apply.max(meter.apply_delay);
            commit = commit.max(meter.commit_delay());
            if meter.has_led {
                leader_apply = leader_apply.max(meter.apply_delay);
            }
            self.0.insert(replica.id(), meter);
        }
        health.with_meters(|meters| {
            meters.apply = apply;
            meters.leader_apply = leader_apply;
            meters.note_commits(commit);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_grow_only_while_entries_wait() {
        let mut meter = ReplicaMeter::default();
        for ([last_log, committed, applied], expected) in [
            // Idle, and then busy.
            ([5, 5, 5], (0, 0)),
            ([5, 5, 5], (0, 0)),
            ([9, 8, 5], (0, 0)),
            ([20, 15, 15], (0, 0)),
            // Commits fall behind.
            ([30, 16, 16], (1, 0)),
            ([40, 17, 17], (2, 0)),
            ([50, 35, 17], (1, 0)),
            // The store stalls.
            ([50, 50, 17], (0, 1)),
            ([50, 50, 17], (0, 2)),
            ([50, 50, 18], (0, 0)),
        ] {
            let progress = LogProgress {
                last_log,
                committed,
                applied,
            };
            meter.note(progress, true, true);
            let seconds = (meter.commit_delay().as_secs(), meter.apply_delay.as_secs());
            assert_eq!(seconds, expected, "{progress:?}");
        }
    }

    #[test]
    fn commit_delay_outlasts_lost_heartbeats_but_not_a_lost_majority() {
        let progress = LogProgress {
            last_log: 6,
            committed: 5,
            applied: 5,
        };
        let mut meter = ReplicaMeter::default();
        let seconds = [true, true, false, false, true, false, false, false].map(|is_acknowledged| {
            meter.note(progress, true, is_acknowledged);
            meter.commit_delay().as_secs()
        });
        assert_eq!(seconds, [0, 1, 2, 3, 4, 5, 6, 0]);
    }
}
