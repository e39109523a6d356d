//! The cold tier, for operators.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;
use weir_admin_api::tier::Tier;
use weir_budget::Client;
use weir_meta::NodeId;
use weir_proto::control::{self as pb, tier_report::Disk};
use weir_protocol::Consistency;
use weir_storage::features::tier::Command;

use super::{AdminError, AdminInputs, LocalNode};
use crate::base::text;
use crate::control::{Commands, Survey};
use crate::features::streams::ClusterStreams;
use crate::features::tier::{CONTESTED, LOSS_ADVICE, Location, lost_from_pb};
use crate::replication::group::Group;
use crate::replication::replicas::ReplicaManager;

/// How many lost streams the warnings name.
const MAX_LISTED_STREAMS: usize = 10;

/// Adds up the nodes' use of the bucket, and the groups that `includes` accepts. `None` without a report.
fn sum_up(reports: &BTreeMap<u64, pb::TierReport>, includes: impl Fn(&pb::GroupTier) -> bool) -> Option<Tier> {
    let mut status = Tier::default();
    let mut groups = BTreeMap::new();
    for (node, report) in reports {
        if report.url > status.url {
            status.url.clone_from(&report.url);
        }
        if !report.problem.is_empty() {
            status.problems.insert(*node, report.problem.clone());
        }
        status.is_contested |= report.is_contested;
        let traffic = report.traffic.unwrap_or_default();
        let requests = [
            ("get", traffic.gets),
            ("put", traffic.puts),
            ("list", traffic.lists),
            ("delete", traffic.deletes),
        ];
        for (kind, count) in requests {
            *status.requests.entry(kind.to_owned()).or_default() += count;
        }
        status.failures += traffic.failures;
        status.uploaded_bytes += traffic.uploaded_bytes;
        status.downloaded_bytes += traffic.downloaded_bytes;
        for group in report.groups.iter().filter(|group| includes(group)) {
            let latest = groups.entry(group.group).or_insert(group);
            if group.applied > latest.applied {
                *latest = group;
            }
        }
    }
    for group in groups.into_values() {
        status.groups += 1;
        if group.recalls {
            status.recalling_groups += 1;
        }
        status.local_bytes += group.local_bytes;
        status.tiered_bytes += group.payload_bytes;
        status.objects += group.objects;
        status.object_bytes += group.object_bytes;
        status.unknown_objects += group.unknown_objects;
        let losses = group.losses.clone().unwrap_or_default();
        status.lost_bytes += losses.bytes;
        status.lost_streams += losses.streams;
        status
            .lost
            .extend(losses.named.into_iter().map(|lost| lost_from_pb(group.group, lost)));
    }
    let moved_mib = (status.uploaded_bytes + status.downloaded_bytes) >> 20;
    status.requests_per_gib = (status.requests.values().sum::<u64>() << 10).checked_div(moved_mib);
    (!reports.is_empty()).then_some(status)
}

/// The warnings about the bucket's content.
fn content_warnings(tier: &Tier) -> Vec<String> {
    let listed = tier.lost.iter().take(MAX_LISTED_STREAMS);
    let mut warnings = Vec::from_iter(listed.map(|lost| format!("stream {:?}: {}", lost.stream, lost.describe())));
    if tier.lost_bytes > 0 {
        warnings.push(format!(
            "the cold tier has lost {} of {}, which `weir cluster tier lost` lists: {LOSS_ADVICE}",
            text::count(tier.lost_bytes, "byte"),
            text::count(tier.lost_streams, "stream")
        ));
    }
    if tier.is_contested {
        warnings.push(CONTESTED.to_owned());
    }
    if tier.unknown_objects > 0 {
        warnings.push(format!(
            "the cold tier keeps {} of another cluster with this id, such as a copy or this cluster before a \
                 recovery. Once the other cluster is permanently shut down, run `weir cluster tier prune` to delete \
                 its objects",
            text::count(tier.unknown_objects, "object")
        ));
    }
    warnings
}

/// The cold tier's status, its recall, and the repair of its bucket.
pub struct Tiering {
    pub(super) local: Arc<LocalNode>,
    pub(super) commands: Arc<Commands>,
    survey: Arc<Survey>,
    pub(super) manager: Arc<ReplicaManager>,
    streams: Arc<ClusterStreams>,
    pub(crate) cold_tier: Arc<crate::features::tier::Tier>,
    pub(super) node: NodeId,
}

impl Tiering {
    pub(super) fn new(inputs: &AdminInputs, local: &Arc<LocalNode>) -> Arc<Self> {
        Arc::new(Self {
            local: Arc::clone(local),
            commands: Arc::clone(&inputs.reconciler.commands),
            survey: Arc::clone(&inputs.reconciler.survey),
            manager: Arc::clone(&inputs.manager),
            streams: Arc::clone(&inputs.subscriptions.streams),
            cold_tier: Arc::clone(&inputs.repairs.tier),
            node: NodeId(inputs.manager.context().node),
        })
    }

    fn own_tier_report(&self) -> BTreeMap<u64, pb::TierReport> {
        let report = self.cold_tier.report();
        report.map(|report| (self.node.0, report)).into_iter().collect()
    }

    /// The whole cluster's tier, by the latest responses of the other nodes, which [`super::Overview::status`] refreshes. `None` if no
    /// node has a bucket or needs one.
    #[must_use]
    pub fn status(&self) -> Option<Tier> {
        let (reports, nodes) = self.cold_tier.reports();
        let mut status = sum_up(&reports, |_| true)?;
        if let Some(url) = Location::of(&reports, nodes).url() {
            status.url.clone_from(url);
        }
        Some(status)
    }

    /// This node's requests, and the groups that it leads, for its metrics.
    #[must_use]
    pub fn own_tier(&self) -> Option<Tier> {
        // A partitioned leader would count the same data as its successor.
        let is_acknowledged = |group: u64| {
            let local = self.manager.group(group).and_then(|group| group.host.local());
            local.is_some_and(|local| local.replica.observer.is_acknowledged())
        };
        sum_up(&self.own_tier_report(), |group| {
            group.leads && is_acknowledged(group.group)
        })
    }

    pub(super) fn tier_warnings(&self) -> Vec<String> {
        let (reports, count) = self.cold_tier.reports();
        let Some(status) = sum_up(&reports, |_| true) else {
            return Vec::new();
        };
        let location = Location::of(&reports, count);
        let mut warnings = content_warnings(&status);
        let mut others = self.survey.latest();
        // A node that is still opening reports nothing.
        others.retain(|_, surveyed| !surveyed.is_starting || surveyed.settings.is_some() || surveyed.tier.is_some());
        let mut nodes: Vec<u64> = others.into_keys().chain([self.node.0]).collect();
        nodes.sort_unstable();
        let url_of = |node: &u64| reports.get(node).map_or("", |report| &report.url);
        // Without a majority of responses, nodes that agree are not wrong.
        let is_unanimous = location == Location::Undecided && nodes.iter().all(|node| url_of(node) == status.url);
        for node in nodes {
            let report = reports.get(&node);
            let url = url_of(&node);
            // The problem that a node reports already names the right URL.
            let has_problem = report.is_some_and(|report| !report.problem.is_empty());
            if !is_unanimous && !location.allows(url) && !has_problem {
                let setting = if url.is_empty() {
                    "no tier_url".to_owned()
                } else {
                    format!("the tier_url {url}")
                };
                warnings.push(format!(
                    "node {node} has {setting}, but {location}: set the same tier_url on all nodes"
                ));
            }
            let Some(report) = report else { continue };
            if !report.problem.is_empty() {
                warnings.push(format!("node {node} cannot use the cold tier: {}", report.problem));
            }
            let is_recalling = |group: &pb::GroupTier| group.recalls && group.payload_bytes > 0;
            if report.disk() == Disk::Tight && report.groups.iter().any(is_recalling) {
                warnings.push(format!(
                    "the recall from the cold tier is waiting for disk space on node {node}"
                ));
            }
        }
        warnings
    }

    /// Makes every group bring its payload back from the bucket, or upload again.
    ///
    /// # Errors
    /// [`AdminError`]. Some groups may have switched; repeating the call is safe.
    pub async fn set_recalls(&self, recalls: bool) -> Result<(), AdminError> {
        let (reports, _) = self.cold_tier.reports();
        if reports.values().all(|report| report.url.is_empty()) {
            return Err(AdminError::Impossible("no node has a tier_url".to_owned()));
        }
        let switch = |group: Arc<Group>| async move {
            let command = Command {
                set_recalls: Some(recalls),
                ..Command::default()
            };
            group.writer.propose(Client::node(), command).await
        };
        let switch_all = |groups: Vec<Arc<Group>>| try_join_all(groups.into_iter().map(switch));
        let router = &self.streams.router;
        router
            .on_all(Client::node(), Consistency::Linearizable, switch_all)
            .await?;
        Ok(())
    }
}
