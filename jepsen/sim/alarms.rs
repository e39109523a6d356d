//! No alarm without a fault. The simulation damages no disk, so no node may report damage or repair a replica, and none
//! may report a lost object unless the bucket has lied. Until the first fault, no node may log an error.

use std::cell::RefCell;
use std::rc::Rc;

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

    pub(crate) fn note_fault(&mut self, fault: &Fault) {
        // Operators do these in a healthy cluster.
        self.may_log_errors |= !matches!(fault, Fault::Restart(_) | Fault::Transfer(..));
    }

    pub(crate) fn check(&self, machines: &[Rc<Machine>]) -> Checked {
        let is_false = |(alarm, line): &(Alarm, String)| match alarm {
            Alarm::Error => !self.may_log_errors,
            Alarm::Repair | Alarm::Damage => !(self.may_lose_objects && line.contains("weir_cluster::tier")),
        };
        if let Some((_, line)) = LOGGED.take().into_iter().find(is_false) {
            return Err(violated(INVARIANT, line));
        }
        for machine in machines {
            let Some(report) = machine.node.borrow().as_ref().map(|node| node.admin().repair_report()) else {
                continue;
            };
            let is_damaged = report.problems.iter().any(|problem| problem.kind == "damaged");
            if is_damaged || report.repaired > 0 {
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
        let is_found = |alarms: &Alarms, line| {
            note_line("n1", &format!("ERROR weir: {line}"));
            alarms.check(&[]).is_err()
        };
        alarms.note_fault(&Fault::Restart(1));
        assert!(is_found(&alarms, "RaftCore stopped"));
        alarms.note_fault(&Fault::Kill(vec![1]));
        assert!(!is_found(&alarms, "RaftCore stopped"));
        assert!(is_found(&alarms, "replica is damaged"));
        assert!(is_found(&alarms, "an object of the cold tier cannot be read"));
        alarms.expect_lost_objects();
        assert!(is_found(&alarms, "replica is damaged"));
        note_line("n1", "ERROR weir_cluster::tier::monitor: tiered data is lost");
        assert_eq!(alarms.check(&[]), Ok(()));
    }
}
