//! Takes a node away from a cluster with large replicas, disturbs the copies that follow, and waits until all have caught up.

use std::collections::BTreeMap;
use std::rc::Rc;

use weir_admin_api::repair::Erasure;
use weir_cluster::meta::NodeId;

use super::operator::POLL_MS;
use super::{FORM_LIMIT_MS, World};
use crate::bandwidth::Rates;
use crate::fault::Fault;
use crate::invariant::{Checked, Violation, violated};
use crate::large::ballast::Ballast;
use crate::large::sample::{Sample, latest_state, node_id};
use crate::large::watch::{Transfer, Watch};
use crate::large::{Event, Large, REPLACE_AFTER, RESERVE_BYTES, STORED_BYTES};
use crate::network::hide_refusals;
use crate::rng::Rng;
use crate::trace;

/// Time limit for each wait for copies. They take less than a minute.
const COPY_LIMIT_MS: u64 = 180_000;

/// The load writes several times `keep_log_bytes` in this time, and about a tenth of the stores.
const SHORT_ABSENCE_MS: u64 = 24_000;

/// After this time, nodes have measured their filled stores, and purged their logs as far as they will.
const AFTER_FILL_MS: u64 = 12_000;

/// How long nodes without room are tempted to rebuild replicas.
const NO_ROOM_MS: u64 = 20_000;

/// What a nearly full disk has free beside its reserve: enough for the load while that lasts, but not for a store.
const SPARE_BYTES: u64 = 4 << 20;

/// How long a disk that fills during a copy stays so.
const FULL_MS: u64 = 15_000;

/// A killed process starts again within this time.
const RESTART_MS: u64 = 2_500;

/// A replica that keeps up is at most this far behind its group.
const MAX_LAG_MS: u64 = 1_000;

/// Time limit for a transfer of leadership to show.
const TRANSFER_LIMIT_MS: u64 = 5_000;

impl World {
    /// Stages a case, with the event of the seed.
    pub(super) fn large(&mut self, case: Large) -> Checked {
        let nodes = Vec::from_iter(1..=self.machines.len());
        self.await_settled(&nodes)?;
        self.until("all nodes are ready", FORM_LIMIT_MS, |world| {
            Sample::of(&world.machines).are_all_ready()
        })?;
        let state = latest_state(&self.machines);
        let ballast = Rc::new(Ballast::new(&state, nodes.clone(), Rng::new(self.rng.draw())));
        let absent = self.leave(case, &ballast)?;
        let load = self.script.jobs.start(Rc::clone(&ballast).run());
        self.begun.insert(format!("large-{}", case.name()), 1);
        let event = Event::of(self.plan.seed);
        match case {
            Large::ShortAbsence => self.return_soon(absent, event)?,
            Large::LongAbsence => {
                self.tell_watch(|watch| watch.expect_copies(absent));
                self.bring_back(absent);
                self.disturb_copy(event, &ballast)?;
            }
            Large::Any | Large::LostDisk => {
                self.replace_disk(absent)?;
                self.disturb_copy(event, &ballast)?;
            }
            Large::DeadNode => {
                let delay_ms = REPLACE_AFTER.as_millis() as u64 + self.rng.between(2_000, 8_000);
                self.pass(delay_ms)?;
                self.replace_disk(absent)?;
                self.disturb_copy(event, &ballast)?;
            }
            Large::NoRoom => {
                let lasts_ms = REPLACE_AFTER.as_millis() as u64 + NO_ROOM_MS;
                for node in self.spare_nodes() {
                    self.begin(&Fault::Full(node, RESERVE_BYTES + SPARE_BYTES), lasts_ms);
                }
                self.pass(lasts_ms)?;
                self.replace_disk(absent)?;
                self.disturb_copy(event, &ballast)?;
            }
        }
        self.await_caught_up()?;
        // The moves that balance the nodes, and an erasure of all stores, would take minutes more.
        self.set_rates(Rates::default());
        self.await_settled(&nodes)?;
        self.watch.take().map_or(Ok(()), Watch::finish)?;
        ballast.stop();
        self.finish("the steady load ends", load)?;
        if event == Event::Erasure {
            self.erase()?;
        }
        Ok(())
    }

    /// Fills the stores and stops a node that has most replicas. Returns that node. The checks run from then on.
    fn leave(&mut self, case: Large, ballast: &Rc<Ballast>) -> Result<usize, Violation> {
        // That spares the simulation the minutes in which the load would write as much.
        self.set_rates(Rates::default());
        let first_bytes = match case {
            Large::LongAbsence => STORED_BYTES / 8,
            _ => STORED_BYTES,
        };
        self.fill(ballast, first_bytes)?;
        let state = latest_state(&self.machines);
        let loads = state.loads();
        let load = |node: &usize| node_id(&state, *node).and_then(|id| loads.get(&id).copied());
        let mut others = Vec::from_iter(1..=self.machines.len());
        let most = others.iter().filter_map(load).max();
        let candidates = Vec::from_iter(others.iter().copied().filter(|node| load(node) == most));
        let absent = *self.rng.pick(&candidates);
        others.retain(|node| *node != absent);
        ballast.direct(others);
        self.alarms.expect_errors();
        let loses_power = self.rng.chance(50);
        self.stop(absent, loses_power);
        trace::line(&format!("n{absent} leaves: {case:?}; {}", self.describe()));
        if case == Large::LongAbsence {
            self.fill(ballast, STORED_BYTES)?;
        }
        self.set_rates(self.plan.rates);
        let mut wires = BTreeMap::new();
        for sender in 1..=self.machines.len() {
            for receiver in 1..=self.machines.len() {
                wires.insert((sender, receiver), self.wire(sender, receiver));
            }
        }
        self.watch = Some(Watch::new(&self.machines, wires, ballast, absent));
        Ok(absent)
    }

    fn fill(&mut self, ballast: &Rc<Ballast>, bytes: u64) -> Checked {
        let job = self.script.jobs.start(Rc::clone(ballast).fill(bytes));
        self.finish("the stores are filled", job)?;
        self.pass(AFTER_FILL_MS)
    }

    /// The nodes that lack a replica of some group, and so could take one.
    fn spare_nodes(&self) -> Vec<usize> {
        let state = latest_state(&self.machines);
        let loads = state.loads();
        let is_spare = |id: NodeId| loads.get(&id).is_some_and(|load| *load < state.groups().len());
        let nodes = 1..=self.machines.len();
        nodes
            .filter(|node| node_id(&state, *node).is_some_and(is_spare))
            .collect()
    }

    fn tell_watch(&mut self, tell: impl FnOnce(&mut Watch)) {
        if let Some(watch) = &mut self.watch {
            tell(watch);
        }
    }

    fn bring_back(&mut self, node: usize) {
        trace::line(&format!("n{node} returns"));
        self.tell_watch(Watch::note_return);
        self.start(node);
    }

    fn replace_disk(&mut self, node: usize) -> Checked {
        self.machines[node - 1].disk.wipe();
        self.pass(1_000)?;
        self.bring_back(node);
        Ok(())
    }

    /// There is no copy to disturb. Instead, the node that has the missed entries changes or restarts.
    fn return_soon(&mut self, absent: usize, event: Event) -> Checked {
        self.pass(SHORT_ABSENCE_MS / 2)?;
        match event {
            Event::LeaderChange | Event::Split | Event::BrokenLinks => self.change_leaders(absent)?,
            Event::SourceKilled | Event::ReceiverKilled => self.kill(absent % self.machines.len() + 1),
            Event::Nothing | Event::Erasure | Event::DiskFills => {}
        }
        self.pass(SHORT_ABSENCE_MS / 2)?;
        self.bring_back(absent);
        Ok(())
    }

    /// Waits until a copy is more than half done, and lets the event happen.
    fn disturb_copy(&mut self, event: Event, ballast: &Rc<Ballast>) -> Checked {
        let advanced = |world: &Self| world.watch.as_ref().and_then(Watch::advanced_transfer);
        self.until("a copy makes progress", COPY_LIMIT_MS, |world| {
            advanced(world).is_some()
        })?;
        let Some(Transfer { source, receiver }) = advanced(self) else {
            return Ok(());
        };
        trace::line(&format!("{event:?} during the copy from n{source} to n{receiver}"));
        self.begun.insert(format!("copy-{}", event.name()), 1);
        self.tell_watch(|watch| watch.note_event(event));
        match event {
            Event::Nothing => {}
            Event::BrokenLinks => self.break_links(receiver)?,
            Event::LeaderChange => self.change_leaders(receiver)?,
            Event::SourceKilled => self.kill(source),
            Event::ReceiverKilled => self.kill(receiver),
            Event::Split => self.split_once(source)?,
            Event::Erasure => self.begin_erasure(source, ballast)?,
            Event::DiskFills => self.begin(&Fault::Full(receiver, RESERVE_BYTES + SPARE_BYTES), FULL_MS),
        }
        Ok(())
    }

    fn kill(&mut self, node: usize) {
        let ends_ms = self.now_ms + RESTART_MS;
        self.tell_watch(|watch| watch.note_outage(node, ends_ms));
        let fault = match self.rng.chance(50) {
            true => Fault::Kill(vec![node]),
            false => Fault::PowerLoss(vec![node], 0),
        };
        self.begin(&fault, 0);
    }

    /// Cuts a node off from the others, for less than [`REPLACE_AFTER`].
    fn break_links(&mut self, node: usize) -> Checked {
        let lasts_ms = self.rng.between(1_000, 8_000);
        let ends_ms = self.now_ms + lasts_ms;
        self.tell_watch(|watch| watch.note_outage(node, ends_ms));
        let others = (1..=self.machines.len()).filter(|other| *other != node).collect();
        hide_refusals(true);
        self.begin(&Fault::Partition(vec![node], others), lasts_ms);
        self.pass(lasts_ms)?;
        hide_refusals(false);
        Ok(())
    }

    /// Asks for another leader in each group of streams, but not for the node `except`. At least one must take over.
    fn change_leaders(&mut self, except: usize) -> Checked {
        let state = latest_state(&self.machines);
        let before = self.leaders();
        for leader in before.iter().filter(|leader| leader.group != 0) {
            let group = leader.group;
            let from = leader.node as usize;
            for to in (1..=self.machines.len()).filter(|node| ![from, except].contains(node)) {
                let Some(id) = node_id(&state, to) else { continue };
                let job = self.command(from, async move |admin| admin.leaders.transfer(group, id.0).await);
                let told = self.finish("a transfer of leadership ends", job)?;
                trace::line(&format!("n{to} is to lead group {group}: {told:?}"));
                if matches!(told, Some(Ok(()))) {
                    break;
                }
            }
        }
        self.until("a leader changes", TRANSFER_LIMIT_MS, |world| {
            world.leaders().iter().any(|leader| !before.contains(leader))
        })
    }

    /// Asks for one more group, until the cluster agrees.
    fn split_once(&mut self, node: usize) -> Checked {
        let groups = self.groups() + 1;
        self.insist("a split is accepted", |world| {
            let job = world.command(node, async move |admin| admin.splits.split_to(groups).await);
            let told = world.finish("a request for a split ends", job)?;
            trace::line(&format!("the cluster is to have {groups} groups: {told:?}"));
            Ok(matches!(told, Some(Ok(_))))
        })?;
        self.until("the split ends", COPY_LIMIT_MS, |world| world.groups() == groups)
    }

    /// Deletes a stream, and begins to erase it from all files.
    fn begin_erasure(&mut self, node: usize, ballast: &Rc<Ballast>) -> Checked {
        let job = self.script.jobs.start(Rc::clone(ballast).delete_one());
        self.finish("a stream is deleted", job)?;
        self.poll_erasure(node, None).map(drop)
    }

    /// Runs an erasure to its end. One that was begun during a copy may have failed, as a node was lost.
    fn erase(&mut self) -> Checked {
        let mut id = None;
        self.insist("an erasure completes", |world| {
            let progress = world.poll_erasure(1, id)?;
            id = Some(progress.id);
            Ok(progress.state == "complete")
        })
    }

    /// Without an `id`, begins an erasure.
    fn poll_erasure(&mut self, node: usize, id: Option<u64>) -> Result<Erasure, Violation> {
        let job = self.command(node, async move |admin| admin.jobs.erase(id).await);
        let progress = self.finish("an erasure shows its progress", job)?;
        trace::line(&format!("{progress:?}"));
        progress.ok_or_else(|| violated("an erasure begins", "its node has ended".to_owned()))
    }

    /// Repeats an operator's attempt until it succeeds.
    fn insist(&mut self, what: &'static str, mut attempt: impl FnMut(&mut Self) -> Result<bool, Violation>) -> Checked {
        let end_ms = self.now_ms + COPY_LIMIT_MS;
        while !attempt(self)? {
            if self.now_ms >= end_ms {
                return Err(self.overdue(what, COPY_LIMIT_MS));
            }
            self.pass(2 * POLL_MS)?;
        }
        Ok(())
    }

    /// Waits until all groups have their voters, and these keep up with the load.
    fn await_caught_up(&mut self) -> Checked {
        self.until("every replica catches up under load", COPY_LIMIT_MS, |world| {
            world.watch.as_ref().is_some_and(Watch::is_whole)
        })?;
        trace::line("all groups are whole");
        self.insist("every replica keeps up with the load", |world| {
            let earlier = Sample::of(&world.machines);
            world.pass(MAX_LAG_MS)?;
            Ok(Sample::of(&world.machines).have_voters_reached(&earlier))
        })
    }
}
