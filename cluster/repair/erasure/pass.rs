//! One pass of an erasure: prepares the groups, and then erases each part that is due.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_proto::control as pb;
use weir_protocol::Feature;
use weir_storage::tier;

use super::parts::{EraseError, retried};
use super::pending::{await_drops, covers_all_groups};
use super::stamps::{Stamps, StoreStamp, is_older};
use super::{Holders, POLL_INTERVAL};
use crate::group::Group;
use crate::repair::{OldFiles, Repairs};

/// How long an erasure waits for a split to end.
const SPLIT_PATIENCE: Duration = Duration::from_secs(600);

/// How long it waits for the files of a replica that has left to be deleted.
const REMOVAL_PATIENCE: Duration = Duration::from_secs(10);

/// How long a log stays for a member that lacks it, and would need a snapshot. A short deadline allows less.
const FOLLOWER_PATIENCE: Duration = Duration::from_secs(20);

/// How many groups are prepared, or have their objects erased, at once. That is mostly waiting.
const CONCURRENT_GROUPS: usize = 32;

/// What the preparation has found.
#[derive(Default)]
struct Prepared {
    errors: Vec<String>,
    /// Whether it has released sources, which other nodes may have erased already.
    has_released: bool,
}

impl Repairs {
    /// Erases the parts whose last erasure has this age. One that fails does not hold up the others.
    pub(super) async fn erase_older(&self, holders: &Holders, stamps: &mut Stamps, age: Duration) -> pb::EraseReply {
        let mut reply = pb::EraseReply::default();
        let now = self.wall_ms();
        let mut is_final = true;
        if is_older(stamps.prepared_at(), now, age) {
            if !self.await_builds().await {
                let cause = "a split is copying a store: `weir cluster split --cancel` ends it";
                reply.errors.push(cause.to_owned());
                return reply;
            }
            let prepared = self.prepare(holders).await;
            is_final = !prepared.has_released;
            let prepared_at = if prepared.errors.is_empty() {
                now
            } else {
                stamps.prepared_at()
            };
            stamps.prepared_at = Some(prepared_at);
            self.save_stamps(stamps).await;
            reply.errors = prepared.errors;
        }
        // A part that was erased after a failed preparation may have kept something.
        let prepared_at = stamps.prepared_at().min(now);
        let is_due = |at: u64| at < prepared_at || is_older(at, now, age);

        let mut led = self.led_buckets().await;
        led.retain(|(_, at)| age.is_zero() || at.is_some_and(is_due));
        let buckets = led
            .into_iter()
            .map(|(group, _)| async move { (group.id(), self.erase_between_splits(&group).await) });
        let results = stream::iter(Vec::from_iter(buckets)).buffer_unordered(CONCURRENT_GROUPS);
        for (group, result) in results.collect::<Vec<_>>().await {
            match result {
                Ok(()) => reply.buckets.push(group),
                Err(error) => reply.errors.push(format!("the objects of group {group}: {error}")),
            }
        }

        let hosted = self.hosted();
        stamps.track(&hosted);
        for (group, replica) in &hosted {
            let id = group.id();
            let stamp = stamps.stores[&id];
            if !is_due(stamp.at) {
                continue;
            }
            match retried(|| self.erase_store(group, stamp.dropped)).await {
                Ok(dropped) => {
                    let stamp = StoreStamp {
                        replica: *replica,
                        at: now,
                        dropped,
                    };
                    stamps.stores.insert(id, stamp);
                    self.save_stamps(stamps).await;
                    reply.replicas.insert(id, *replica);
                }
                Err(error) => reply.errors.push(format!("the store of group {id}: {error}")),
            }
        }

        if is_due(stamps.journal_at) {
            match self.erase_logs(holders, &hosted).await {
                Ok(()) => {
                    stamps.journal_at = now;
                    self.save_stamps(stamps).await;
                }
                Err(error) => reply.errors.push(error),
            }
        }
        if !is_final {
            // Without these, the request is repeated on all nodes.
            reply.replicas.clear();
        }
        reply
    }

    /// Has the groups remove all that they still keep of what is deleted.
    async fn prepare(&self, holders: &Holders) -> Prepared {
        let streams = &holders.subscriptions.streams;
        let mut prepared = Prepared::default();
        let mut fail = |group: u64, error: EraseError| prepared.errors.push(format!("group {group}: {error}"));
        let release = |(group, _): (Arc<Group>, u64)| async move {
            let released = retried(|| async { Ok(streams.forks.release_orphans(&**streams, &group).await?) });
            (group.id(), released.await)
        };
        let released = stream::iter(self.hosted())
            .map(release)
            .buffer_unordered(CONCURRENT_GROUPS);
        let mut has_released = false;
        for (group, result) in released.collect::<Vec<_>>().await {
            match result {
                Ok(found) => has_released |= found,
                Err(error) => fail(group, error),
            }
        }
        let dropped = await_drops(&streams.router).await;
        let tidy = |(group, _): (Arc<Group>, u64)| async move { (group.id(), retried(|| holders.tidy(&group)).await) };
        let tidied = stream::iter(self.hosted())
            .map(tidy)
            .buffer_unordered(CONCURRENT_GROUPS);
        for (group, result) in tidied.collect::<Vec<_>>().await {
            if let Err(error) = result {
                fail(group, error);
            }
        }
        prepared.errors.extend(dropped.err().map(|error| error.to_string()));
        prepared.has_released = has_released;
        prepared
    }

    /// Erases a group's objects, again after each split that gets in the way.
    async fn erase_between_splits(&self, group: &Arc<Group>) -> Result<(), EraseError> {
        let began = Instant::now();
        loop {
            let result = retried(|| self.erase_objects(group)).await;
            let splits = self.state().splits().current.is_some();
            let is_hindered = splits && result.as_ref().is_err_and(EraseError::may_pass);
            if !is_hindered || began.elapsed() >= SPLIT_PATIENCE || !self.await_builds().await {
                return result;
            }
        }
    }

    /// Waits until this node has no unopened store of a split's child, which no erasure would cover. One that is begun later
    /// has nothing that was dropped before. Returns `false` if that takes too long.
    async fn await_builds(&self) -> bool {
        let current = || self.state().splits().current.as_ref().map(|split| split.id);
        let began = Instant::now();
        let first = current();
        while first.is_some() && current() == first {
            if began.elapsed() >= SPLIT_PATIENCE {
                return false;
            }
            sleep(POLL_INTERVAL / 10).await;
        }
        true
    }

    async fn erase_logs(&self, holders: &Holders, groups: &[(Arc<Group>, u64)]) -> Result<(), String> {
        if self.files.get().is_none() {
            return Ok(());
        }
        let patience = match self.options.lock().erase_within {
            Duration::ZERO => FOLLOWER_PATIENCE,
            within => FOLLOWER_PATIENCE.min(within / 16),
        };
        let kept_until = Instant::now() + patience;
        let purged = retried(|| self.purge_meta_log(&holders.meta, kept_until)).await;
        let mut result = purged.map_err(|error| format!("the log of the meta group: {error}"));
        for (group, _) in groups {
            let purged = retried(|| self.purge_log(group, kept_until)).await;
            result = result.and(purged.map_err(|error| format!("the log of group {}: {error}", group.id())));
        }
        let erased = self.erase_journal().await;
        result.and(erased.map_err(|error| format!("the journal: {error}")))
    }

    /// The groups with their replicas on this node.
    fn hosted(&self) -> Vec<(Arc<Group>, u64)> {
        let hosted = self.manager.groups().into_iter().filter_map(|group| {
            let replica = group
                .local()
                .map(|local| local.replica.id())
                .or_else(|| Some(group.offline()?.replica))?;
            Some((group, replica))
        });
        hosted.collect()
    }

    /// The groups that this node leads, with the stamp of their objects if they have any.
    pub(super) async fn led_buckets(&self) -> Vec<(Arc<Group>, Option<u64>)> {
        let mut led = Vec::new();
        for group in self.manager.groups().into_iter().filter(|group| group.leads()) {
            let bucket = group.read_store(tier::bucket_state).await.unwrap_or_default();
            led.push((group, (!bucket.location.is_empty()).then_some(bucket.erased_at)));
        }
        led
    }

    /// What may have deleted data after a pass that has erased these groups' objects.
    pub(super) async fn leftovers(&self, holders: &Holders, buckets: &[u64]) -> Vec<String> {
        let mut left = self.kept_for_operator(buckets).await;
        let began = Instant::now();
        let former = || self.manager.former_replicas(&self.state());
        while !former().is_empty() && began.elapsed() < REMOVAL_PATIENCE {
            sleep(POLL_INTERVAL).await;
        }
        for (_, dir) in former() {
            left.push(format!(
                "{} still has the files of a replica that has left",
                dir.display()
            ));
        }
        let groups = self.manager.groups();
        let stores_text = move || {
            groups
                .iter()
                .filter_map(|group| group.local())
                .any(|local| local.machine.stores_user_text())
        };
        if !covers_all_groups(holders.subscriptions.router()) || blocking(stores_text).await.unwrap_or(true) {
            let version = Feature::NameErasure.version();
            left.push(format!(
                "before cluster version {version}, names and subscriptions may stay: finish the upgrade"
            ));
        }
        left
    }

    /// What may have deleted data, and is kept as it may also have the last copy of other data.
    async fn kept_for_operator(&self, buckets: &[u64]) -> Vec<String> {
        let mut kept = Vec::new();
        for group in buckets.iter().filter_map(|group| self.manager.group(*group)) {
            let bucket = group.read_after_barrier(tier::bucket_state).await;
            let cause = match bucket {
                Ok(bucket) if bucket.unknown_objects == 0 => continue,
                Ok(_) => {
                    "some are from before a forced new cluster, and stay until `weir cluster tier prune`".to_owned()
                }
                Err(fault) => fault.to_string(),
            };
            kept.push(format!("the objects of group {}: {cause}", group.id()));
        }
        if let Some(dir) = self.files.get().map(|files| files.dir.clone())
            && let Ok(Some(dir)) = blocking(move || OldFiles::remaining(&dir)).await
        {
            kept.push(format!("{} still has the files of a damaged node", dir.display()));
        }
        kept
    }
}
