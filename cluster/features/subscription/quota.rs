//! Enforces the policies' limits on subscriptions.
//!
//! Subscriptions are counted for each create, as they are few and rarely created. A node admits one create at a time below a
//! prefix, so a limit is exceeded by at most one subscription for each further node.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures_util::future::try_join_all;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use weir_protocol::Consistency;
use weir_subscription::{Code, Refusal, SubscriptionFailure};

use super::{Service, ops};
use crate::replication::group::Group;

/// A fair lock for each prefix or id. A quota's is held from a request's count until that is applied.
#[derive(Default)]
pub(super) struct Locks(Mutex<HashMap<String, Weak<tokio::sync::Mutex<()>>>>);

impl Locks {
    pub(super) async fn lock(&self, path: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.0.lock();
            if locks.len() == locks.capacity() {
                locks.retain(|_, lock| lock.strong_count() > 0);
                // Otherwise a nearly full map would be searched for every lock.
                let held = locks.len();
                locks.reserve(held);
            }
            let lock = locks.get(path).and_then(Weak::upgrade).unwrap_or_default();
            locks.insert(path.to_owned(), Arc::downgrade(&lock));
            lock
        };
        lock.lock_owned().await
    }
}

impl Service {
    /// Refuses links beyond the quota of streams, where subscriptions are limited. Links to missing streams, which no quota
    /// counts, could otherwise fill the disk. The caller keeps the result until its links are applied.
    pub(super) async fn admit_links(
        &self,
        id: &str,
        streams: &[String],
    ) -> Result<Option<OwnedMutexGuard<()>>, SubscriptionFailure> {
        let Some(limit) = self.streams.quotas.link_limit(id) else {
            return Ok(None);
        };
        let lock = self.link_locks.lock(id).await;
        let mut new = streams.len();
        let mut linked = 0;
        if let Some(existing) = self.find(id, ops::Selection::Named(streams.to_vec())).await? {
            linked = existing.link_count();
            new -= streams
                .iter()
                .filter(|stream| existing.links.contains_key(*stream))
                .count();
        }
        if new == 0 || (linked + new) as u64 <= limit {
            return Ok(Some(lock));
        }
        let text = format!(
            "a policy's max_streams allows this subscription {limit} linked streams: remove some, or raise the \
                 limit"
        );
        Err(Refusal::new(Code::TooMany, text).into())
    }

    /// Refuses a new subscription beyond a limit. The caller keeps the result until its create is applied.
    pub(super) async fn admit(&self, id: &str) -> Result<Option<OwnedMutexGuard<()>>, SubscriptionFailure> {
        let limits = self.streams.quotas.subscription_limits(id);
        // All ids below a longer prefix are also below the shortest one.
        let Some((shortest, _)) = limits.last() else {
            return Ok(None);
        };
        let lock = self.create_locks.lock(shortest).await;
        for (path, limit) in limits {
            let count = |group: Arc<Group>| async move { ops::count_below(&self.client, &group, path, limit).await };
            let count_all = |groups: Vec<Arc<Group>>| try_join_all(groups.into_iter().map(count));
            let counts = self
                .router()
                .on_all(&self.client, Consistency::Linearizable, count_all)
                .await?;
            // A concurrent request may have created this very subscription.
            if counts.iter().sum::<u64>() >= limit && self.find(id, ops::Selection::Head).await?.is_none() {
                let prefix = if path.is_empty() { "/" } else { path };
                let text = format!("'{prefix}' may have at most {limit} subscriptions: delete one, or raise the limit");
                return Err(Refusal::new(Code::TooMany, text).into());
            }
        }
        Ok(Some(lock))
    }
}
