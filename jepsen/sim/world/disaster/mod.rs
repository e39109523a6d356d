//! Stages a disaster, acts as the operator, and checks the cluster that comes out of it.
//!
//! | file | what it holds |
//! |---|---|
//! | `loss` | Lost nodes, and those that thaw after the recovery |
//! | `rollback` | Volumes that go back to snapshots |
//! | `copy` | A second cluster from copies of the volumes |
//! | `recover` | The operator's recovery, and kills in each of its steps |

mod copy;
mod loss;
mod recover;
mod rollback;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use tokio::sync::oneshot::Receiver;

use super::operator::POLL_MS;
use super::{END_LIMIT_MS, FORM_LIMIT_MS, HEAL_LIMIT_MS, World};
use crate::disaster::clients::{self, Clients};
use crate::disaster::ledger::{Progress, name};
use crate::disaster::{Disaster, audit};
use crate::invariant::{Checked, violated};
use crate::script::{Phase, takes_writes};
use crate::trace;

/// How long clients continue once the cluster serves again.
const AFTERGLOW_MS: u64 = 1_500;

/// A cluster with its clients.
pub(super) struct Site {
    /// The numbers of its machines.
    nodes: Vec<usize>,
    clients: Rc<Clients>,
}

impl World {
    pub(super) fn disaster(&mut self, disaster: Disaster) -> Checked {
        self.until("the cluster forms", FORM_LIMIT_MS, |world| {
            world.script.phase() == Phase::Load && world.is_well()
        })?;
        self.load_ms = Some(self.now_ms);
        self.add_site(Vec::from_iter(1..=self.machines.len()), Clients::default());
        for elapsed_ms in 0..self.plan.load.as_millis() as u64 {
            self.faults()?;
            if elapsed_ms.is_multiple_of(POLL_MS) {
                let node = 1 + self.rng.below(self.machines.len() as u64) as usize;
                self.scrub(node);
            }
            self.step()?;
        }
        self.heal()?;
        trace::line(&format!("disaster {disaster:?}"));
        self.count(disaster.name(), 1);
        match disaster {
            Disaster::Any | Disaster::Loss => self.lose_nodes(),
            Disaster::Thaw => self.thaw_nodes(),
            Disaster::Rollback => self.roll_back_one(),
            Disaster::Divergence => self.diverge(),
            Disaster::Restore => self.restore_all(),
            Disaster::Copy => self.run_copy(),
        }?;
        (0..self.sites.len()).try_for_each(|site| self.verify(site))
    }

    /// Starts the clients of a cluster.
    fn add_site(&mut self, nodes: Vec<usize>, clients: Clients) {
        clients.nodes.replace(nodes.clone());
        let clients = Rc::new(clients);
        let seed = self.rng.draw();
        self.script.jobs.start(Rc::clone(&clients).run(seed));
        self.sites.push(Site { nodes, clients });
    }

    /// Directs the clients of a cluster to these nodes.
    fn direct_clients(&self, site: usize, nodes: &[usize]) {
        self.sites[site].clients.nodes.replace(nodes.to_vec());
    }

    fn stop_clients(&mut self, site: usize) -> Checked {
        self.direct_clients(site, &[]);
        self.until("the last operations end", END_LIMIT_MS, |world| {
            world.sites[site].clients.busy.get() == 0
        })
    }

    /// Tells the ledgers how far the groups are.
    pub(super) fn note_progress(&self) {
        for site in &self.sites {
            self.add_progress(&site.nodes, &mut site.clients.ledger.borrow_mut().progress);
        }
    }

    fn add_progress(&self, nodes: &[usize], progress: &mut Progress) {
        for probe in nodes.iter().filter_map(|node| self.probe(*node)) {
            let state = probe.meta_state();
            if state.version() > progress.state.version() {
                progress.state = state;
            }
            for view in probe.replicas() {
                let applied = progress.applied.entry(view.group).or_default();
                *applied = view.applied.map_or(0, |id| id.index).max(*applied);
            }
        }
    }

    /// The number of all writes, and of the acknowledged ones.
    pub(super) fn count_writes(&self) -> (u64, u64) {
        let mut counts = (0, 0);
        for site in &self.sites {
            let writes = &site.clients.ledger.borrow().writes;
            counts.0 += writes.len() as u64;
            counts.1 += writes.iter().filter(|write| write.ack.is_some()).count() as u64;
        }
        counts
    }

    /// Counts an event for the report, which shows what the seeds have covered.
    fn count(&mut self, what: &str, times: u64) {
        if times > 0 {
            *self.begun.entry(format!("disaster-{what}")).or_default() += times;
        }
    }

    /// Whether a node is open, and takes part in its cluster.
    fn serves(&self, node: usize) -> bool {
        self.admin(node).is_some_and(|admin| admin.recovery.refusal().is_none())
    }

    /// Lets a time from `least_ms` to `most_ms` pass, in which one split follows the other.
    fn work(&mut self, least_ms: u64, most_ms: u64) -> Checked {
        for _ in 0..self.rng.between(least_ms, most_ms) {
            if let Some(splits) = &self.splits {
                splits.raise_goal(&self.machines);
            }
            self.step()?;
        }
        Ok(())
    }

    /// Starts the part of a node's scrub that compares its replicas with the others. The result says whether all took part.
    fn scrub(&self, node: usize) -> Receiver<bool> {
        let probe = self.probe(node);
        self.command(node, async move |_| {
            let Some(probe) = probe else { return false };
            let views = probe.replicas();
            let compared = join_all(views.iter().map(|view| probe.compare(view.group))).await;
            compared.iter().all(Result::is_ok)
        })
    }

    /// Waits until each of these nodes accepts writes for all groups.
    fn await_writes(&mut self, nodes: &[usize]) -> Checked {
        let probes = Vec::from_iter(nodes.iter().copied().map(|node| takes_writes(move || node)));
        let job = self.script.jobs.start(join_all(probes));
        self.finish("all nodes take writes again", job).map(drop)
    }

    /// Whether these nodes serve, and their replicas have applied the same entries.
    fn is_level(&self, nodes: &[usize]) -> bool {
        let mut applied = BTreeMap::new();
        let views = nodes.iter().filter_map(|node| self.probe(*node));
        let mut views = views.flat_map(|probe| probe.replicas());
        nodes.iter().all(|node| self.serves(*node))
            && views.all(|view| *applied.entry(view.group).or_insert(view.applied) == view.applied)
    }

    /// Checks that a cluster serves, raises no further alarm, has equal replicas, and has all that it owes its clients.
    fn verify(&mut self, site: usize) -> Checked {
        let nodes = self.sites[site].nodes.clone();
        self.direct_clients(site, &nodes);
        self.await_writes(&nodes)?;
        if self.tier.is_some() && self.rng.chance(50) {
            self.stop_clients(site)?;
            self.prune(site)?;
            self.direct_clients(site, &nodes);
        }
        self.pass(AFTERGLOW_MS)?;
        self.stop_clients(site)?;
        self.await_settled(&nodes)?;
        self.until("replicas are level", HEAL_LIMIT_MS, |world| world.is_level(&nodes))?;
        self.check_hashes(&nodes)?;
        self.audit(site)?;
        for node in &nodes {
            let problems = self.admin(*node).map(|admin| admin.local.repair_report().problems);
            if problems.as_ref().is_none_or(|problems| !problems.is_empty()) {
                return Err(violated(
                    "the cluster is healthy again",
                    format!("n{node}: {problems:?}"),
                ));
            }
        }
        self.until("the bucket's folder has one owner", HEAL_LIMIT_MS, |world| {
            !world.is_contested(&nodes)
        })
    }

    /// Deletes the objects of the history that was given up, which lets groups split again. A group that lacks data refuses.
    fn prune(&mut self, site: usize) -> Checked {
        for group in Vec::from_iter(self.latest_state(site).groups().keys().map(|group| group.0)) {
            for node in self.sites[site].nodes.clone() {
                let job = self.command(node, async move |admin| admin.tier.prune_tier(group).await);
                let pruned = self.finish("pruning ends", job)?;
                trace::line(&format!("n{node} prunes group {group}: {pruned:?}"));
                if let Some(Ok(count)) = pruned {
                    self.count("pruned-objects", count);
                    break;
                }
            }
        }
        Ok(())
    }

    fn check_hashes(&self, nodes: &[usize]) -> Checked {
        let mut hashes: BTreeMap<(u64, u64), BTreeSet<u128>> = BTreeMap::new();
        for probe in nodes.iter().filter_map(|node| self.probe(*node)) {
            for view in probe.replicas() {
                let state = probe.state_hash(view.group);
                let (index, hash) = state.map_err(|error| violated("states can be read", error.to_string()))?;
                hashes.entry((view.group, index)).or_default().insert(hash);
            }
        }
        match hashes.iter().find(|(_, hashes)| hashes.len() > 1) {
            Some(((group, index), _)) => Err(violated(
                "equal state at equal index",
                format!("group {group} at {index}"),
            )),
            None => Ok(()),
        }
    }

    /// Reads every stream through one node or another, as their states are equal.
    fn audit(&mut self, site: usize) -> Checked {
        let ledger = self.sites[site].clients.ledger.borrow().clone();
        let streams = ledger.streams();
        let nodes = self.sites[site].nodes.clone();
        let reads = streams.iter().copied().zip(nodes.into_iter().cycle());
        let reads = Vec::from_iter(reads.map(|(stream, node)| async move {
            let read = clients::read(node, stream).await;
            read.map_err(|error| violated("streams can be read", format!("{} on n{node}: {error}", name(stream))))
        }));
        let job = self.script.jobs.start(try_join_all(reads));
        let served = self.finish("the last reads end", job)?;
        let served = served.ok_or_else(|| violated("streams can be read", "the clients have ended"))??;
        for (stream, served) in streams.into_iter().zip(served) {
            let lost = audit::check(&ledger, stream, &served)?;
            self.count("lost-writes", lost);
            match served {
                audit::Served::Bytes { earliest: 1.., .. } => self.count("detached-forks", 1),
                audit::Served::Damaged(_) => self.count("damaged-streams", 1),
                _ => {}
            }
        }
        Ok(())
    }

    /// The latest state of the meta group that any node of a cluster has had.
    fn latest_state(&self, site: usize) -> Arc<weir_cluster::meta::MetaState> {
        Arc::clone(&self.sites[site].clients.ledger.borrow().progress.state)
    }
}
