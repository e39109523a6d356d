//! No alarm without a fault. The simulation damages no disk, so no node may report damage or repair a replica, and none
//! may report a lost object unless the bucket has lied. None may report another history before a disaster. Until the first fault, no node may log an error.

use std::cell::RefCell;
use std::rc::Rc;

use weir_jepsen::check::{reports_interruption, reports_other_history};
use weir_jepsen::history::Alarm;

use crate::fault::Fault;
use crate::invariant::{Checked, violated};
use crate::node::Machine;

const INVARIANT: &str = "no alarm without a fault";

thread_local! {
    /// The alarms that were logged since the last check.
    static LOGGED: RefCell<Vec<(Alarm, String)>> = RefCell::default();
}

/// Records a line that `host` has logged, if it is an alarm. It begins with its level.
pub(crate) fn note_line(host: &str, line: &str) {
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
    }

    pub(crate) fn check(&mut self, machines: &[Rc<Machine>]) -> Checked {
        let logged = LOGGED.take();
        if let Some(reports) = &mut self.reports {
            let lines = logged.iter().map(|(_, line)| line);
            reports.extend(lines.filter(|line| reports_other_history(line)).cloned());
        }
        let is_false = |(alarm, line): &(Alarm, String)| match alarm {
            _ if reports_interruption(line) => !self.may_be_interrupted,
            _ if reports_other_history(line) => self.reports.is_none(),
            Alarm::Error => !self.may_log_errors,
            Alarm::Repair | Alarm::Damage => !(self.may_lose_objects && line.contains("weir_cluster::tier")),
        };
        if let Some((_, line)) = logged.into_iter().find(is_false) {
            return Err(violated(INVARIANT, line));
        }
        for machine in machines {
            let Some(report) = machine.node.borrow().as_ref().map(|node| node.admin().repair_report()) else {
                continue;
            };
            let has_false_problem = report.problems.iter().any(|problem| match problem.kind {
                "disk-full" | "lagging" => false,
                "diverged" | "rolled-back" | "superseded" => self.reports.is_none(),
                "interrupted" => !self.may_be_interrupted,
                _ => true,
            });
            if has_false_problem || report.repaired > 0 {
                return Err(violated(INVARIANT, format!("n{}: {report:?}", machine.number)));
            }
        }
        Ok(())
    }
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
        alarms.expect_lost_objects();
        assert!(is_found(&mut alarms, "replica is damaged"));
        note_line("n1", "ERROR weir_cluster::tier::monitor: tiered data is lost");
        assert_eq!(alarms.check(&[]), Ok(()));
        assert!(is_found(&mut alarms, "a replica has diverged"));
        alarms.expect_other_history();
        assert!(!is_found(&mut alarms, "a replica has diverged"));
        assert!(alarms.has_reported("diverged"));
    }
}
