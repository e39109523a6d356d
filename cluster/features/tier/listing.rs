//! Lists the bucket's folders, and sets a listing beside the index.

use std::collections::{BTreeMap, BTreeSet};

use weir_protocol::Fault;
use weir_storage::StorageError;
use weir_storage::contract::Storage;
use weir_storage::features::tier::{self, ObjectId};

use super::plan::loss::Inventory;
use super::{GroupTier, TierError};

/// How many lost extents one read of the store returns.
const PAGE_EXTENTS: usize = 4096;

/// By folder, objects that belong to no group.
pub(super) type Unowned = BTreeMap<u64, Vec<ObjectId>>;

pub(super) fn count(unowned: &Unowned) -> u64 {
    unowned.values().map(|ids| ids.len() as u64).sum()
}

/// Those of the objects that the index lacks.
pub(super) fn unindexed(
    store: &dyn Storage,
    ids: impl IntoIterator<Item = ObjectId>,
) -> Result<Vec<ObjectId>, StorageError> {
    let mut unindexed = Vec::new();
    for id in ids {
        if tier::object(store, id)?.is_none() {
            unindexed.push(id);
        }
    }
    Ok(unindexed)
}

/// An inventory without its listing.
fn read_inventory(store: &dyn Storage) -> Result<Inventory, StorageError> {
    let mut inventory = Inventory {
        live: tier::live_objects(store, usize::MAX)?,
        ..Inventory::default()
    };
    let mut after = (0, 0);
    loop {
        let page = tier::lost_extents(store, after, PAGE_EXTENTS)?;
        let Some(last) = page.last() else { return Ok(inventory) };
        after = (last.stream_id, last.end);
        inventory.with_losses.extend(page.iter().map(|extent| extent.object));
    }
}

impl GroupTier {
    /// The objects in the group's folder.
    pub(super) async fn list(&self) -> Result<BTreeSet<ObjectId>, TierError> {
        self.list_folder(self.id()).await
    }

    pub(super) async fn list_folder(&self, folder: u64) -> Result<BTreeSet<ObjectId>, TierError> {
        let mut listing = self.tier.client.list(folder)?;
        let mut listed = BTreeSet::new();
        while let Some(id) = listing.next().await? {
            listed.insert(id);
        }
        Ok(listed)
    }

    /// Those of the `listed` objects that the current index lacks.
    pub(super) async fn unknown_among(&self, listed: BTreeSet<ObjectId>) -> Result<Vec<ObjectId>, Fault> {
        self.group
            .reader
            .read_after_barrier(move |store| unindexed(store, listed))
            .await
    }

    /// Reads the local replica's index of objects, and lists those in the bucket.
    pub(super) async fn inventory(&self) -> Result<Inventory, TierError> {
        // The index comes first: an object that is published during the listing may be missing from it.
        let mut inventory = self.group.host.read_store(read_inventory).await?;
        inventory.listed = self.list().await?;
        Ok(inventory)
    }

    /// [`Inventory::missing`], which is verified soon if there is any. Needs no read barrier, as a group without a majority must not
    /// stop the uploads of others.
    pub(super) async fn missing(&self) -> Result<BTreeSet<ObjectId>, TierError> {
        if self.state().await?.payload_bytes == 0 {
            return Ok(BTreeSet::new());
        }
        let missing = self.inventory().await?.missing();
        if !missing.is_empty() {
            self.tier.verifications.request(self.id());
        }
        Ok(missing)
    }

    pub(super) fn last_group(&self) -> Result<u64, Fault> {
        Ok(self.cluster()?.states.borrow().groups().len() as u64)
    }

    pub(super) fn is_last(&self) -> bool {
        self.last_group() == Ok(self.id())
    }

    /// The objects beyond the last group's folder. This lists the whole tier, unless they can only be those of a split.
    pub(super) async fn list_unowned(&self, lists_all: bool) -> Result<Unowned, TierError> {
        let last = self.last_group()?;
        let mut unowned = Unowned::new();
        // Splits use only the next folder.
        if !lists_all && self.list_folder(last + 1).await?.is_empty() {
            return Ok(unowned);
        }
        let mut listing = self.tier.client.list_all()?;
        while let Some((folder, id)) = listing.next_with_folder().await? {
            if folder > last {
                unowned.entry(folder).or_default().push(id);
            }
        }
        Ok(unowned)
    }
}
