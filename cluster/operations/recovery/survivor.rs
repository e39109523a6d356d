//! What a node has to continue from, and its standstill while a recovery is planned.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;
use weir_meta::limits::SLOTS;
use weir_meta::{MetaState, Replica as Assigned};
use weir_proto::control as pb;
use weir_proto::entry::Batch;
use weir_storage::features::split::{Ownership, Phase};

use super::Recoverer;
use crate::base::history::Isolation;
use crate::control::in_use;
use crate::replication::group::{HealthIssue, LocalReplica};
use crate::replication::replicas::built_file;

/// After this time, an attempt has ended, or its driver has vanished.
pub(super) const FREEZE_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause between two inquiries about an interrupted attempt.
const INQUIRY_PAUSE: Duration = Duration::from_secs(1);

/// How many entries at the end of a log are searched for the last write.
const RECENT_ENTRIES: u64 = 16;

impl Recoverer {
    /// Reports what this node has. With an `attempt`, it first stops taking part in the cluster, so that the report stays true.
    pub(super) async fn survey(&self, attempt: Option<u64>, ends: &[pb::LogEnd]) -> Result<pb::Survivor, String> {
        let is_member = self.state().node(self.discovery.node).is_some();
        if is_member && !self.is_open.load(Ordering::Acquire) {
            return Err("it is still opening its replicas".to_owned());
        }
        if let Some(attempt) = attempt {
            if !self.standing().freeze(attempt) {
                return Err("it is paused by another recovery attempt, for at most 30 s".to_owned());
            }
            let standing = Arc::clone(self.standing());
            tokio::spawn(async move {
                tokio::time::sleep(FREEZE_TIMEOUT).await;
                standing.abandon(attempt);
            });
            let saved = self.standing().save_standstill().await;
            saved.map_err(|error| format!("it cannot write to its data directory: {error}"))?;
        }
        let survivor = self.survivor(ends).await;
        survivor.map_err(|error| format!("its log of the meta group cannot be read: {error}"))
    }

    /// Ends the standstill after an interrupted attempt once all nodes show that none has its plan.
    pub(super) async fn resume_after_interruption(self: Arc<Self>) {
        let standing = self.standing();
        let mut changes = standing.changes();
        // An attempt from before this start may still be under way.
        let ended_at = Instant::now() + FREEZE_TIMEOUT;
        loop {
            if !standing.is_interrupted() {
                let _ = changes.changed().await;
                continue;
            }
            let has_ended = Instant::now() >= ended_at;
            let responses = self.discovery.call_all().await.into_values().flatten();
            let state = self.state();
            let mut unknown = BTreeSet::from_iter(in_use(&state).map(|(node, _)| node));
            unknown.remove(&self.discovery.node.0);
            for hello in responses.filter(|hello| hello.cluster == self.discovery.cluster) {
                if hello.history == Some(state.history()) {
                    unknown.remove(&hello.node);
                } else {
                    standing.met_later.notify_one();
                }
            }
            if has_ended && unknown.is_empty() {
                tracing::warn!("the interrupted recovery has changed nothing, so this node resumes normal operation");
                standing.resume();
            }
            tokio::time::sleep(INQUIRY_PAUSE).await;
        }
    }

    async fn survivor(&self, ends: &[pb::LogEnd]) -> io::Result<pb::Survivor> {
        let context = self.manager.context();
        let state = self.discovery.machine.with_whole_log(&self.meta).await?;
        let verdict = self.standing().verdict();
        let history_of = |isolation| {
            let verdict = verdict.as_ref().filter(|verdict| verdict.isolation == isolation);
            verdict.map(|verdict| verdict.history)
        };
        let applied = self.state();
        let mut responding = Vec::from_iter(in_use(&applied).map(|(node, _)| node));
        responding.retain(|node| context.peers.reachability().responds(*node));
        let mut replicas = vec![pb::SurvivingReplica {
            replica: self.meta.id(),
            log: Some(self.meta.recovery.log_report(&ends_of(0, ends)).await),
            is_healthy: true,
            ..pb::SurvivingReplica::default()
        }];
        replicas.extend(self.replicas(ends).await);
        replicas.extend(self.built_replicas(&state, &replicas));
        Ok(pb::Survivor {
            node: context.node,
            description: Some((&self.description).into()),
            newest_version: context.versions.known().newest,
            history: self.standing().history(),
            superseded_by: history_of(Isolation::Superseded).unwrap_or_default(),
            is_rolled_back: history_of(Isolation::RolledBack).is_some(),
            is_interrupted: self.standing().is_interrupted(),
            responding,
            state: state.cluster().map(|_| state.encode().into()).unwrap_or_default(),
            replicas,
            bucket_problem: String::new(),
            tier_url: String::new(),
            rejoining: self.rejoins.recent(),
            last_admitted: applied.nodes().keys().last().map_or(0, |node| node.0),
        })
    }

    /// The replicas that are open, or closed for a repair.
    async fn replicas(&self, ends: &[pb::LogEnd]) -> Vec<pb::SurvivingReplica> {
        let mut reports = Vec::new();
        for group in self.manager.groups() {
            let issue = group.host.health_issue().map(|(_, issue)| issue);
            let mut report = pb::SurvivingReplica {
                group: group.id(),
                is_healthy: !matches!(issue, Some(HealthIssue::Damaged(_) | HealthIssue::Stopped(_))),
                ..pb::SurvivingReplica::default()
            };
            if let Some(local) = group.host.hosted() {
                report.replica = local.replica.id();
                report.log = Some(local.replica.recovery.log_report(&ends_of(group.id(), ends)).await);
                report.written_at = written_at(&local).await.unwrap_or_default();
                report.dropped_slots = dropped_slots(&local.machine.store().ownership());
            } else if let Some(offline) = group.host.offline() {
                report.replica = offline.replica;
                report.is_healthy = false;
            } else {
                continue;
            }
            reports.push(report);
        }
        reports
    }

    /// The stores that a split has built here, of the groups that are not `reported`.
    fn built_replicas(&self, state: &MetaState, reported: &[pb::SurvivingReplica]) -> Vec<pb::SurvivingReplica> {
        let groups = state.groups().iter();
        let assigned = groups.filter_map(|(id, info)| Some((*id, info.replica_on(self.discovery.node)?)));
        let is_built = |group: u64, replica: Assigned| {
            let file = built_file(&self.manager.replica_dir(group, replica.id.0));
            self.manager.options().files.exists(&file).unwrap_or(false)
        };
        let mut built = Vec::new();
        for (group, replica) in assigned.chain(state.reserved()) {
            if reported.iter().all(|report| report.group != group.0) && is_built(group.0, replica) {
                built.push(pb::SurvivingReplica {
                    group: group.0,
                    replica: replica.id.0,
                    is_built: true,
                    is_healthy: true,
                    ..pb::SurvivingReplica::default()
                });
            }
        }
        built
    }
}

fn ends_of(group: u64, ends: &[pb::LogEnd]) -> Vec<u64> {
    let of_group = ends.iter().filter(|end| end.group == group);
    of_group.map(|end| end.index).collect()
}

/// The time of the last command in a replica's log, in milliseconds since 1970.
async fn written_at(local: &LocalReplica) -> Option<u64> {
    let after = local.replica.observer.status().last_log.saturating_sub(RECENT_ENTRIES);
    let mut last = None;
    let visit = |command| {
        let batch = Batch::decode(command)?;
        last = Some(batch.wall.unwrap_or(batch.at));
        Ok(())
    };
    local.replica.recovery.visit_commands(after, visit).await.ok()?;
    last
}

/// One bit for each slot whose streams are gone from a store. Those of a fenced split are refused, but still there.
fn dropped_slots(ownership: &Ownership) -> Bytes {
    let fenced = ownership.split.as_ref().filter(|split| split.phase() == Phase::Fenced);
    let mut bits = Vec::new();
    for slot in (0..SLOTS).filter(|slot| ownership.foreign.contains(*slot)) {
        if fenced.is_none_or(|split| !split.leaving.contains(slot)) {
            let byte = usize::from(slot / 8);
            bits.resize(byte + 1, 0);
            bits[byte] |= 1 << (slot % 8);
        }
    }
    bits.into()
}
