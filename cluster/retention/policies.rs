//! Reads and changes the policies, and keeps all groups' copies equal.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{MissedTickBehavior, interval, timeout};
use weir_protocol::Fault;
use weir_storage::retention::{Command, GroupPolicies, PolicySet, PolicyState, Totals};

use super::ops;
use crate::group::Group;
use crate::limits::{HOUSEKEEPING_INTERVAL, QUOTA_READ_TIMEOUT, SWEPT_PER_COMMAND};
use crate::replicas::Router;
use crate::streams::ClusterStreams;

/// The control path that selects the home group.
const HOME: &str = "policies";

/// Each group's copy of the policies.
#[derive(Default)]
pub(crate) struct Copies(BTreeMap<u64, GroupPolicies>);

impl Copies {
    /// Reads all of them.
    pub(crate) async fn read(router: &Router) -> Result<Self, Fault> {
        router.require_retention()?;
        let groups = router.groups();
        let copies = try_join_all(groups.iter().map(|group| ops::policies(group))).await?;
        Ok(Self(groups.iter().map(|group| group.id()).zip(copies).collect()))
    }

    /// Reads those that respond in time, and keeps what it had of the others.
    async fn refresh(&mut self, groups: &[Arc<Group>]) {
        let copies = join_all(
            groups
                .iter()
                .map(|group| timeout(QUOTA_READ_TIMEOUT, ops::policies(group))),
        )
        .await;
        let copies = groups
            .iter()
            .zip(copies)
            .filter_map(|(group, copy)| Some((group.id(), copy.ok()?.ok()?)));
        self.0.extend(copies);
    }

    fn newest(&self) -> Option<&GroupPolicies> {
        self.0.values().max_by_key(|copy| copy.revision)
    }

    fn revision(&self) -> u64 {
        self.newest().map_or(0, |copy| copy.revision)
    }

    /// The current policies.
    pub(crate) fn current(&self) -> PolicySet {
        self.newest().map(PolicySet::from).unwrap_or_default()
    }

    /// The current policies, with the totals of all groups.
    pub(crate) fn states(&self) -> Vec<PolicyState> {
        let mut states = self.newest().map(|copy| copy.states.clone()).unwrap_or_default();
        for state in &mut states {
            state.used = Totals::default();
            for copy in self.0.values() {
                let found = copy
                    .states
                    .binary_search_by_key(&&state.policy.prefix, |own| &own.policy.prefix);
                let own = found.ok().map(|index| &copy.states[index]);
                state.used += own.map(|own| own.used).unwrap_or_default();
                state.pending |= own.is_none_or(|own| own.pending || own.policy != state.policy);
            }
        }
        states
    }

    /// Installs a revision in all groups. Returns false if a concurrent change has taken its number.
    pub(crate) async fn install(router: &Router, set: &PolicySet) -> Result<bool, Fault> {
        let home = router.control_group(HOME)?;
        if !install(&home, set.clone()).await? {
            return Ok(false);
        }
        let groups = router.groups();
        let others = groups.iter().filter(|group| group.id() != home.id());
        try_join_all(others.map(|group| install(group, set.clone())))
            .await
            .map_err(|_| {
                Fault::Unavailable(
                    "the change is stored, but an unavailable group keeps the old policies until it recovers",
                )
            })?;
        Ok(true)
    }
}

async fn install(group: &Group, set: PolicySet) -> Result<bool, Fault> {
    ops::propose_retention(
        group,
        Command {
            install: Some(set),
            scan: SWEPT_PER_COMMAND,
            ..Command::default()
        },
    )
    .await
}

/// Keeps this node's view of the quotas current, and finishes changes that were interrupted.
pub(crate) async fn follow_policies(streams: Arc<ClusterStreams>) {
    let (router, mut copies) = (&streams.router, Copies::default());
    let mut rounds = interval(HOUSEKEEPING_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        rounds.tick().await;
        let Ok(home) = router.require_retention().and_then(|()| router.control_group(HOME)) else {
            continue;
        };
        let groups = router.groups();
        let local = groups.iter().filter_map(|group| ops::policy_revision(group)).max();
        if local.is_none() {
            copies.refresh(&[home]).await;
        }
        let revision = copies.revision().max(local.unwrap_or(0));
        let is_behind =
            |copies: &Copies, group: &Group| copies.0.get(&group.id()).map_or(0, |copy| copy.revision) < revision;
        // Without quotas and changes, an idle cluster sends nothing for this.
        let has_quotas = copies
            .newest()
            .is_some_and(|copy| copy.states.iter().any(|state| state.policy.has_quota()));
        if has_quotas || groups.iter().any(|group| is_behind(&copies, group)) {
            copies.refresh(&groups).await;
        }
        streams.quotas.update(copies.states());
        let behind = groups
            .iter()
            .filter(|group| copies.revision() >= revision && is_behind(&copies, group));
        // What fails is repeated in the next round.
        join_all(behind.map(|group| timeout(QUOTA_READ_TIMEOUT, install(group, copies.current())))).await;
    }
}
