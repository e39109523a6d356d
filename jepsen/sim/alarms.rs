//! No alarm without a fault. No node may report damage or repair a replica unless its own disk had a fault, and none
//! may report a lost object unless the bucket has lied. None may report another history before a disaster. Until the first fault, no node may log an error.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use weir_jepsen::check::{reports_interruption, reports_other_history};
use weir_jepsen::history::Alarm;

use crate::fault::Fault;
use crate::invariant::{Checked, violated};
use crate::network::node_name;
use crate::node::Machine;

const INVARIANT: &str = "no alarm without a fault";

/// The name of the reaction in which a replica that lacks the log begins a copy.
pub(crate) const BEGAN_COPY: &str = "began-copy";

/// How nodes react to faults: a name for the report, and words in their logs.
const REACTIONS: [(&str, &str); 6] = [
    (BEGAN_COPY, "copying a replica"),
    ("waited-for-space", "a store is waiting for disk space"),
    ("released-reserve", "releasing the node's reserved space"),
    ("rebuilt-store", "rebuilding a replica's store"),
    ("repaired", "replica is repaired"),
    ("rejoined", "has rejoined as a new node"),
];

thread_local! {
    /// The alarms that were logged since the last check.
    static LOGGED: RefCell<Vec<(Alarm, String)>> = RefCell::default();
static REACTED: RefCell<BTreeMap<String, u64>> = RefCell::default();
}

/// How often nodes have reacted in each way, which shows what a seed has covered.
pub(crate) fn take_reactions() -> BTreeMap<String, u64> {
    REACTED.take()
}

/// How often nodes have reacted in one way so far.
pub(crate) fn reactions(name: &str) -> u64 {
    REACTED.with_borrow(|reacted| reacted.get(name).copied().unwrap_or_default())
}

/// Records a line that `host` has logged, if it is an alarm. It begins with its level.
pub(crate) fn note_line(host: &str, line: &str) {
    if let Some((name, _)) = REACTIONS.iter().find(|(_, words)| line.contains(words)) {
        REACTED.with_borrow_mut(|reacted| *reacted.entry((*name).to_owned()).or_default() += 1);
    }
    if let Some(alarm) = Alarm::of(&format!("00:00Z {line}")) {
        LOGGED.with_borrow_mut(|logged| logged.push((alarm, format!("{host} {line}"))));
    }
}

/// What the faults so far excuse.
#[derive(Default)]
pub(crate) struct Alarms {
    may_log_errors: bool,
    may_lose_objects: bool,
    may_be_removed: bool,
    may_be_interrupted: bool,
    /// The nodes whose files were damaged.
    damaged: BTreeSet<usize>,
    /// The nodes whose disks were full. A follower catches up by a rebuild then.
    filled: BTreeSet<usize>,
    /// The nodes that went back in time.
    rejoining: BTreeSet<usize>,
    /// The reports of another history, if there may be any.
    reports: Option<Vec<String>>,
}

impl Alarms {
    /// Allows errors from now on.
    pub(crate) fn expect_errors(&mut self) {
        self.may_log_errors = true;
    }

    /// Allows the cold tier to report damage from now on.
    pub(crate) fn expect_lost_objects(&mut self) {
        self.may_lose_objects = true;
    }

    /// Allows reports of another history from now on.
    pub(crate) fn expect_other_history(&mut self) {
        self.reports.get_or_insert_default();
    }

    /// Allows a node to give up its files and rejoin from now on.
    pub(crate) fn expect_rejoin(&mut self, node: usize) {
        self.rejoining.insert(node);
    }

    /// Allows nodes to wait for the outcome of a recovery from now on.
    pub(crate) fn expect_interruption(&mut self) {
        self.may_be_interrupted = true;
    }

    /// Whether such a report had these words.
    pub(crate) fn has_reported(&self, words: &str) -> bool {
        self.reports.iter().flatten().any(|line| line.contains(words))
    }

    /// Allows nodes to refuse to start from now on, because the cluster has removed them.
    pub(crate) fn expect_removals(&mut self) {
        self.may_be_removed = true;
    }

    /// Whether that explains why a process has ended.
    pub(crate) fn is_removal(&self, reason: &str) -> bool {
        self.may_be_removed && reason.contains("was removed from the cluster")
    }

    pub(crate) fn note_fault(&mut self, fault: &Fault) {
        // Operators do these in a healthy cluster.
        self.may_log_errors |= !matches!(fault, Fault::Restart(_) | Fault::Transfer(..));
        match fault {
            Fault::Damage { node, .. } => self.damaged.extend([node]),
            Fault::Full(node, _) | Fault::Quota(node) => self.filled.extend([node]),
            _ => {}
        }
    }

    pub(crate) fn check(&mut self, machines: &[Rc<Machine>]) -> Checked {
        let logged = LOGGED.take();
        if let Some(reports) = &mut self.reports {
            let lines = logged.iter().map(|(_, line)| line);
            reports.extend(lines.filter(|line| reports_other_history(line)).cloned());
        }
        let is_false = |(alarm, line): &(Alarm, String)| match alarm {
            Alarm::Violation => true,
            _ if reports_interruption(line) => !self.may_be_interrupted,
            _ if reports_other_history(line) => self.reports.is_none(),
            Alarm::Error => !self.may_log_errors,
            _ if is_from(&self.damaged, line) => false,
            _ if is_from(&self.rejoining, line) && is_about_rejoin(line) => false,
            Alarm::Repair if is_from(&self.filled, line) => false,
            Alarm::Repair | Alarm::Damage => !(self.may_lose_objects && line.contains("weir_cluster::features::tier")),
        };
        if let Some((_, line)) = logged.into_iter().find(is_false) {
            return Err(violated(INVARIANT, line));
        }
        for machine in machines {
            let Some(report) = machine
                .node
                .borrow()
                .as_ref()
                .map(|node| node.admin().local.repair_report())
            else {
                continue;
            };
            let is_damaged = self.damaged.contains(&machine.number);
            let may_repair = is_damaged || self.filled.contains(&machine.number);
            let has_false_problem = report.problems.iter().any(|problem| match problem.kind.as_str() {
                "disk-full" | "lagging" => false,
                "diverged" | "rolled-back" | "superseded" => self.reports.is_none(),
                "interrupted" => !self.may_be_interrupted,
                "damaged" => !is_damaged,
                _ => true,
            });
            if has_false_problem || (report.repaired > 0 && !may_repair) {
                return Err(violated(INVARIANT, format!("n{}: {report:?}", machine.number)));
            }
        }
        Ok(())
    }
}

/// Whether a line reports a rejoin, or what becomes of the old files.
fn is_about_rejoin(line: &str) -> bool {
    line.contains("weir_cluster::node::rejoin") || line.contains("/damaged/")
}

/// Whether one of these nodes has logged the line.
fn is_from(nodes: &BTreeSet<usize>, line: &str) -> bool {
    let host = line.split(' ').next().unwrap_or_default();
    nodes.iter().any(|node| node_name(*node) == host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_excuses_errors_but_not_damage_reports() {
        let mut alarms = Alarms::default();
        let is_found = |alarms: &mut Alarms, line| {
            note_line("n1", &format!("ERROR weir: {line}"));
            alarms.check(&[]).is_err()
        };
        alarms.note_fault(&Fault::Restart(1));
        assert!(is_found(&mut alarms, "RaftCore stopped"));
        alarms.note_fault(&Fault::Kill(vec![1]));
        assert!(!is_found(&mut alarms, "RaftCore stopped"));
        assert!(is_found(&mut alarms, "replica is damaged"));
        assert!(is_found(&mut alarms, "an object of the cold tier cannot be read"));
        assert!(is_found(&mut alarms, "invariant violated: a term never goes back"));
        alarms.expect_lost_objects();
        assert!(is_found(&mut alarms, "replica is damaged"));
        note_line("n1", "ERROR weir_cluster::features::tier::monitor: tiered data is lost");
        assert_eq!(alarms.check(&[]), Ok(()));
        assert!(is_found(&mut alarms, "a replica has diverged"));
        alarms.expect_other_history();
        assert!(!is_found(&mut alarms, "a replica has diverged"));
        assert!(alarms.has_reported("diverged"));
    }
}
