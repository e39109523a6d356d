//! Finds the forks whose source is missing from a backup.
//!
//! A source in another group holds a reference for each of its forks, from before the fork is created until after it is deleted.
//! So a fork without a reference was created after the source's group was copied, or was deleted by then. Either happened after
//! the backup began, so the backup may leave the fork out.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use weir_protocol::StreamName;
use weir_storage::contract::Storage;
use weir_storage::{ForkOf, Reference, StorageError};

/// How many references are read at once.
const PAGE: usize = 10_000;

/// The forks and the references in the stores of all groups.
#[derive(Default)]
pub(super) struct Forks {
    /// Each fork, with its group.
    forks: Vec<(u64, ForkOf)>,
    references: HashSet<Reference>,
}

impl Forks {
    /// Adds the forks and the references in a group's store.
    pub(super) fn add(&mut self, group: u64, store: &dyn Storage) -> Result<(), StorageError> {
        let Some(store) = store.replica() else { return Ok(()) };
        let forks = store.export()?.forks()?;
        self.forks.extend(forks.into_iter().map(|fork| (group, fork)));
        let mut after = None;
        loop {
            let page = store.references(after.as_ref(), PAGE)?;
            self.references.extend(page.references);
            match page.next {
                Some(next) => after = Some(next),
                None => return Ok(()),
            }
        }
    }

    /// The forks without a source, and all forks that descend from them, by group.
    pub(super) fn orphans(&self) -> BTreeMap<u64, BTreeSet<StreamName>> {
        let mut by_source: HashMap<(&StreamName, u64), Vec<usize>> = HashMap::new();
        let mut orphans = Vec::new();
        for (index, (_, fork)) in self.forks.iter().enumerate() {
            by_source.entry((&fork.source, fork.source_id)).or_default().push(index);
            if let Some(reference) = &fork.reference
                && !reference.is_detached()
                && !self.references.contains(reference)
            {
                orphans.push(index);
            }
        }
        let mut by_group: BTreeMap<u64, BTreeSet<StreamName>> = BTreeMap::new();
        while let Some((group, fork)) = orphans.pop().and_then(|index| self.forks.get(index)) {
            by_group.entry(*group).or_default().insert(fork.name.clone());
            // A fork has only one source, so it is added from this map at most once.
            orphans.extend(by_source.remove(&(&fork.name, fork.id)).unwrap_or_default());
        }
        by_group
    }
}
