//! The facts by which a node is judged.

use std::collections::BTreeSet;
use std::time::Duration;

use weir_proto::control as pb;

use super::delays::Delays;
use super::diagnosis::{Cause, Diagnosis, Service};
use super::failures::RecentFailures;

#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    pub(super) local: LocalFacts,
    pub(super) is_stopping: bool,
    /// Whether it has been ready with all its replicas since it was started.
    pub(super) has_started: bool,
    /// Whether that was also so a moment ago.
    pub(super) was_just_complete: bool,
    /// The last diagnosis. It takes less evidence to keep a finding than to make it, so that the status does not flap.
    pub(super) previous: Option<Diagnosis>,
    /// Its typical delays.
    pub(super) delays: Delays,
    /// How often it has found itself sick.
    pub(super) sicknesses: RecentFailures,
    /// All other nodes in use.
    pub(super) peers: Vec<PeerFacts>,
}

impl Facts {
    pub(super) fn had(&self, cause: Cause) -> bool {
        self.previous.as_ref().is_some_and(|diagnosis| diagnosis.has(cause))
    }

    pub(super) fn was_broken(&self, node: u64) -> bool {
        self.previous
            .as_ref()
            .is_some_and(|diagnosis| diagnosis.broken_links.contains(&node))
    }

    pub(super) fn reports(&self) -> impl Iterator<Item = &PeerReport> {
        self.peers.iter().filter_map(|peer| peer.report.as_ref())
    }

    pub(super) fn peer_delays(&self) -> impl Iterator<Item = &Delays> {
        self.reports().map(|report| &report.delays)
    }
}

/// What a node knows without asking others.
#[derive(Debug, Clone, Default)]
pub(crate) struct LocalFacts {
    pub(crate) node: u64,
    /// Why its history or its settings forbid it to serve.
    pub(crate) refusal: Option<&'static str>,
    pub(crate) lacks_auth: bool,
    pub(crate) is_removed: bool,
    pub(crate) is_cordoned: bool,
    pub(crate) is_version_refused: bool,
    pub(crate) is_clock_wrong: bool,
    pub(crate) is_disk_full: bool,
    /// Whether its memory takes the place of that disk.
    pub(crate) is_in_memory: bool,
    /// Whether its disk is so full that it refuses its leaders' writes.
    pub(crate) refuses_entries: bool,
    /// The worst state among the replicas that it should have.
    pub(crate) replicas: ReplicaState,
    /// For each group, the nodes of its replicas.
    pub(crate) placements: Vec<Vec<u64>>,
    /// Whether it depends on another node's leader for one of these replicas.
    pub(crate) has_followers: bool,
    /// Whether it refuses the requests for some group, as most of that group's nodes are silent.
    pub(crate) lacks_a_majority: bool,
    /// The longest time for which it has tried in vain to reach a group's leader.
    pub(crate) without_leader_for: Duration,
}

/// From best to worst.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ReplicaState {
    Current,
    /// It has caught up once, and has been behind for this long.
    Lagging(Duration),
    /// The node is new, and groups still lack the replicas that it is to make up for.
    Awaited,
    /// It has not caught up since it was opened, although its group has a leader.
    Behind,
    Rebuilding,
    OutOfSpace,
    /// It has not heard from a leader since it was opened.
    CatchingUp,
    Diverged,
    Stopped,
    #[default]
    Missing,
}

/// Another node, after a round of pings.
#[derive(Debug, Clone, Default)]
pub(super) struct PeerFacts {
    pub(super) node: u64,
    /// Whether it has missed several pings in a row.
    pub(super) is_silent: bool,
    /// Whether it has responded for so long that all other connections to it had the time to return as well.
    pub(super) is_steady: bool,
    /// Whether it has responded to several pings in a row.
    pub(super) is_back: bool,
    /// Its response in this round.
    pub(super) report: Option<PeerReport>,
}

/// What another node says. Before its first round of pings, it says only whether it reaches this one, and counts as fast.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerReport {
    /// Its worst recent delays.
    pub(super) delays: Delays,
    /// The nodes that it cannot reach.
    pub(crate) silent: BTreeSet<u64>,
    /// The nodes that it does not reach steadily.
    pub(super) unsteady: Option<BTreeSet<u64>>,
    /// This node's outages, as it has seen them. A node does not remember its own crashes.
    pub(super) outages: RecentFailures,
    pub(super) service: Service,
    /// How long ago its disk was at its limit.
    pub(super) disk_limit_age: Option<Duration>,
}

impl PeerReport {
    /// Reads the response to a ping from the node `asker`.
    pub(crate) fn new(hello: &pb::HelloReply, asker: u64) -> Self {
        let disk_limit_age_ms = hello.health.as_ref().and_then(|health| health.disk_limit_age_ms);
        let mut report = Self {
            service: Service::of(hello),
            disk_limit_age: disk_limit_age_ms.map(Duration::from_millis),
            ..Self::default()
        };
        if hello.asker_is_silent {
            report.silent.insert(asker);
        }
        if let Some(progress) = hello.health.as_ref().and_then(|health| health.progress.as_ref()) {
            report.delays = progress.delays.as_ref().map(Delays::from_pb).unwrap_or_default();
            report.silent.extend(&progress.silent);
            report.unsteady = Some(progress.unsteady.iter().copied().collect());
            report.outages = RecentFailures {
                count: progress.asker_outages,
                since_last: Duration::from_millis(progress.asker_recovered_ms),
            };
        }
        report
    }

    pub(super) fn reaches_steadily(&self, node: u64) -> bool {
        self.unsteady.as_ref().is_some_and(|unsteady| !unsteady.contains(&node))
    }
}
