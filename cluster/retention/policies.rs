//! Reads and changes the policies, and keeps all groups' copies equal.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use weir_consensus::raft::next_round;
use weir_protocol::{Consistency, Fault, Feature};
use weir_storage::retention::{GroupPolicies, PolicyState, Totals};

use super::ops::{self, install};
use crate::group::Group;
use crate::limits::{HOUSEKEEPING_INTERVAL, MAINTENANCE_PAUSE, QUOTA_READ_TIMEOUT};
use crate::replicas::Router;
use crate::streams::ClusterStreams;

/// Each group's copy of the policies, and how many slots it had at most when that was read.
#[derive(Default)]
pub(crate) struct Copies(BTreeMap<u64, GroupPolicies>, BTreeMap<u64, usize>);

impl Copies {
    /// Reads all of them.
    pub(crate) async fn read(router: &Router) -> Result<Self, Fault> {
        router.context().require(Feature::Retention)?;
        let read = |group: Arc<Group>| async move { Ok::<_, Fault>((group.id(), ops::policies(&group).await?)) };
        let copies = router.on_all(Consistency::Linearizable, |groups| {
            try_join_all(groups.into_iter().map(read))
        });
        Ok(Self(copies.await?.into_iter().collect(), BTreeMap::new()))
    }

    /// Reads those that respond in time, and keeps what it had of the others.
    async fn refresh(&mut self, router: &Router, groups: &[Arc<Group>]) {
        let table = router.context().routing.now();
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
        for (group, copy) in copies {
            self.1
                .insert(group, table.slots.iter().filter(|owner| **owner == group).count());
            self.0.insert(group, copy);
        }
    }

    /// Whether it has a child's totals, and its parent's from before the split. They would count some streams twice.
    fn overlap(&self) -> bool {
        self.1.values().sum::<usize>() > usize::from(weir_protocol::slot::SLOTS)
    }

    fn newest(&self) -> Option<&GroupPolicies> {
        self.0.values().max_by_key(|copy| copy.revision)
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
        let mut states = self.newest().map(|copy| copy.states.clone()).unwrap_or_default();
        for state in &mut states {
            state.used = Totals::default();
            for copy in self.0.values() {
                let found = copy
                    .states
                    .binary_search_by_key(&&state.policy.prefix, |own| &own.policy.prefix);
                let own = found.ok().map(|index| &copy.states[index]);
                state.used += own.map(|own| own.used).unwrap_or_default();
                state.pending |= own.is_none_or(|own| own.pending || !own.is_same(state));
            }
        }
        states
    }

    /// Installs a revision in all groups. Returns false if a concurrent change has taken its number.
    pub(crate) async fn install(router: &Router, set: &GroupPolicies) -> Result<bool, Fault> {
        let home = router.control_group(weir_meta::POLICIES_PATH)?;
        let slot = weir_protocol::slot::of_control_path(weir_meta::POLICIES_PATH);
        if !router
            .on_slot(slot, |home| async move { install(&home, set.clone()).await })
            .await?
        {
            return Ok(false);
        }
        let home = home.id();
        let others = |groups: Vec<Arc<Group>>| {
            let others = groups.into_iter().filter(|group| group.id() != home);
            try_join_all(others.map(|group| async move { install(&group, set.clone()).await }))
        };
        router.on_all(Consistency::Linearizable, others).await.map_err(|_| {
            Fault::Unavailable(
                "the change is stored, but an unavailable group keeps the old policies until it recovers",
            )
        })?;
        Ok(true)
    }
}

/// Keeps this node's view of the quotas current, and finishes changes that were interrupted.
pub(crate) async fn follow_policies(streams: Arc<ClusterStreams>) {
    let router = &streams.router;
    let mut copies = Copies::default();
    let mut due = Instant::now();
    loop {
        sleep_until(due).await;
        due = next_round(HOUSEKEEPING_INTERVAL);
        let Ok(home) = router
            .context()
            .require(Feature::Retention)
            .and_then(|()| router.control_group(weir_meta::POLICIES_PATH))
        else {
            continue;
        };
        let groups = router.groups();
        let local = groups.iter().filter_map(|group| ops::policy_revision(group)).max();
        if local.is_none() {
            copies.refresh(router, &[home]).await;
        }
        let revision = copies.revision().max(local.unwrap_or(0));
        let is_behind =
            |copies: &Copies, group: &Group| copies.0.get(&group.id()).map_or(0, |copy| copy.revision) < revision;
        // Without quotas and changes, an idle cluster sends nothing for this.
        let has_totals = |state: &PolicyState| state.policy.has_quota() && !state.each_child;
        let has_quotas = copies.newest().is_some_and(|copy| copy.states.iter().any(has_totals));
        if has_quotas || groups.iter().any(|group| is_behind(&copies, group)) {
            copies.refresh(router, &groups).await;
        }
        if !has_quotas || !copies.overlap() {
            streams.quotas.update(copies.states());
        }
        let behind = groups
            .iter()
            .filter(|group| copies.revision() >= revision && is_behind(&copies, group));
        // What fails is repeated in the next round.
        join_all(behind.map(|group| timeout(QUOTA_READ_TIMEOUT, install(group, copies.current())))).await;
    }
}

/// Adds up the children whose totals this node's writers need. The requests of one round share one read of each group.
pub(crate) async fn follow_children(streams: Arc<ClusterStreams>) {
    let router = &streams.router;
    let known = &streams.quotas.children;
    loop {
        let children = ops::Children {
            paths: known.wanted().await,
        };
        let groups = router.groups();
        let began = Instant::now();
        let parts = groups
            .iter()
            .map(|group| timeout(QUOTA_READ_TIMEOUT, ops::child_totals(group, &children)));
        let parts = Vec::from_iter(join_all(parts).await.into_iter().flatten().flatten());
        let mut totals = vec![Totals::default(); children.paths.len()];
        for part in &parts {
            totals.iter_mut().zip(part).for_each(|(sum, part)| *sum += *part);
        }
        known.learn(
            children.paths.into_iter().zip(totals),
            began,
            parts.len() == groups.len(),
        );
        sleep(MAINTENANCE_PAUSE).await;
    }
}
