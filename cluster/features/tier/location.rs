//! The URL at which the groups have their objects. The marker decides whether a bucket is the right one; this names it.
//!
//! A group records the URL with its first object, and clears it with the last. While no group has one, the URL of most nodes
//! counts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use weir_proto::control as pb;
use weir_proto::meta::Claim;
use weir_storage::features::tier::{BucketState, State};

use super::group::states;
use super::plan::owner::Evidence;
use super::{Cluster, GroupTier, Tier, TierError};
use crate::control::in_use;

pub(super) const RELOCATE: &str = "If the cold tier's bucket is permanently lost, run `weir cluster tier relocate`";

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
            Self::Undecided => f.write_str("uploads need the same tier_url on most nodes"),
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
            .filter(|group| group.host.local().is_some())
            .filter_map(|group| self.of(group))
            .collect()
    }

    /// Lists the folders of this node's replicas.
    pub(super) async fn evidence(&self) -> Result<Evidence, TierError> {
        let (reports, _) = self.reports();
        let groups = crate::control::newest_tiers(reports.values());
        let mut evidence = Evidence {
            needs_any: groups.values().any(|group| group.payload_bytes > 0),
            ..Evidence::default()
        };
        for group in self.hosted_groups() {
            if group.state().await?.payload_bytes > 0 {
                let inventory = group.inventory().await?;
                evidence.needs_any = true;
                evidence.has_some |= inventory.live.iter().any(|id| inventory.listed.contains(id));
                evidence.lacks_some |= !inventory.missing().is_empty();
            }
        }
        Ok(evidence)
    }

    /// Fails unless most nodes have this node's URL, or have no common one while the objects are at this one. Otherwise two
    /// buckets could take turns with the marker.
    pub(super) async fn require_shared_url(&self) -> Result<(), TierError> {
        let (reports, nodes) = self.current_reports().await;
        let location = majority(&reports, nodes).map_or_else(|| Location::of(&reports, nodes), Location::Majority);
        if location.allows(&self.client.url()) {
            return Ok(());
        }
        Err(TierError::Location(location.to_string()))
    }

    /// The URL that most nodes have now.
    pub(crate) async fn majority_url(&self) -> Option<String> {
        let (reports, nodes) = self.current_reports().await;
        majority(&reports, nodes)
    }

    /// Whether this node lacks a group's bucket, and the node of another replica has it.
    pub(crate) fn is_served_by_others(&self, other_replicas: &[(u64, u64)]) -> bool {
        let (reports, nodes) = self.reports();
        let location = Location::of(&reports, nodes);
        let is_right = |url: &str| location.allows(url);
        let mut others = other_replicas.iter().filter_map(|(_, node)| reports.get(node));
        let serves = |report: &pb::TierReport| report.problem.is_empty() || report.stops_only_uploads;
        let lacks_bucket =
            !is_right(&self.client.url()) || self.has_wrong_bucket() || self.verifications.problem().is_some();
        lacks_bucket && others.any(|report| is_right(&report.url) && serves(report))
    }
}

impl GroupTier {
    /// Fails unless the group has its objects at this node's URL, or has none. Records the URL if they have been copied there.
    pub(super) async fn require_location(&self) -> Result<(), TierError> {
        let url = self.tier.client.url();
        let is_recorded = |(state, bucket): &(State, BucketState)| state.objects == 0 || bucket.location == url;
        if is_recorded(&self.states().await?) {
            return Ok(());
        }
        let current = self.group.reader.read_after_barrier(states).await?;
        if is_recorded(&current) {
            return Ok(());
        }
        // Empty if the objects are from before locations were recorded.
        let location = current.1.location;
        let wrong = || TierError::Location(wrong_url(&url, &location));
        if !location.is_empty() && self.tier.majority_url().await.as_ref() != Some(&url) {
            return Err(wrong());
        }
        self.require_bucket(Claim::NoClaim).await?;
        if !location.is_empty() && !self.inventory().await?.missing().is_empty() {
            return Err(wrong());
        }
        tracing::info!(group = self.id(), url, "recording the cold tier's location");
        self.update(|update| update.relocate = true).await?;
        Ok(self.catch_up().await?)
    }

    /// Fails unless an upload to this node's bucket keeps all objects in one place. Needs [`Self::require_location`].
    pub(super) async fn allow_upload(&self, claim: Claim) -> Result<(), TierError> {
        if self.state().await?.objects == 0 {
            let (reports, nodes) = self.tier.current_reports().await;
            let location = Location::of(&reports, nodes);
            if !location.allows(&self.tier.client.url()) {
                return Err(TierError::Location(location.to_string()));
            }
        }
        self.require_bucket(claim).await
    }
}

/// The error text of a node whose URL is not the recorded location. Either argument may be empty.
pub(super) fn wrong_url(own: &str, location: &str) -> String {
    match (own, location) {
        (_, "") => "streams are in object storage, but this node has no tier_url".to_owned(),
        ("", _) => format!("streams are in object storage, but this node has no tier_url: set it to {location}"),
        _ => format!(
            "this node's tier_url is {own}, but the cold tier is at {location}: set tier_url to that location. \
             {RELOCATE}"
        ),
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
