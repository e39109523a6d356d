//! The invariants: those of Raft (figure 3 of its paper), and Weir's own.
//!
//! | file | what it holds |
//! |---|---|
//! | `election` | One vote has one leading process, and votes survive restarts |
//! | `log` | Log matching |
//! | `commit` | Replicas apply the same entries, leaders have them all, and a majority has synced them |
//! | `durable` | Synced entries survive a restart |
//! | `state` | Every replica's state follows from its log |
//! | `producers` | The producer table is the fold of the log |
//! | `slots` | One group per stream |
//! | `clock` | A group's steady clock never gains on the simulated time |
//!
//! Most invariants are checked after every step. States are compared after some of the changes, and all at the end
//! ([`crate::plan::Plan::look_at_one_of`]). Producer tables are compared every 50 entries of a group, and at the end.
//!
//! Terms are openraft's: a leader is a pair of term and replica, so one term may have several leaders one after the other.
//! Raft's statements about terms hold for these pairs.

mod clock;
mod commit;
mod durable;
mod election;
mod log;
mod producers;
mod slots;
mod state;

use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use weir_cluster::{Probe, ReplicaView};
use weir_journal::{Journal, ReplicaKey};

use self::clock::Clocks;
use self::commit::Committed;
pub use self::durable::Durable;
use self::election::Elections;
use self::log::Logs;
use self::slots::Slots;
use self::state::States;
use crate::node::Machine;

/// A violated invariant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The invariant.
    pub invariant: &'static str,
    /// What the check found.
    pub seen: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.invariant, self.seen)
    }
}

/// The result of a check.
pub(crate) type Checked = Result<(), Violation>;

pub(crate) fn violated(invariant: &'static str, seen: impl Into<String>) -> Violation {
    Violation {
        invariant,
        seen: seen.into(),
    }
}

/// One replica after a step.
pub(crate) struct Replica<'a> {
    pub(crate) node: usize,
    pub(crate) view: &'a ReplicaView,
    pub(crate) machine: &'a Machine,
    pub(crate) journal: &'a Arc<Journal>,
    pub(crate) probe: &'a Probe,
}

impl Replica<'_> {
    pub(crate) fn key(&self) -> ReplicaKey {
        ReplicaKey {
            group: self.view.group,
            replica: self.view.replica,
        }
    }

    /// How many repairs its process has made.
    pub(crate) fn repairs(&self) -> u64 {
        let node = self.machine.node.borrow();
        node.as_ref()
            .map_or(0, |node| node.admin().local.repair_report().repaired)
    }

    /// Whether its node reports it as damaged. `alarms` checks that this has a reason.
    pub(crate) fn is_damaged(&self) -> bool {
        let node = self.machine.node.borrow();
        let mut problems = node.iter().flat_map(|node| node.admin().local.repair_report().problems);
        problems.any(|problem| problem.group == self.view.group && problem.kind == "damaged")
    }

    /// The name in violations.
    pub(crate) fn name(&self) -> String {
        format!("n{} group {} replica {}", self.node, self.view.group, self.view.replica)
    }
}

/// Calls `check` with every replica of a node. Skips a node whose disk or journal has failed: nothing can be read there, and
/// its process is about to end.
fn each_replica(machine: &Machine, mut check: impl FnMut(&Replica<'_>) -> Checked) -> Checked {
    let Some((probe, journal)) = machine.looked_at() else {
        return Ok(());
    };
    for view in probe.replicas() {
        if journal.failed().is_some() || machine.disk.has_stopped() || machine.disk.has_failed() {
            return Ok(());
        }
        check(&Replica {
            node: machine.number,
            view: &view,
            machine,
            journal: &journal,
            probe: &probe,
        })?;
    }
    Ok(())
}

/// All invariants, with the state that their checks keep.
pub struct Invariants {
    logs: Logs,
    committed: Committed,
    durable: Arc<Durable>,
    states: States,
    elections: Elections,
    slots: Slots,
    clocks: Clocks,
    counts: Counts,
}

/// Counters of what was checked. An invariant with a count of 0 proves nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Entries compared with those of other logs.
    pub entries: u64,
    /// Applied entries that a majority must have synced.
    pub committed: u64,
    /// Elections won.
    pub leaders: u64,
    /// States compared with the replayed log.
    pub states: u64,
    /// Synced entries that had to survive a restart.
    pub recovered: u64,
    /// Producers in tables that were compared with the fold of the log.
    pub producers: u64,
}

impl Counts {
    /// Adds the counters of another simulation.
    pub fn add(&mut self, other: Self) {
        self.entries += other.entries;
        self.committed += other.committed;
        self.leaders += other.leaders;
        self.states += other.states;
        self.recovered += other.recovered;
        self.producers += other.producers;
    }
}

impl Invariants {
    /// Creates the invariants of one simulation.
    #[must_use]
    pub fn new(seed: u64, look_at_one_of: u64) -> Self {
        Self {
            logs: Logs::default(),
            committed: Committed::default(),
            durable: Arc::default(),
            states: States::new(seed, look_at_one_of),
            elections: Elections::default(),
            slots: Slots::default(),
            clocks: Clocks::default(),
            counts: Counts::default(),
        }
    }

    /// The counters so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            recovered: self.durable.checked(),
            producers: self.states.producers(),
            ..self.counts
        }
    }

    /// Checks what a journal recovers. Call it when a journal has opened, before anything else uses the journal.
    #[must_use]
    pub fn durable(&self) -> Arc<Durable> {
        Arc::clone(&self.durable)
    }

    /// Checks every running node.
    ///
    /// # Errors
    /// The first violated invariant.
    pub fn check(&mut self, machines: &[Rc<Machine>]) -> Checked {
        self.durable.failure()?;
        for machine in machines {
            each_replica(machine, |replica| {
                let (node, group, vote) = (replica.node, replica.view.group, replica.view.vote);
                self.durable.see(node, replica.key());
                self.elections.vote(node, replica.view.replica, vote)?;
                if group == 0 && self.slots.may_differ(node, replica.view.applied) {
                    self.slots.check(node, replica.probe.slots())?;
                    self.states.note_members(&replica.probe.meta_state());
                }
                self.clocks.check(replica)?;
                self.counts.entries += self.logs.check(replica)?;
                let (committed, news) = self.committed.check(replica)?;
                self.counts.committed += committed;
                for (id, payload) in news {
                    self.states.apply(replica.view.group, id, payload)?;
                }
                if replica.view.leads {
                    let is_new = self.committed.leader(replica)?;
                    self.counts.leaders += u64::from(is_new);
                    if is_new {
                        self.elections.leader(node, group, vote.0)?;
                    }
                }
                Ok(())
            })?;
        }
        // This comes last because it writes, and a machine may stop during a write.
        for machine in machines {
            each_replica(machine, |replica| {
                self.counts.states += u64::from(self.states.check(replica)?);
                Ok(())
            })?;
        }
        self.committed.majorities(machines, &self.durable)
    }

    /// Compares the states of all replicas.
    ///
    /// # Errors
    /// The first state that does not follow from its log.
    pub fn check_states(&mut self, machines: &[Rc<Machine>]) -> Checked {
        self.states.again();
        self.check(machines)?;
        self.states.check_producers()?;
        match self.slots.is_known() {
            true => Ok(()),
            false => Err(violated("one group per stream", "nobody has a table of slots")),
        }
    }

    /// Records what a node has on disk, before its process ends.
    pub fn before_end(&mut self, machine: &Machine) {
        self.durable.keep(machine);
        self.logs.forget(machine.number);
        self.committed.forget(machine.number);
        self.states.forget(machine.number);
        self.elections.forget(machine.number);
        self.slots.forget(machine.number);
    }
}
