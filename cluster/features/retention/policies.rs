//! Reads and changes the policies, and keeps all groups' copies equal.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use weir_budget::Client;
use weir_consensus::raft::next_round;
use weir_protocol::reason::FaultReason;
use weir_protocol::{Consistency, Fault};
use weir_storage::features::retention::{GroupPolicies, PolicyState, Totals};

use super::ops::{self, install};
use crate::base::limits::{HOUSEKEEPING_INTERVAL, MAINTENANCE_PAUSE, QUOTA_READ_TIMEOUT, REROUTE_PAUSE};
use crate::features::streams::ClusterStreams;
use crate::replication::group::Group;
use crate::replication::replicas::Router;
use crate::replication::replicas::totals::{ByGroup, Round, SplitWatch};

/// Each group's copy of the policies.
#[derive(Default)]
pub(crate) struct Copies {
    by_group: BTreeMap<u64, GroupPolicies>,
}

impl Copies {
    /// Reads the copies of all groups.
    pub(crate) async fn read(router: &Router) -> Result<Self, Fault> {
        let read = |group: Arc<Group>| async move { Ok::<_, Fault>((group.id(), ops::policies(&group).await?)) };
        let copies = router.on_all(Client::node(), Consistency::Linearizable, |groups| {
            try_join_all(groups.into_iter().map(read))
        });
        Ok(Self {
            by_group: copies.await?.into_iter().collect(),
        })
    }

    /// Reads the copies of `groups` again. Keeps the old copy of a group that does not respond in time.
    async fn refresh(&mut self, router: &Router, groups: &[Arc<Group>]) -> Round<GroupPolicies> {
        let read = |group: Arc<Group>, table_version| async move { ops::policy_totals(&group, table_version).await };
        let round = Round::read(router, groups, read).await;
        self.by_group.extend(round.responses.iter().cloned());
        round
    }

    fn newest(&self) -> Option<&GroupPolicies> {
        self.by_group.values().max_by_key(|copy| copy.revision)
    }

    fn revision(&self) -> u64 {
        self.newest().map_or(0, |copy| copy.revision)
    }

    /// The current policies.
    pub(crate) fn current(&self) -> GroupPolicies {
        self.newest().cloned().unwrap_or_default()
    }

    /// The current policies, with the totals of all groups.
    pub(crate) fn states(&self) -> Vec<PolicyState> {
        self.states_with(self.by_group.values())
    }

    /// The current policies, with the totals of these copies.
    fn states_with<'a>(&self, counted: impl Iterator<Item = &'a GroupPolicies> + Clone) -> Vec<PolicyState> {
        let mut states = self.newest().map(|copy| copy.states.clone()).unwrap_or_default();
        for state in &mut states {
            state.used = Totals::default();
            for copy in counted.clone() {
                let index = copy
                    .states
                    .binary_search_by_key(&&state.policy.prefix, |in_group| &in_group.policy.prefix);
                let in_group = index.ok().map(|index| &copy.states[index]);
                state.used += in_group.map(|in_group| in_group.used).unwrap_or_default();
                state.pending |= in_group.is_none_or(|in_group| in_group.pending || !in_group.is_same(state));
            }
        }
        states
    }

    /// Installs a revision in all groups. Returns false if a concurrent change has taken its number.
    pub(crate) async fn install(router: &Router, set: &GroupPolicies) -> Result<bool, Fault> {
        let home = router.control_group(weir_meta::POLICIES_PATH)?;
        let slot = weir_protocol::slot::of_control_path(weir_meta::POLICIES_PATH);
        let is_installed = router
            .on_slot(slot, |home| async move { install(&home, set.clone()).await })
            .await?;
        if !is_installed {
            return Ok(false);
        }
        let home = home.id();
        let others = |groups: Vec<Arc<Group>>| {
            let others = groups.into_iter().filter(|group| group.id() != home);
            try_join_all(others.map(|group| async move { install(&group, set.clone()).await }))
        };
        router
            .on_all(Client::node(), Consistency::Linearizable, others)
            .await
            .map_err(|_| FaultReason::PoliciesPending.fault())?;
        Ok(true)
    }
}

/// Keeps this node's view of the quotas current, and finishes changes that were interrupted.
pub(crate) async fn follow_policies(streams: Arc<ClusterStreams>) {
    let router = &streams.router;
    let mut copies = Copies::default();
    let mut counted = ByGroup::default();
    let mut due = Instant::now();
    loop {
        sleep_until(due).await;
        due = next_round(HOUSEKEEPING_INTERVAL);
        let Ok(home) = router.control_group(weir_meta::POLICIES_PATH) else {
            continue;
        };
        let groups = router.groups();
        let mut local_revision = None;
        for group in &groups {
            local_revision = local_revision.max(ops::policy_revision(group).await);
        }
        if local_revision.is_none() {
            copies.refresh(router, &[home]).await;
        }
        let revision = copies.revision().max(local_revision.unwrap_or(0));
        let is_behind = |copies: &Copies, group: &Group| {
            copies.by_group.get(&group.id()).map_or(0, |copy| copy.revision) < revision
        };
        // Without quotas and changes, an idle cluster sends nothing for this.
        let has_totals = |state: &PolicyState| state.policy.has_quota() && !state.each_child;
        let has_quotas = copies.newest().is_some_and(|copy| copy.states.iter().any(has_totals));
        if has_quotas || groups.iter().any(|group| is_behind(&copies, group)) {
            counted.update(&copies.refresh(router, &groups).await, Clone::clone);
        }
        streams.quotas.update(copies.states_with(counted.values()));
        let behind = groups
            .iter()
            .filter(|group| copies.revision() >= revision && is_behind(&copies, group));
        // Failed installs are retried in the next round.
        join_all(behind.map(|group| timeout(QUOTA_READ_TIMEOUT, install(group, copies.current())))).await;
    }
}

/// Adds up the children whose totals this node's writers need. The requests of one round share one read of each group.
pub(crate) async fn follow_children(streams: Arc<ClusterStreams>) {
    let router = &streams.router;
    let cache = &streams.quotas.children;
    let mut splits = SplitWatch::default();
    loop {
        let children = &Arc::from(cache.wanted().await);
        let began = Instant::now();
        let read =
            |group: Arc<Group>, table_version| async move { ops::child_totals(&group, table_version, children).await };
        let mut round = Round::read(router, &router.groups(), read).await;
        if splits.must_repeat(&mut round, Instant::now()) {
            // A child's last totals may be a minute old, so its writers wait, as those of the moving slots do.
            sleep(REROUTE_PAUSE).await;
            continue;
        }
        cache.store(children, &round, began);
        sleep(MAINTENANCE_PAUSE).await;
    }
}
