//! A second cluster from copies of the volumes. It has the same addresses in a network of its own, and the same bucket.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::super::{HEAL_LIMIT_MS, Process, World, machine};
use super::POLL_MS;
use super::recover::Task;
use crate::disaster::clients::Clients;
use crate::invariant::{Checked, violated};
use crate::network::node_name;
use crate::trace;

const ORIGINAL: usize = 0;
const COPY: usize = 1;

/// How long both run with the alert. Each would delete within two intervals of reading the marker, and a grace period.
const CONTEST_MS: u64 = 7_000;

/// How long a batch of deletes may still run after the marker was read.
const BATCH_MS: u64 = 300;

impl World {
    pub(super) fn run_copy(&mut self) -> Checked {
        let original = self.sites[ORIGINAL].nodes.clone();
        self.await_writes(&original)?;
        self.until("objects are uploaded", HEAL_LIMIT_MS, |world| {
            !world.needed_objects(&original).is_empty()
        })?;
        self.alarms.expect_other_history();
        self.alarms.expect_lost_objects();
        let mut needed = self.needed_objects(&original);
        let copy = self.start_copy();
        self.until("a copy and its original both alert", HEAL_LIMIT_MS, |world| {
            world.is_contested(&original) && world.is_contested(&copy)
        })?;
        self.pass(BATCH_MS)?;
        // The original could not know of the copy before that had started.
        let stored = self.stored_objects();
        needed.extend(self.needed_objects(&copy));
        self.sites[COPY].clients.ledger.borrow_mut().has_lost_objects = !needed.is_subset(&stored);
        self.pass(CONTEST_MS)?;
        if let Some(key) = stored.difference(&self.stored_objects()).next() {
            return Err(violated("nobody deletes in a contested folder", key));
        }
        if self.rng.chance(30) {
            self.count("claimed-folder", 1);
            self.stop_clients(COPY)?;
            copy.iter().for_each(|node| self.stop(*node, false));
            self.sites.pop();
            return self.claim_folder(ORIGINAL);
        }
        let mut task = Task {
            site: COPY,
            survivors: copy,
            ..Task::default()
        };
        task.request.as_copy = true;
        self.recover(&task)
    }

    /// Takes snapshots of all volumes at once, and starts machines on them. Returns their numbers.
    fn start_copy(&mut self) -> Vec<usize> {
        let count = self.machines.len();
        let copy = Vec::from_iter(count + 1..=2 * count);
        trace::line(&format!("a copy starts on {copy:?}"));
        for number in copy.iter().copied() {
            let machine = Rc::new(machine(
                &self.plan,
                number,
                &self.invariants,
                self.tier.as_ref(),
                self.splits.as_ref(),
            ));
            machine.disk.restore(&self.machines[number - count - 1].disk.snapshot());
            self.machines.push(Rc::clone(&machine));
            self.processes.push(Process::Runs);
            let cluster = self.plan.cluster.clone();
            self.sim.host(node_name(number), move || {
                crate::node::run(Rc::clone(&machine), cluster.clone())
            });
        }
        self.links.grow(2 * count);
        let clients = Clients {
            ledger: self.sites[ORIGINAL].clients.ledger.clone(),
            ..Clients::default()
        };
        self.add_site(copy.clone(), clients);
        copy
    }

    /// Whether any of these nodes says that another cluster uses its folder.
    pub(super) fn is_contested(&self, nodes: &[usize]) -> bool {
        let mut tiers = nodes.iter().filter_map(|node| self.admin(*node)?.tier.own_tier());
        tiers.any(|tier| tier.is_contested)
    }

    /// Takes the folder back once the other cluster has stopped, if it is contested.
    pub(super) fn claim_folder(&mut self, site: usize) -> Checked {
        let nodes = self.sites[site].nodes.clone();
        if self.tier.is_none() {
            return Ok(());
        }
        // The other cluster's last marker has yet to be read.
        self.pass(12 * POLL_MS)?;
        let job = self.command(nodes[0], async |admin| {
            admin.overview.status().await;
            admin.tier.claim_tier().await
        });
        match self.finish("a claim ends", job)? {
            Some(Ok(())) => Ok(()),
            failed => Err(violated("a folder can be claimed", format!("{failed:?}"))),
        }
    }

    fn needed_objects(&self, nodes: &[usize]) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for probe in nodes.iter().filter_map(|node| self.probe(*node)) {
            for view in probe.replicas() {
                keys.extend(probe.tier_keys(view.group).unwrap_or_default());
            }
        }
        keys
    }

    fn stored_objects(&self) -> BTreeSet<String> {
        self.tier.iter().flat_map(|tier| tier.objects()).collect()
    }
}
