//! Lost nodes, and those that thaw after the recovery.

use std::collections::BTreeSet;

use super::super::World;
use super::recover::Task;
use crate::fault::Fault;
use crate::invariant::{Checked, Violation, violated};
use crate::trace;

/// Time limit for old nodes to stop once they can reach the recovered cluster. Connections must time out first.
const STOP_LIMIT_MS: u64 = 10_000;

/// The partitions' ids begin here, beyond those of the ordinary faults.
const FIRST_CUT: u64 = 1 << 32;

impl World {
    pub(super) fn lose_nodes(&mut self) -> Checked {
        let (survivors, lost) = self.cut_off_survivors()?;
        lost.iter().for_each(|node| self.stop(*node, true));
        self.links.mend(&self.sim, FIRST_CUT);
        self.direct_clients(0, &survivors);
        self.checked_nodes = 0;
        self.alarms.expect_lost_objects();
        self.work(0, 2000)?;
        self.recover(&Task {
            survivors: survivors.clone(),
            ..Task::default()
        })?;
        self.sites[0].nodes = survivors;
        if self.rng.chance(30) {
            self.count("replaced-node", 1);
            self.machines[lost[0] - 1].disk.wipe();
            self.start(lost[0]);
            self.sites[0].nodes.push(lost[0]);
        }
        Ok(())
    }

    pub(super) fn thaw_nodes(&mut self) -> Checked {
        let (survivors, old) = self.cut_off_survivors()?;
        self.checked_nodes = 0;
        self.alarms.expect_lost_objects();
        self.alarms.expect_other_history();
        self.recover(&Task {
            survivors: survivors.clone(),
            old_nodes: BTreeSet::from_iter(old.clone()),
            ..Task::default()
        })?;
        let recovered_ms = self.now_ms;
        self.work(500, 2000)?;
        self.alarms.expect_removals();
        trace::line("the old nodes meet the recovered cluster");
        self.links.mend(&self.sim, FIRST_CUT);
        if self.rng.chance(30) {
            let restarted = *self.rng.pick(&old);
            self.end(restarted - 1, false);
        }
        self.until("old nodes stop serving", STOP_LIMIT_MS, |world| {
            !old.iter().any(|node| world.serves(*node))
        })?;
        let stopped_ms = self.now_ms;
        self.pass(3000)?;
        self.check_old_nodes(&old, recovered_ms, stopped_ms)?;
        old.iter().for_each(|node| self.stop(*node, false));
        self.sites[0].nodes = survivors;
        // Nobody can tell the recovered cluster that the old one has left the bucket.
        self.claim_folder(0)
    }

    /// Cuts off a few nodes from the others, one after the other, so that they differ in what they have. Returns them, and the
    /// others.
    fn cut_off_survivors(&mut self) -> Result<(Vec<usize>, Vec<usize>), Violation> {
        self.alarms.expect_errors();
        self.work(0, 1500)?;
        let nodes = self.machines.len() as u64;
        let most = if self.rng.chance(75) { nodes / 2 } else { nodes - 1 };
        let mut others = self.sites[0].nodes.clone();
        let mut survivors = Vec::new();
        for _ in 0..self.rng.between(1, most) {
            survivors.push(others.remove(self.rng.below(others.len() as u64) as usize));
            let partition = Fault::Partition(survivors.clone(), others.clone());
            trace::line(&format!("fault {partition:?}"));
            self.links.cut(&self.sim, FIRST_CUT, &partition);
            let most_ms = *self.rng.pick(&[0, 100, 2500]);
            self.work(0, most_ms)?;
        }
        Ok((survivors, others))
    }

    /// Old nodes acknowledge nothing once they have stopped, and say so if they have acknowledged anything since the recovery.
    fn check_old_nodes(&mut self, old: &[usize], recovered_ms: u64, stopped_ms: u64) -> Checked {
        let writes = self.sites[0].clients.ledger.borrow().writes.clone();
        let acknowledged = writes
            .iter()
            .rfind(|write| write.ack.is_some() && old.contains(&write.node));
        let Some(last) = acknowledged.filter(|write| write.sent_ms > recovered_ms) else {
            return Ok(());
        };
        self.count("old-majority", 1);
        if last.sent_ms > stopped_ms {
            return Err(violated("old nodes stop serving", format!("{last:?}")));
        }
        if !self.alarms.has_reported("It has MORE") {
            return Err(violated("old nodes say that they have more", format!("{last:?}")));
        }
        Ok(())
    }
}
