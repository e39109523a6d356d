//! Copies a parent's objects into the folder of its child. If the split is aborted, `orphans` deletes them.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt as _};
use weir_proto::meta::Claim;
use weir_protocol::Fault;
use weir_storage::features::tier::{self, Object, ObjectId};

use super::{CONCURRENT_OBJECTS, GroupTier, TierError};

impl GroupTier {
    /// Copies the objects with leaving extents unless they are in `copied`. `on_progress` gets how many are left.
    pub(crate) async fn copy_to_child(
        &self,
        split_id: u64,
        child: u64,
        copied: &mut BTreeSet<ObjectId>,
        on_progress: &(dyn Fn(usize) + Sync),
    ) -> Result<(), TierError> {
        self.require_location().await?;
        self.require_bucket(Claim::NoClaim).await?;
        let bucket = self.bucket_state().await?;
        if bucket.lost_bytes > 0 || !bucket.suspects.is_empty() {
            return Err(TierError::Damaged(
                "some are lost or unreadable: see `weir cluster status`".to_owned(),
            ));
        }
        self.copy_objects(split_id, child, copied, on_progress).await
    }

    /// As [`Self::copy_to_child`], without checking the bucket first. An object that cannot be read fails it at the end.
    pub(super) async fn copy_objects(
        &self,
        split_id: u64,
        child: u64,
        copied: &mut BTreeSet<ObjectId>,
        on_progress: &(dyn Fn(usize) + Sync),
    ) -> Result<(), TierError> {
        let state = self.state().await?;
        let mut wanted = self.leaving_objects().await?;
        let copy_of = |id: ObjectId| id.in_child(split_id, state.lineage());
        wanted.retain(|id| !copied.contains(&copy_of(*id)));
        // An earlier leader may have stored some.
        let listed = if wanted.is_empty() {
            BTreeSet::new()
        } else {
            self.list_folder(child).await?
        };
        let mut left = wanted.len();
        on_progress(left);
        let copy = |id| self.copy_object(id, child, copy_of(id), listed.contains(&copy_of(id)));
        let copies = Vec::from_iter(wanted.into_iter().map(copy));
        let mut copies = stream::iter(copies).buffer_unordered(CONCURRENT_OBJECTS);
        let mut result = Ok(());
        while let Some(copy) = copies.next().await {
            match copy {
                Ok(id) => copied.extend(id),
                Err(damage @ TierError::Damaged(_)) => result = Err(damage),
                Err(error) => return Err(error),
            }
            left -= 1;
            on_progress(left);
        }
        result
    }

    async fn leaving_objects(&self) -> Result<BTreeSet<ObjectId>, Fault> {
        let mut objects = BTreeSet::new();
        let mut after = None;
        loop {
            let page = self
                .group
                .host
                .read_replica_store(move |store| tier::scan_leaving(store, after.as_ref()));
            let page = page.await?;
            objects.extend(page.objects);
            after = page.next;
            if after.is_none() {
                return Ok(objects);
            }
        }
    }

    /// Returns the copy's id, or `None` if the object is no longer live.
    async fn copy_object(
        &self,
        id: ObjectId,
        child: u64,
        copy: ObjectId,
        is_listed: bool,
    ) -> Result<Option<ObjectId>, TierError> {
        let read_live = move |store: &dyn weir_storage::contract::Storage| {
            Ok(tier::object(store, id)?.filter(|object| object.dead_at.is_none()))
        };
        let memory = self.tier.memory.acquire().await;
        let client = &self.tier.client;
        let Some(object) = self.group.host.read_store(read_live).await? else {
            return Ok(None);
        };
        let copy = Object { id: copy, ..object };
        if is_listed && client.get(child, copy).await?.is_some() {
            return Ok(Some(copy.id));
        }
        let Some(data) = client.get(self.id(), object).await? else {
            drop(memory);
            if self.group.reader.read_after_barrier(read_live).await?.is_none() {
                return Ok(None);
            }
            // Records the loss, or repairs the object for the next attempt.
            self.verify_loss(vec![id]).await?;
            let key = client.key(self.id(), id);
            return Err(TierError::Damaged(format!("{key} is missing or damaged")));
        };
        client.put(child, copy.id, data).await?;
        client.get(child, copy).await?.ok_or_else(|| client.note_wrong_copy())?;
        Ok(Some(copy.id))
    }
}
