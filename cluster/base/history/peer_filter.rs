//! What a node tells others with every message, and what it makes of theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use weir_consensus::peer::PeerFilter;
use weir_consensus::raft::Guards;
use weir_journal::Journal;
use weir_meta::is_later;
use weir_mutant::Mutant;
use weir_proto::peer::{JournalPosition, Sender};

use super::runs::Runs;
use super::{Event, Isolation, Standing, State, Verdict};

/// What shows that this node or another one went back in time.
#[derive(Default)]
pub(super) struct Evidence {
    pub(super) runs: Runs,
    /// The last run in which it has accepted a write as a leader.
    pub(super) led_in_run: u64,
    /// Whether it has done that after it went back in time.
    pub(super) has_own_writes: bool,
    /// Set once this run has begun.
    pub(super) journal: Option<Weak<Journal>>,
    /// By node: how far this one has seen it.
    pub(super) seen: BTreeMap<u64, JournalPosition>,
    /// By node: how far it has seen this one. All of them are checked once the run has begun.
    pub(super) told: BTreeMap<u64, JournalPosition>,
    /// The nodes whose last message it has not admitted.
    refused: BTreeSet<u64>,
}

impl State {
    /// How far this node's journal is. `None` until its run has begun.
    fn position(&self) -> Option<JournalPosition> {
        Some(JournalPosition {
            frame: self.evidence.journal.as_ref()?.upgrade()?.synced_frame(),
            run: self.evidence.runs.current()?,
            history: self.history.unwrap_or_default(),
        })
    }

    /// Checks how far `node` has seen this one. Returns whether that has led to a verdict.
    pub(super) fn check(&mut self, node: u64, seen: &JournalPosition, guards: &Guards) -> bool {
        let Some(own) = self.position() else {
            return false;
        };
        let kept = self.evidence.runs.kept_until(seen, own.frame);
        if kept >= seen.frame || weir_mutant::is(Mutant::IgnoreRollback) {
            return false;
        }
        let mut cause = format!(
            "it went back in time, for example to a volume snapshot: node {node} has seen frame {} of its journal, \
             but the journal no longer contains that frame",
            seen.frame
        );
        self.note_writes(guards);
        let has_own_writes = self.evidence.led_in_run > seen.run || self.evidence.led_in_run == own.run;
        if has_own_writes {
            cause += ". Since then it has accepted writes that the cluster lacks, so its files will be kept";
        }
        self.evidence.has_own_writes |= has_own_writes;
        self.step(Event::Isolate(Verdict {
            isolation: Isolation::RolledBack,
            history: seen.history,
            cause,
            successor: None,
        }))
    }
}

impl PeerFilter for Standing {
    fn describe(&self, node: u64) -> Option<Sender> {
        let state = self.state.lock();
        let position = state.position();
        let told = state.evidence.told.get(&node).copied();
        // The receiver needs this only until it has seen the current run.
        let is_of_other_run = |told: &JournalPosition| position.is_some_and(|own| own.run != told.run);
        (state.node != 0).then(|| Sender {
            node: state.node,
            history: state.history,
            is_isolated: state.is_isolated(),
            position,
            seen: state.evidence.seen.get(&node).copied(),
            checked: told.filter(is_of_other_run),
            address: if state.evidence.refused.contains(&node) {
                state.address.clone()
            } else {
                String::new()
            },
        })
    }

    fn admits(&self, sender: Option<&Sender>) -> bool {
        let mut state = self.state.lock();
        let Some(sender) = sender else {
            return !state.is_isolated();
        };
        state.note_caller(&sender.address);
        let is_admitted = self.filter(&mut state, sender);
        if is_admitted {
            state.evidence.refused.remove(&sender.node);
        } else {
            state.evidence.refused.insert(sender.node);
        }
        is_admitted
    }

    fn is_isolated(&self) -> bool {
        self.is_idle() && self.state.lock().is_isolated()
    }
}

impl Standing {
    fn filter(&self, state: &mut State, sender: &Sender) -> bool {
        if let Some((own, theirs)) = state.history.zip(sender.history)
            && own != theirs
        {
            if is_later(theirs, own) {
                self.met_later.notify_one();
            }
            return false;
        }
        if let Some(seen) = sender.seen
            && state.evidence.told.insert(sender.node, seen) != Some(seen)
            && state.check(sender.node, &seen, &self.guards)
        {
            self.publish(state);
        }
        if sender.is_isolated {
            return false;
        }
        if let Some(position) = sender.position
            && sender.node != state.node
        {
            let last = state.evidence.seen.get(&sender.node).copied();
            let is_new = match last {
                Some(last) if (last.run, last.history) == (position.run, position.history) => {
                    position.frame > last.frame
                }
                // It may have gone back, and has not been told yet.
                Some(last) if last.run != position.run && sender.checked != Some(last) => return false,
                _ => true,
            };
            if is_new {
                state.evidence.seen.insert(sender.node, position);
                self.unsaved.notify_one();
            }
        }
        !state.is_isolated()
    }
}
