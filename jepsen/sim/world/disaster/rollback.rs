//! Volumes that go back to snapshots.

use std::collections::{BTreeMap, BTreeSet};

use weir_journal::LogId;

use super::super::{END_LIMIT_MS, HEAL_LIMIT_MS, World};
use super::recover::Task;
use crate::disk::Snapshot;
use crate::invariant::{Checked, violated};
use crate::network::{PEER_PORT, node_name};
use crate::trace;

/// Time limit for a node that runs to find out that it has left the cluster's history.
const NOTICE_LIMIT_MS: u64 = 10_000;

const WENT_BACK: &str = "went back in time";

/// Whether no log can have both entries.
fn conflict(one: LogId, other: LogId) -> bool {
    let (earlier, later) = if one.leader < other.leader {
        (one, other)
    } else {
        (other, one)
    };
    earlier.leader != later.leader && earlier.index >= later.index
}

impl World {
    /// The others have seen the node further on, and keep running. So it is noticed, and nothing is lost.
    pub(super) fn roll_back_one(&mut self) -> Checked {
        let nodes = self.sites[0].nodes.clone();
        self.await_writes(&nodes)?;
        let node = *self.rng.pick(&nodes);
        let snapshot = self.machines[node - 1].disk.snapshot();
        if self.rng.chance(30) {
            self.alarms.expect_errors();
            self.end(node - 1, false);
        }
        self.go_on(&[node])?;
        self.roll_back(node, &snapshot);
        self.start(node);
        self.until_open(&[node])?;
        self.await_report(WENT_BACK, "a node that went back is noticed")?;
        self.work(0, 1500)?;
        if self.rng.chance(50) {
            return self.until("a node that went back rejoins", END_LIMIT_MS, |world| {
                world.serves(node)
            });
        }
        self.recover(&Task {
            survivors: nodes,
            complete_until_ms: Some(u64::MAX),
            ..Task::default()
        })
    }

    /// Two nodes go on without writes that only the third still has.
    pub(super) fn diverge(&mut self) -> Checked {
        let mut nodes = self.sites[0].nodes.clone();
        self.await_writes(&nodes)?;
        nodes.rotate_left(self.rng.below(3) as usize);
        let (behind, restored, ahead) = (nodes[0], nodes[1], nodes[2]);
        self.alarms.expect_errors();
        self.stop(behind, false);
        self.direct_clients(0, &[restored, ahead]);
        let snapshot = self.machines[restored - 1].disk.snapshot();
        let snapshot_ms = self.now_ms;
        self.go_on(&[restored, ahead])?;
        self.stop(ahead, false);
        self.roll_back(restored, &snapshot);
        let rolled_back_ms = self.now_ms;
        self.start(behind);
        self.start(restored);
        self.direct_clients(0, &[behind, restored]);
        let mut applied = BTreeMap::new();
        self.until_open(&[behind, restored])?;
        self.follow_applied(&nodes, &mut applied, 4000)?;
        self.start(ahead);
        self.until_open(&[ahead])?;
        self.direct_clients(0, &nodes);
        self.await_report(WENT_BACK, "a node that went back is noticed")?;
        self.sites[0].clients.ledger.borrow_mut().rolled_back_ms = Some(snapshot_ms..rolled_back_ms);
        self.follow_applied(&nodes, &mut applied, NOTICE_LIMIT_MS / 2)?;
        self.check_conflicts(&nodes, &applied)?;
        // Two leaders with one id have the same entry ids, so only their states tell them apart.
        for node in &nodes {
            let job = self.scrub(*node);
            self.finish("a scrub ends", job)?;
        }
        self.count("diverged", self.alarms.has_reported("has diverged").into());
        let mut task = Task {
            survivors: nodes,
            complete_until_ms: Some(snapshot_ms),
            ..Task::default()
        };
        if self.rng.chance(50) {
            task.request.prefer = self.node_id(ahead);
        }
        self.recover(&task)
    }

    /// As the manual has it: clients stay away until the operator has recovered the cluster.
    pub(super) fn restore_all(&mut self) -> Checked {
        let nodes = self.sites[0].nodes.clone();
        self.work(0, 1500)?;
        let first_ms = self.now_ms;
        let most_ms = *self.rng.pick(&[0, 100, 1500]);
        let mut snapshots = Vec::new();
        for node in &nodes {
            snapshots.push(self.machines[node - 1].disk.snapshot());
            self.work(0, most_ms)?;
        }
        self.work(500, 2000)?;
        self.stop_clients(0)?;
        self.sites[0].clients.ledger.borrow_mut().rolled_back_ms = Some(first_ms..self.now_ms);
        for (node, snapshot) in nodes.iter().zip(&snapshots) {
            self.roll_back(*node, snapshot);
            self.start(*node);
        }
        self.work(0, 4000)?;
        self.recover(&Task {
            survivors: nodes,
            complete_until_ms: Some(first_ms),
            ..Task::default()
        })
    }

    /// Lets these nodes write, and the others hear of that.
    fn go_on(&mut self, nodes: &[usize]) -> Checked {
        self.await_writes(nodes)?;
        // A node without replicas writes only the meta group's entries.
        let job = self.scrub(nodes[0]);
        self.finish("a scrub ends", job)?;
        self.work(1000, 2500)
    }

    fn roll_back(&mut self, node: usize, snapshot: &Snapshot) {
        trace::line(&format!("the volume of n{node} goes back"));
        self.alarms.expect_errors();
        self.alarms.expect_other_history();
        self.alarms.expect_rejoin(node);
        self.alarms.expect_lost_objects();
        self.checked_nodes = 0;
        self.stop(node, false);
        self.machines[node - 1].disk.restore(snapshot);
    }

    fn until_open(&mut self, nodes: &[usize]) -> Checked {
        self.until("the nodes open", HEAL_LIMIT_MS, |world| {
            nodes.iter().all(|node| world.admin(*node).is_some())
        })
    }

    fn await_report(&mut self, words: &'static str, what: &'static str) -> Checked {
        self.until(what, NOTICE_LIMIT_MS, |world| world.alarms.has_reported(words))
    }

    /// A node's id in its cluster.
    fn node_id(&self, node: usize) -> Option<u64> {
        let address = format!("{}:{PEER_PORT}", node_name(node));
        let mut members = self.admin(node)?.overview.nodes().into_iter();
        members.find_map(|member| (member.peer_address == address).then_some(member.id))
    }

    /// Lets time pass, and collects the entries that each node applies in each group.
    fn follow_applied(&mut self, nodes: &[usize], applied: &mut Applied, time_ms: u64) -> Checked {
        for _ in 0..time_ms {
            for node in nodes {
                for view in self.probe(*node).iter().flat_map(|probe| probe.replicas()) {
                    applied.entry((*node, view.group)).or_default().extend(view.applied);
                }
            }
            self.step()?;
        }
        Ok(())
    }

    /// A replica that has applied an entry which its leader cannot have must have stopped, without the help of a scrub.
    fn check_conflicts(&self, nodes: &[usize], applied: &Applied) -> Checked {
        let mut active = Vec::new();
        for node in nodes.iter().copied().filter(|node| self.serves(*node)) {
            let problems = self.admin(node).map(|admin| admin.local.repair_report().problems);
            let has_stopped = |group| problems.iter().flatten().any(|problem| problem.group == group);
            let views = self.probe(node).into_iter().flat_map(|probe| probe.replicas());
            active.extend(views.filter(|view| !has_stopped(view.group)).map(|view| (node, view)));
        }
        for (leader, led) in active.iter().filter(|(_, view)| view.leads) {
            let entries = |node: usize| applied.get(&(node, led.group)).into_iter().flatten();
            for (node, _) in active.iter().filter(|(_, view)| view.group == led.group) {
                let is_foreign = |own: &&LogId| entries(*leader).any(|other| conflict(**own, *other));
                if let Some(entry) = entries(*node).find(is_foreign) {
                    let seen = format!(
                        "n{node} has applied {entry:?} in group {}, and follows n{leader}",
                        led.group
                    );
                    return Err(violated("replicas never differ silently", seen));
                }
            }
        }
        Ok(())
    }
}

/// Applied entries, by node and group.
type Applied = BTreeMap<(usize, u64), BTreeSet<LogId>>;
