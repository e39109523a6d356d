//! Whether a node takes part in its cluster's history, as a state machine. `README.md` has the diagram.

use serde::{Deserialize, Serialize};
use weir_meta::is_later;
use weir_protocol::reason::FaultReason;

/// Why a node takes no part in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Isolation {
    /// Another node has seen it further on than it is.
    RolledBack,
    /// Its replica of the meta group has diverged.
    Diverged,
    /// The cluster was recovered without it, or has lost its addresses to another cluster.
    Superseded,
    /// It has reported to a recovery whose outcome it does not know.
    Interrupted,
}

impl Isolation {
    fn reason(self) -> FaultReason {
        match self {
            Self::RolledBack => FaultReason::RolledBack,
            Self::Diverged => FaultReason::Diverged,
            Self::Superseded => FaultReason::Superseded,
            Self::Interrupted => FaultReason::RecoveryInterrupted,
        }
    }
}

/// A finding that isolates the node until it is part of a later recovery.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub(crate) isolation: Isolation,
    /// The history in which it was found.
    pub(crate) history: u64,
    pub(crate) cause: String,
    /// The other cluster that has superseded the node. An older release ignores this, and stays isolated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) successor: Option<String>,
}

impl Verdict {
    /// The verdict on a node that stands still, once its attempt has vanished.
    fn interruption(history: u64) -> Self {
        Self {
            isolation: Isolation::Interrupted,
            history,
            cause:
                "it is paused by a recovery that was interrupted, because another node may already have applied the \
                 recovery plan"
                    .to_owned(),
            successor: None,
        }
    }

    fn severity(&self) -> u8 {
        match self.isolation {
            Isolation::Interrupted => 0,
            // It can be lifted, so it must not hide a verdict on the node's data.
            Isolation::Superseded if self.successor.is_some() => 1,
            Isolation::RolledBack | Isolation::Diverged => 2,
            Isolation::Superseded => 3,
        }
    }

    /// What clients and probes are told.
    pub(super) fn reason(&self) -> FaultReason {
        match self.successor {
            Some(_) => FaultReason::Replaced,
            None => self.isolation.reason(),
        }
    }

    pub(super) fn log(&self) {
        tracing::error!(
            cause = self.cause,
            "this node takes no part in the cluster, and keeps its files"
        );
    }
}

/// In place of an attempt's id, which is random.
pub(super) const ADOPTING: u64 = 0;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// The node works with the others of its history.
    #[default]
    Member,
    /// It stands still for this attempt to recover.
    Frozen(u64),
    Isolated {
        verdict: Verdict,
        /// The attempt to recover that it has reported to.
        attempt: Option<u64>,
        /// The history in which it stood still for an attempt whose outcome it does not know. A graver verdict may hide that.
        interrupted_in: Option<u64>,
    },
}

#[derive(Debug, Clone)]
pub(super) enum Event {
    /// A detector has found something.
    Isolate(Verdict),
    /// An attempt to recover asks for a report that stays true.
    Freeze(u64),
    /// The node begins to take a recovered state.
    Adopt,
    /// The attempt is cancelled.
    Thaw(u64),
    /// The attempt has vanished. The node must not go on: a plan that it learns of later would undo its writes.
    Abandon(u64),
    /// No node has the plan of the abandoned attempt.
    Resume,
    /// A member has shown that this restored cluster did not replace theirs.
    Acquit(String),
    /// The node has entered another history.
    Enter,
}

impl Phase {
    /// The phase after an event, for a node that is now in `history`.
    pub(super) fn step(&self, event: Event, history: u64) -> Self {
        let mut verdict = self.verdict().cloned();
        let mut attempt = self.attempt();
        let mut interrupted_in = self.interrupted_in();
        match event {
            // A recovery has dealt with it.
            Event::Isolate(found) if is_later(history, found.history) => {}
            Event::Isolate(found) => {
                verdict.take_if(|last| last.severity() < found.severity());
                verdict.get_or_insert(found);
            }
            Event::Freeze(id) => attempt = attempt.or(Some(id)),
            Event::Adopt => attempt = Some(ADOPTING),
            Event::Thaw(id) | Event::Abandon(id) if attempt != Some(id) => {}
            Event::Thaw(_) => attempt = None,
            Event::Abandon(_) => {
                attempt = None;
                interrupted_in = Some(history);
            }
            Event::Resume => {
                interrupted_in = None;
                verdict.take_if(|verdict| verdict.isolation == Isolation::Interrupted);
            }
            Event::Acquit(cluster) => {
                verdict.take_if(|verdict| verdict.successor.as_ref() == Some(&cluster));
            }
            Event::Enter => {
                attempt = None;
                interrupted_in.take_if(|earlier| is_later(history, *earlier));
                verdict.take_if(|verdict| is_later(history, verdict.history));
            }
        }
        Self::of(verdict, attempt, interrupted_in)
    }

    /// An interruption isolates a node that has no other verdict.
    pub(super) fn of(verdict: Option<Verdict>, attempt: Option<u64>, interrupted_in: Option<u64>) -> Self {
        match verdict.or_else(|| interrupted_in.map(Verdict::interruption)) {
            Some(verdict) => Self::Isolated {
                verdict,
                attempt,
                interrupted_in,
            },
            None => attempt.map_or(Self::Member, Self::Frozen),
        }
    }

    /// The phase in which the next process begins. A restart must not end a standstill.
    pub(super) fn after_restart(&self, history: u64) -> Self {
        match self.attempt() {
            Some(attempt) => self.step(Event::Abandon(attempt), history),
            None => self.clone(),
        }
    }

    pub(super) fn verdict(&self) -> Option<&Verdict> {
        match self {
            Self::Isolated { verdict, .. } => Some(verdict),
            Self::Member | Self::Frozen(_) => None,
        }
    }

    pub(super) fn attempt(&self) -> Option<u64> {
        match self {
            Self::Member => None,
            Self::Frozen(attempt) => Some(*attempt),
            Self::Isolated { attempt, .. } => *attempt,
        }
    }

    pub(super) fn interrupted_in(&self) -> Option<u64> {
        match self {
            Self::Isolated { interrupted_in, .. } => *interrupted_in,
            Self::Member | Self::Frozen(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Event::{Abandon, Acquit, Adopt, Enter, Freeze, Isolate, Resume, Thaw};
    use super::Isolation::{Diverged, Interrupted, RolledBack, Superseded};
    use super::Phase::{Frozen, Member};
    use super::*;

    const EARLIER: u64 = 0;
    const NOW: u64 = 1 << 32;
    const LATER: u64 = 2 << 32;

    #[test]
    fn phase_after_each_event() {
        let found = |isolation, history| Verdict {
            isolation,
            ..Verdict::interruption(history)
        };
        let phase = |verdict, attempt, interrupted_in| Phase::Isolated {
            verdict,
            attempt,
            interrupted_in,
        };
        let isolated = |verdict| phase(verdict, None, None);
        let frozen = |verdict| phase(verdict, Some(7), None);
        let interrupted = |verdict| phase(verdict, None, Some(NOW));
        let back = || found(RolledBack, NOW);
        let left_out = || found(Superseded, LATER);
        let replaced = || Verdict {
            successor: Some("b".into()),
            ..found(Superseded, NOW)
        };
        let waiting = || interrupted(found(Interrupted, NOW));
        for (before, event, expected) in [
            (Member, Isolate(back()), isolated(back())),
            (Member, Isolate(found(RolledBack, EARLIER)), Member),
            (Member, Freeze(7), Frozen(7)),
            (Member, Abandon(7), Member),
            (Frozen(7), Freeze(8), Frozen(7)),
            (Frozen(7), Thaw(8), Frozen(7)),
            (Frozen(7), Abandon(8), Frozen(7)),
            (Frozen(7), Resume, Frozen(7)),
            (Frozen(7), Thaw(7), Member),
            (Frozen(7), Abandon(7), waiting()),
            (Frozen(7), Adopt, Frozen(ADOPTING)),
            (Frozen(7), Isolate(back()), frozen(back())),
            (Frozen(ADOPTING), Enter, Member),
            (waiting(), Resume, Member),
            (waiting(), Enter, waiting()),
            (waiting(), Isolate(back()), interrupted(back())),
            (interrupted(back()), Resume, isolated(back())),
            (isolated(back()), Isolate(found(Diverged, NOW)), isolated(back())),
            (isolated(back()), Isolate(left_out()), isolated(left_out())),
            (isolated(back()), Freeze(7), frozen(back())),
            (frozen(back()), Thaw(7), isolated(back())),
            (frozen(back()), Abandon(7), interrupted(back())),
            (phase(found(Diverged, EARLIER), Some(7), Some(EARLIER)), Enter, Member),
            (phase(left_out(), None, Some(EARLIER)), Enter, isolated(left_out())),
            (isolated(replaced()), Acquit("b".into()), Member),
            (isolated(replaced()), Acquit("c".into()), isolated(replaced())),
            (interrupted(replaced()), Acquit("b".into()), waiting()),
            (isolated(replaced()), Isolate(left_out()), isolated(left_out())),
            (isolated(back()), Isolate(replaced()), isolated(back())),
        ] {
            assert_eq!(before.step(event.clone(), NOW), expected, "{before:?} {event:?}");
        }
    }
}
