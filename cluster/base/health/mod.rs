//! Whether this node may lead and serve, judged by the progress of its work. `../../README.md` explains the design.
//!
//! | file | contents |
//! |---|---|
//! | `judge` | the pure function from facts to a diagnosis |
//! | `facts` | its input |
//! | `diagnosis` | its output: the node's status, and the causes |
//! | `delays` | how long the stages of the node's work take |
//! | `links` | what pings show about the other nodes |
//! | `failures` | recent failures, and the probation that they cost |
//! | `overload` | a sickness that follows the leadership |
//! | `disk_limit` | a disk with too few operations for the load, which is no sickness |
//! | `tests` | the table of cases |
//!
//! `control/monitor` collects the facts, and `control/handover` acts on the diagnosis.
//!
//! Invariants:
//! - A node is slow only if a majority is much faster. So no delay makes a sole node sick, or all nodes at once.
//!   Storage that hangs is reported all the same, but moves no leadership.
//! - A diagnosis never stops a replica from voting or following, and safety never depends on one.

mod delays;
mod diagnosis;
mod disk_limit;
mod facts;
mod failures;
mod judge;
mod links;
mod overload;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use weir_proto::control as pb;

pub(crate) use self::delays::{Delays, Meters};
pub(crate) use self::diagnosis::{Cause, Diagnosis, Fitness, Service, Status};
pub(crate) use self::disk_limit::{DiskLimits, StoreLoad};
use self::facts::Facts;
pub(crate) use self::facts::{LocalFacts, PeerReport, ReplicaState};
use self::failures::Failures;
pub(crate) use self::judge::hung_sync;
use self::links::Links;
pub(crate) use self::links::Ping;
use self::overload::Overload;

/// How long a running node may take to open a new replica and to catch up, before it counts as not ready.
const NEW_REPLICA_GRACE: Duration = Duration::from_secs(10);

/// A node's measurements, and the latest diagnosis from them.
#[derive(Default)]
pub(crate) struct HealthState {
    inner: Mutex<Inner>,
    /// Read for every request.
    is_stalled: AtomicBool,
    is_cut_off: AtomicBool,
    pub(crate) disk_limits: DiskLimits,
}

#[derive(Default)]
struct Inner {
    meters: Meters,
    links: Links,
    sicknesses: Failures,
    overload: Overload,
    facts: Facts,
    diagnosis: Diagnosis,
    has_started: bool,
    /// When it was last ready with all its replicas, unless it has been found wanting since.
    complete_at: Option<Instant>,
    /// Until its first round of pings, the node knows nothing about its links.
    has_pinged: bool,
    is_client_port_closed: bool,
}

impl Inner {
    fn note_service(&mut self, service: Service) {
        if service != Service::Complete {
            self.complete_at = None;
            return;
        }
        self.has_started = true;
        if self.facts.local.replicas < ReplicaState::Awaited {
            self.complete_at = Some(Instant::now());
        }
    }

    fn note_sickness(&mut self) {
        let is_new = !self.diagnosis.is_sick() && !self.sicknesses.has_just_ended();
        self.overload.note(self.facts.delays, is_new);
        if is_new {
            self.sicknesses.add();
        } else {
            self.sicknesses.prolong();
        }
    }
}

impl HealthState {
    /// Judges the node by these facts and by the last round of pings.
    pub(crate) fn update(&self, local: LocalFacts) -> Diagnosis {
        self.update_diagnosis(|facts| facts.local = local)
    }

    /// Records that the node is shutting down.
    pub(crate) fn stop(&self) {
        self.update_diagnosis(|facts| facts.is_stopping = true);
    }

    /// Records whether the process around this node accepts clients. That is reported to the other nodes, but is no part of the
    /// diagnosis, as the process waits for the diagnosis before it listens.
    pub(crate) fn set_client_port_open(&self, is_open: bool) {
        self.inner.lock().is_client_port_closed = !is_open;
    }

    /// The only place where the status changes.
    fn update_diagnosis(&self, change: impl FnOnce(&mut Facts)) -> Diagnosis {
        let mut inner = self.inner.lock();
        change(&mut inner.facts);
        inner.facts.sicknesses = inner.sicknesses.recent();
        inner.facts.previous = Some(inner.diagnosis.clone());
        inner.facts.has_started = inner.has_started;
        inner.facts.was_just_complete = inner.complete_at.is_some_and(|at| at.elapsed() < NEW_REPLICA_GRACE);
        let diagnosis = judge::judge(&inner.facts);
        if inner.has_started && diagnosis.is_sick() {
            inner.note_sickness();
        }
        inner.note_service(diagnosis.service);
        let status = diagnosis.status();
        self.is_stalled.store(status == Status::Stalled, Ordering::Relaxed);
        self.is_cut_off.store(status == Status::CutOff, Ordering::Relaxed);
        let previous = std::mem::replace(&mut inner.diagnosis, diagnosis.clone());
        drop(inner);
        diagnosis.log_transition(&previous);
        diagnosis
    }

    pub(crate) fn note_ping(&self, ping: &Ping) {
        self.inner.lock().links.note_ping(ping);
        if let Some(age) = ping.response.as_ref().and_then(|(_, report)| report.disk_limit_age) {
            self.disk_limits.note(ping.node, age);
        }
    }

    /// Ends a round of pings to all other nodes. `delays` are this node's own from when it began, as the others' are from then.
    pub(crate) fn note_round(&self, delays: Delays, pings: Vec<Ping>) {
        let mut inner = self.inner.lock();
        inner.facts.delays = delays;
        inner.facts.peers = inner.links.note_round(pings);
        inner.has_pinged = true;
    }

    /// Records that another node has announced its shutdown, which then does not count as a failure.
    pub(crate) fn note_stopping(&self, node: u64) {
        self.inner.lock().links.note_stopping(node);
    }

    pub(crate) fn with_meters<T>(&self, access: impl FnOnce(&mut Meters) -> T) -> T {
        access(&mut self.inner.lock().meters)
    }

    /// The delays by which this node is judged.
    pub(crate) fn typical_delays(&self) -> Delays {
        let inner = self.inner.lock();
        inner.meters.typical(&inner.links)
    }

    /// The latest round trip to each node that responds.
    pub(crate) fn round_trips(&self) -> BTreeMap<u64, Duration> {
        let inner = self.inner.lock();
        let windows = inner.links.round_trips();
        windows.map(|(node, window)| (node, window.last())).collect()
    }

    pub(crate) fn diagnosis(&self) -> Diagnosis {
        self.inner.lock().diagnosis.clone()
    }

    /// Whether the node has not been ready with all its replicas since it was started.
    pub(crate) fn is_starting(&self) -> bool {
        !self.inner.lock().has_started
    }

    /// Whether the balancer may give groups to this node.
    pub(crate) fn may_lead(&self) -> bool {
        let inner = self.inner.lock();
        inner.has_started && inner.diagnosis.may_lead()
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off.load(Ordering::Relaxed)
    }

    /// Whether pings between this node and another one fail, in either direction.
    pub(crate) fn has_failing_link(&self) -> bool {
        let inner = self.inner.lock();
        let own = inner.facts.local.node;
        let mut reports = inner.facts.peers.iter().map(|peer| peer.report.as_ref());
        reports.any(|report| report.is_none_or(|report| report.silent.contains(&own)))
    }

    /// Whether any node's syncs are slow. Idle nodes then try their own disks, so that there is something to compare with.
    pub(crate) fn wants_trial_sync(&self) -> bool {
        let inner = self.inner.lock();
        let mut others = inner.facts.peer_delays();
        inner.meters.has_slow_sync() || others.any(|delays| delays.sync >= judge::SLOW_SYNC)
    }

    /// What this node tells the node `asker`.
    pub(crate) fn report(&self, asker: u64) -> pb::HealthReport {
        let inner = self.inner.lock();
        let diagnosis = &inner.diagnosis;
        let finding = diagnosis.main_finding();
        let outages = inner.links.outages_of(asker);
        let delays = inner.overload.reported(inner.meters.worst(&inner.links));
        let progress = || pb::Progress {
            delays: Some(delays.to_pb()),
            silent: inner.links.silent(),
            unsteady: inner.links.unsteady(),
            asker_outages: outages.count,
            asker_recovered_ms: delays::millis(outages.since_last),
        };
        pb::HealthReport {
            status: diagnosis.status().name().to_owned(),
            cause: finding.map(|finding| finding.cause.name().to_owned()),
            detail: finding.map(|finding| finding.detail.clone()),
            is_ready: diagnosis.why_not_ready().is_none(),
            may_lead: inner.has_started && diagnosis.may_lead(),
            fitness: diagnosis.fitness() as u32,
            progress: inner.has_pinged.then(progress),
            refuses_entries: inner.facts.local.refuses_entries,
            service: Some(diagnosis.service as u32),
            disk_limit_age_ms: self.disk_limits.age(inner.facts.local.node).map(delays::millis),
            is_client_port_closed: inner.is_client_port_closed,
        }
    }
}
