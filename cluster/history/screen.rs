//! What a node tells others with every message, and what it makes of theirs.

use weir_consensus::peer::Screen;
use weir_consensus::raft::Guards;
use weir_meta::is_later;
use weir_mutant::Mutant;
use weir_proto::peer::{JournalPosition, Sender};

use super::{Isolation, Standing, State, Verdict};

impl State {
    /// How far this node's journal is. `None` until its run has begun.
    fn position(&self) -> Option<JournalPosition> {
        Some(JournalPosition {
            frame: self.journal.as_ref()?.upgrade()?.synced_frame(),
            run: self.runs.current()?,
            history: self.history.unwrap_or_default(),
        })
    }

    /// Checks how far `node` has seen this one. Returns whether that has led to a verdict.
    pub(super) fn check(&mut self, node: u64, seen: &JournalPosition, guards: &Guards) -> bool {
        let Some(own) = self.position() else {
            return false;
        };
        let kept = self.runs.kept_until(seen, own.frame);
        if kept >= seen.frame || weir_mutant::is(Mutant::IgnoreRollback) {
            return false;
        }
        let mut cause = format!(
            "it went back in time, for example to a volume snapshot: node {node} has seen frame {} of its journal, \
             but the journal no longer contains that frame",
            seen.frame
        );
        self.note_writes(guards);
        let has_own_writes = self.led_in_run > seen.run || self.led_in_run == own.run;
        if has_own_writes {
            cause += ". Since then it has accepted writes that the cluster lacks, so its files will be kept";
        }
        self.has_own_writes |= has_own_writes;
        self.record_isolation(Verdict {
            isolation: Isolation::RolledBack,
            history: seen.history,
            cause,
        })
    }
}

impl Screen for Standing {
    fn describe(&self, node: u64) -> Option<Sender> {
        let state = self.state.lock();
        let position = state.position();
        (state.node != 0).then(|| Sender {
            node: state.node,
            history: state.history,
            is_isolated: state.is_isolated(),
            position,
            seen: state.seen.get(&node).copied(),
            checked: position.and(state.told.get(&node).copied()),
            address: if state.refused.contains(&node) {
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
        let is_admitted = self.screen(&mut state, sender);
        if is_admitted {
            state.refused.remove(&sender.node);
        } else {
            state.refused.insert(sender.node);
        }
        is_admitted
    }

    fn is_isolated(&self) -> bool {
        self.is_idle() && self.state.lock().is_isolated()
    }
}

impl Standing {
    fn screen(&self, state: &mut State, sender: &Sender) -> bool {
        if let Some((own, theirs)) = state.history.zip(sender.history)
            && own != theirs
        {
            if is_later(theirs, own) {
                self.met_later.notify_one();
            }
            return false;
        }
        if let Some(seen) = sender.seen
            && state.told.insert(sender.node, seen) != Some(seen)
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
            let last = state.seen.get(&sender.node).copied();
            let is_new = match last {
                Some(last) if (last.run, last.history) == (position.run, position.history) => {
                    position.frame > last.frame
                }
                // It may have gone back, and has not been told yet.
                Some(last) if last.run != position.run && sender.checked != Some(last) => return false,
                _ => true,
            };
            if is_new {
                state.seen.insert(sender.node, position);
                self.unsaved.notify_one();
            }
        }
        !state.is_isolated()
    }
}
