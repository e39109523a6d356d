//! Forks that a backup has without their source.
//!
//! A source in another group has a reference for each of its forks from before the fork is made until after it is gone. So a
//! fork whose reference is missing was made after the source's group was copied, or was gone by then: in either case that
//! happened after the backup began, and it may leave the fork out.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use weir_protocol::StreamName;
use weir_storage::{ForkOf, Reference, Storage, StorageError};

/// How many references are read at once.
const PAGE: usize = 10_000;

/// What the stores of all groups have of forks.
#[derive(Default)]
pub(super) struct Forks {
    /// With the group in which each is.
    forks: Vec<(u64, ForkOf)>,
    references: HashSet<Reference>,
}

impl Forks {
    /// Adds what the store of a group has.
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

    /// The forks without a source, by group, and those that were made from them.
    pub(super) fn torn(&self) -> BTreeMap<u64, BTreeSet<StreamName>> {
        let mut made_from: HashMap<(&StreamName, u64), Vec<usize>> = HashMap::new();
        let mut torn = Vec::new();
        for (number, (_, fork)) in self.forks.iter().enumerate() {
            made_from
                .entry((&fork.source, fork.source_id))
                .or_default()
                .push(number);
            if fork
                .reference
                .as_ref()
                .is_some_and(|known| !self.references.contains(known))
            {
                torn.push(number);
            }
        }
        let mut by_group: BTreeMap<u64, BTreeSet<StreamName>> = BTreeMap::new();
        while let Some((group, fork)) = torn.pop().and_then(|number| self.forks.get(number)) {
            by_group.entry(*group).or_default().insert(fork.name.clone());
            // Each is taken out once: a fork has one source.
            torn.extend(made_from.remove(&(&fork.name, fork.id)).unwrap_or_default());
        }
        by_group
    }
}
