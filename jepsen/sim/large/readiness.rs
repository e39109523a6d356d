//! Checks which nodes are ready. Readiness steers both a load balancer, which needs a node, and a rolling restart, which must wait.

use std::collections::BTreeSet;

use super::sample::{Group, OpenReplica, Sample};
use crate::invariant::{Checked, violated};

/// After a kill or broken links, nodes need this long to find each other again, and to elect leaders.
const UNREST_MS: u64 = 10_000;

/// What the faults so far explain.
pub(super) struct Readiness {
    /// The cluster when the absent node returned. A replica that has not got this far cannot stand in for another.
    missed: Sample,
    /// The nodes that had a fault, and have not been ready since its end.
    recovering: BTreeSet<usize>,
    /// Until then, a fault may make any node unready.
    calm_from_ms: u64,
}

impl Readiness {
    /// Begins when a node has left.
    pub(super) fn new(absent: usize, sample: Sample) -> Self {
        Self {
            missed: sample,
            recovering: BTreeSet::from([absent]),
            calm_from_ms: 0,
        }
    }

    /// Notes what the absent node, or its replacement, has to catch up with.
    pub(super) fn note_return(&mut self, sample: Sample) {
        self.missed = sample;
    }

    /// Notes a fault of a second node, or a second fault of the same.
    pub(super) fn note_fault(&mut self, node: usize, ends_ms: u64) {
        self.recovering.insert(node);
        self.calm_from_ms = ends_ms + UNREST_MS;
    }

    /// Whether every group has three voters that have caught up.
    pub(super) fn is_whole(&self, sample: &Sample) -> bool {
        let is_whole = |voters: &BTreeSet<u64>| voters.len() >= 3 && self.able(sample, voters) == voters.len();
        sample.groups.values().flat_map(|group| &group.voters).all(is_whole)
    }

    pub(super) fn check(&mut self, now_ms: u64, sample: &Sample) -> Checked {
        self.check_restart_waits(sample)?;
        if now_ms < self.calm_from_ms {
            return Ok(());
        }
        let ready = sample.ready_nodes();
        self.recovering.retain(|node| !ready.contains(node));
        let has_majorities = sample.groups.values().all(|group| self.can_lose(sample, group, 0));
        if !has_majorities {
            return Ok(());
        }
        if ready.is_empty() {
            return Err(violated("some node is ready", format!("{:?}", sample.unready)));
        }
        for (node, reason) in &sample.unready {
            if let Some(reason) = reason
                && !self.recovering.contains(node)
            {
                let seen = format!("n{node} had no fault, but says: {reason}");
                return Err(violated("a node that receives replicas stays ready", seen));
            }
        }
        Ok(())
    }

    fn check_restart_waits(&self, sample: &Sample) -> Checked {
        if !sample.are_all_ready() {
            return Ok(());
        }
        // The child of a split is new on all its nodes, and not being rebuilt.
        let groups = sample.groups.iter();
        let mut old_groups = groups.filter(|(id, _)| self.missed.groups.contains_key(id));
        match old_groups.find(|(_, group)| !self.can_lose(sample, group, 1)) {
            None => Ok(()),
            Some((id, group)) => Err(violated(
                "a rolling restart waits for a rebuild",
                format!(
                    "all nodes are ready, but group {id} is {group:?}: {:?}",
                    sample.replicas
                ),
            )),
        }
    }

    /// Whether a group would have a majority without any `count` of its voters.
    fn can_lose(&self, sample: &Sample, group: &Group, count: usize) -> bool {
        let has_majority = |voters: &BTreeSet<u64>| self.able(sample, voters) > voters.len() / 2 + count;
        group.voters.iter().all(has_majority)
    }

    /// How many of the voters are open and have caught up.
    fn able(&self, sample: &Sample, voters: &BTreeSet<u64>) -> usize {
        let open = voters.iter().filter_map(|voter| sample.replicas.get(voter));
        let has_caught_up = |replica: &&OpenReplica| self.missed.is_reached_by(replica);
        open.filter(has_caught_up).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One group, with a voter on each of three nodes.
    fn sample(applied: [u64; 3], ready: [bool; 3]) -> Sample {
        let mut sample = Sample::default();
        for (node, (applied, is_ready)) in (1..).zip(applied.into_iter().zip(ready)) {
            sample.unready.insert(node, (!is_ready).then(|| "busy".to_owned()));
            let group = 1;
            sample.replicas.insert(node as u64, OpenReplica { group, applied });
        }
        let voters = vec![BTreeSet::from([1, 2, 3])];
        sample.groups.insert(1, Group { applied: 9, voters });
        sample
    }

    #[test]
    fn wrong_readiness_is_found() {
        for (applied, ready, found) in [
            ([9, 9, 2], [true, true, false], None),
            ([9, 9, 9], [true, true, true], None),
            ([9, 2, 2], [false, false, false], None),
            ([9, 9, 2], [false, false, false], Some("some node is ready")),
            (
                [9, 9, 2],
                [true, false, false],
                Some("a node that receives replicas stays ready"),
            ),
            (
                [9, 9, 2],
                [true, true, true],
                Some("a rolling restart waits for a rebuild"),
            ),
        ] {
            let mut readiness = Readiness::new(3, sample([9, 9, 2], [true, true, false]));
            let violation = readiness.check(0, &sample(applied, ready)).err();
            assert_eq!(
                violation.map(|violation| violation.invariant),
                found,
                "{applied:?} {ready:?}"
            );
        }
    }
}
