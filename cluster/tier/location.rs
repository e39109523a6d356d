//! Decides which bucket is the right one.
//!
//! A group records the URL with its first object, and clears it with the last. While no group has one, the URL of most nodes
//! counts. A node with another URL uploads and deletes nothing, so the objects are never split over two places.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};

use tokio::sync::watch;
use weir_meta::MetaState;
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::tier::{self, BucketState};

use super::group::states;
use super::server::ObjectKey;
use super::{GroupTier, Tier, TierError};
use crate::control::{Commands, Survey, in_use};
use crate::group::Group;
use crate::lease::Leases;
use crate::replicas::ReplicaManager;

/// All nodes may have the same wrong endpoint, which looks like a bucket that has lost everything.
pub(super) const NO_OBJECTS: &str =
    "this node has found none of the cluster's objects, so uploads wait: check AWS_ENDPOINT_URL before you repair";

/// Access to the other nodes' reports, and to this node's groups.
pub(crate) struct Cluster {
    pub(crate) survey: Arc<Survey>,
    pub(crate) states: watch::Receiver<Arc<MetaState>>,
    pub(crate) manager: Weak<ReplicaManager>,
    pub(crate) commands: Weak<Commands>,
    pub(crate) leases: Arc<Leases>,
}

/// The right value of `tier_url`, by the nodes' reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Location {
    /// The groups have their objects there. Several only while they are being relocated.
    Recorded(BTreeSet<String>),
    /// No group has recorded one, and most nodes have this URL.
    Majority(String),
    Undecided,
}

impl Location {
    /// `nodes` is the number of nodes, including those without a report.
    pub(crate) fn of(reports: &BTreeMap<u64, pb::TierReport>, nodes: usize) -> Self {
        let recorded = crate::control::newest_tiers(reports.values())
            .into_values()
            .map(|group| group.location.clone());
        let recorded: BTreeSet<String> = recorded.filter(|url| !url.is_empty()).collect();
        if recorded.is_empty() {
            majority(reports, nodes).map_or(Self::Undecided, Self::Majority)
        } else {
            Self::Recorded(recorded)
        }
    }

    /// Whether a group without objects may begin to use `url`.
    pub(crate) fn allows(&self, url: &str) -> bool {
        match self {
            Self::Recorded(urls) => urls.iter().eq([url]),
            Self::Majority(majority) => majority == url,
            Self::Undecided => false,
        }
    }

    /// The URL, if there is one.
    pub(crate) fn url(&self) -> Option<&String> {
        match self {
            Self::Recorded(urls) => urls.first(),
            Self::Majority(url) => Some(url),
            Self::Undecided => None,
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recorded(urls) => write!(f, "the cold tier is at {}", Vec::from_iter(urls.clone()).join(" and ")),
            Self::Majority(url) => write!(f, "most nodes have {url}"),
            Self::Undecided => f.write_str("uploads need the same one on most nodes"),
        }
    }
}

fn majority(reports: &BTreeMap<u64, pb::TierReport>, nodes: usize) -> Option<String> {
    let urls = || reports.values().map(|report| &report.url).filter(|url| !url.is_empty());
    urls()
        .find(|url| urls().filter(|other| other == url).count() * 2 > nodes)
        .cloned()
}

impl Tier {
    /// The latest reports of all nodes that have one, and how many nodes there are.
    pub(crate) fn reports(&self) -> (BTreeMap<u64, pb::TierReport>, usize) {
        let Some(Cluster { survey, states, .. }) = self.cluster.get() else {
            return (BTreeMap::new(), 0);
        };
        let others = survey.latest().into_iter();
        let others = others.filter_map(|(node, response)| Some((node, response.tier?)));
        let own = self.report().map(|report| (survey.node(), report));
        (others.chain(own).collect(), in_use(&states.borrow()).count())
    }

    pub(super) fn nodes_in_use(&self) -> Vec<u64> {
        let state = self.cluster.get().map(|cluster| Arc::clone(&cluster.states.borrow()));
        state.map_or_else(Vec::new, |state| in_use(&state).map(|(node, _)| node).collect())
    }

    /// Surveys the nodes, and returns [`Self::reports`].
    pub(super) async fn current_reports(&self) -> (BTreeMap<u64, pb::TierReport>, usize) {
        if let Some(Cluster { survey, states, .. }) = self.cluster.get() {
            let state = Arc::clone(&states.borrow());
            survey.round(in_use(&state)).await;
        }
        self.reports()
    }

    /// Fails if the cluster may have objects at another URL than this node's. While that is undecided, any node's may be right.
    pub(crate) async fn require_cluster_url(&self) -> Result<(), TierError> {
        let (reports, nodes) = self.current_reports().await;
        let url = self.client.url();
        let candidates = match Location::of(&reports, nodes) {
            Location::Recorded(urls) => urls,
            Location::Majority(url) => BTreeSet::from([url]),
            Location::Undecided => reports.into_values().map(|report| report.url).collect(),
        };
        let other = candidates.iter().find(|other| !other.is_empty() && **other != url);
        match other {
            Some(other) => Err(TierError::Location(wrong_url(&url, other))),
            None => Ok(()),
        }
    }

    /// The groups that have a replica on this node.
    fn hosted_groups(&self) -> Vec<GroupTier> {
        let Some(manager) = self.cluster.get().and_then(|cluster| cluster.manager.upgrade()) else {
            return Vec::new();
        };
        let groups = manager.groups().into_iter();
        groups
            .filter(|group| group.local().is_some())
            .filter_map(|group| self.of(group))
            .collect()
    }

    /// The objects that this node's replicas need and its bucket lacks, except for those with a recorded loss.
    pub(super) async fn missing_objects(&self) -> Result<Vec<ObjectKey>, TierError> {
        let mut missing = Vec::new();
        for group in self.hosted_groups() {
            missing.extend(group.missing().await?.into_iter().map(|id| (group.id(), id)));
        }
        Ok(missing)
    }

    /// Whether this node's replicas need objects, and its bucket has none of them.
    async fn lacks_all_objects(&self) -> Result<bool, TierError> {
        let mut needs_any = false;
        for group in self.hosted_groups() {
            if !self.client.has_found_object() && group.state().await?.payload_bytes > 0 {
                group.missing().await?;
                needs_any = true;
            }
        }
        Ok(needs_any && !self.client.has_found_object())
    }

    /// The URL that most nodes have now.
    pub(crate) async fn majority_url(&self) -> Option<String> {
        let (reports, nodes) = self.current_reports().await;
        majority(&reports, nodes)
    }

    /// Whether this node lacks a group's bucket, and the node of another replica has it.
    pub(crate) fn is_served_by_others(&self, group: &Group) -> bool {
        let (reports, nodes) = self.reports();
        let location = Location::of(&reports, nodes);
        let is_right = |url: &str| location.allows(url);
        let mut others = group
            .other_replicas()
            .into_iter()
            .filter_map(|(_, node)| reports.get(&node));
        let serves = |report: &pb::TierReport| report.problem.is_empty() || report.stops_only_uploads;
        let lacks_bucket =
            !is_right(&self.client.url()) || self.has_wrong_server() || self.verifications.problem().is_some();
        lacks_bucket && others.any(|report| is_right(&report.url) && serves(report))
    }
}

impl GroupTier {
    /// Fails unless this node's bucket is the one that has the group's objects, or the group has none. If that is not recorded,
    /// but a listing shows it, records it.
    pub(super) async fn require_location(&self) -> Result<(), TierError> {
        let url = self.tier.client.url();
        let id = self.id();
        let (state, bucket) = self.states().await?;
        let is_accepted = !self.has_bucket_state() && self.tier.accepted.lock().contains(&id);
        let result = if state.objects == 0 || bucket.location == url || is_accepted {
            Ok(())
        } else {
            self.accept_location().await
        };
        match &result {
            Ok(()) => {
                self.tier.rejected.lock().remove(&id);
            }
            Err(TierError::Location(reason)) => {
                let previous = self.tier.rejected.lock().insert(id, reason.clone());
                if previous.is_none() {
                    // Only a warning: after a bucket was copied, this lasts until the groups have found their objects.
                    tracing::warn!(group = id, cause = reason, "this node's tier_url is not accepted");
                }
            }
            Err(_) => {}
        }
        result
    }

    async fn accept_location(&self) -> Result<(), TierError> {
        let url = self.tier.client.url();
        let read = |store: &dyn weir_storage::Storage| Ok((states(store)?, tier::live_objects(store, usize::MAX)?));
        let ((state, BucketState { location, .. }), live) = self.group.read_after_barrier(read).await?;
        if state.objects == 0 || location == url {
            return Ok(());
        }
        let (reports, nodes) = self.tier.current_reports().await;
        let is_majority = majority(&reports, nodes).as_ref() == Some(&url);
        if !location.is_empty() && !is_majority {
            return Err(TierError::Location(wrong_url(&url, &location)));
        }
        let listed = self.list().await?;
        let found = live.iter().filter(|id| listed.contains(id)).count();
        let has_all_live = found == live.len();
        let listed_count = listed.len();
        let unknown = self.unknown_among(listed).await?;
        let has_indexed = listed_count > unknown.len();
        let is_used_by_other_groups =
            matches!(Location::of(&reports, nodes), Location::Recorded(urls) if urls.contains(&url));
        let has_objects = if location.is_empty() {
            // A group of version 5 may have lost some of its objects.
            (found > 0 && has_all_live) || (is_majority && (found > 0 || live.is_empty()))
        } else {
            has_all_live && (has_indexed || is_used_by_other_groups)
        };
        if !has_objects {
            // During a slow listing, another leader may have replaced the objects.
            let (_, live_now) = self.group.read_after_barrier(read).await?;
            if live_now != live {
                return Err(Fault::Unavailable("the group's objects changed while they were listed").into());
            }
            let advice = if location.is_empty() {
                format!("none of the objects is at {url}: set tier_url to the bucket that has them")
            } else {
                wrong_url(&url, &location)
            };
            return Err(TierError::Location(format!(
                "{advice}. If that is lost for good, run `weir cluster tier relocate`"
            )));
        }
        if !self.has_bucket_state() {
            self.tier.accepted.lock().insert(self.id());
            return Ok(());
        }
        tracing::info!(group = self.id(), url, "recording the cold tier's location");
        self.update(|update| update.relocate = true).await?;
        Ok(self.group.read_after_barrier(|_| Ok(())).await?)
    }

    /// Fails unless an upload to this node's bucket keeps all objects in one place. Needs [`Self::require_location`].
    pub(super) async fn allow_upload(&self, is_urgent: bool) -> Result<(), TierError> {
        let (state, _) = self.states().await?;
        if state.objects == 0 {
            let (reports, nodes) = self.tier.current_reports().await;
            let location = Location::of(&reports, nodes);
            if !location.allows(&self.tier.client.url()) {
                return Err(TierError::Location(location.to_string()));
            }
        }
        if !is_urgent && self.tier.lacks_all_objects().await? {
            // The comparison reports whether another node has the objects.
            if self.has_bucket_state() {
                self.tier.confirm_server(self.group.context()).await?;
            }
            return Err(TierError::Location(NO_OBJECTS.to_owned()));
        }
        Ok(())
    }
}

/// The error text of a node whose URL is not the recorded location. Either argument may be empty.
pub(super) fn wrong_url(own: &str, location: &str) -> String {
    match (own, location) {
        (_, "") => "streams are in object storage, but this node has no tier_url".to_owned(),
        ("", _) => format!("streams are in object storage, but this node has no tier_url: set it to {location}"),
        _ => format!("this node's tier_url is {own}, but the cold tier is at {location}: set tier_url to that"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node has a URL, and a replica of one group with a position in the log and a location.
    fn location(nodes: &[(&str, u64, &str)], count: usize) -> Location {
        let report = |(url, applied, location): &(&str, u64, &str)| pb::TierReport {
            url: (*url).to_owned(),
            groups: vec![pb::GroupTier {
                applied: *applied,
                location: (*location).to_owned(),
                ..pb::GroupTier::default()
            }],
            ..pb::TierReport::default()
        };
        Location::of(&(1..).zip(nodes.iter().map(report)).collect(), count)
    }

    #[test]
    fn newest_record_counts_then_majority() {
        let majority = Location::Majority("a".into());
        let recorded = Location::Recorded(["z".into()].into());
        assert_eq!(location(&[("z", 1, ""), ("a", 1, ""), ("a", 1, "")], 3), majority);
        assert_eq!(location(&[("a", 1, ""), ("a", 1, "")], 4), Location::Undecided);
        assert_eq!(
            location(&[("", 1, ""), ("", 1, ""), ("a", 1, "")], 3),
            Location::Undecided
        );
        assert_eq!(location(&[("a", 1, ""), ("a", 1, ""), ("z", 2, "z")], 3), recorded);
        assert_eq!(location(&[("a", 3, ""), ("a", 3, ""), ("z", 2, "z")], 3), majority);
        assert!(recorded.allows("z") && !recorded.allows("a") && !Location::Undecided.allows(""));
    }
}
