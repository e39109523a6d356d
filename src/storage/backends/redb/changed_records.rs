//! The records in a memtable.

use std::ops::Bound;
use std::sync::Arc;

use imbl::{HashMap, OrdSet};
use weir_protocol::StreamName;

use crate::types::record::StreamRecord;

/// `None` if the stream was removed.
type Changed = Option<Arc<StreamRecord>>;

/// Records by name. Each append looks its stream up several times, and a search among sorted names would miss the CPU's cache at
/// every comparison. So the order is kept apart.
#[derive(Clone, Default)]
pub(super) struct ChangedRecords {
    by_name: HashMap<StreamName, Changed>,
    names: OrdSet<StreamName>,
}

impl ChangedRecords {
    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub(super) fn get(&self, name: &str) -> Option<&Changed> {
        self.by_name.get(name)
    }

    /// Returns whether the name is new.
    pub(super) fn insert(&mut self, name: StreamName, record: Changed) -> bool {
        if let Some(known) = self.by_name.get_mut(name.as_str()) {
            *known = record;
            return false;
        }
        self.names.insert(name.clone());
        self.by_name.insert(name, record);
        true
    }

    /// The records from a name on, in order.
    pub(super) fn sorted_from<'a>(
        &'a self,
        first: Bound<&'a str>,
    ) -> impl Iterator<Item = (&'a StreamName, &'a Changed)> {
        let names = self.names.range::<_, str>((first, Bound::Unbounded));
        names.filter_map(|name| Some((name, self.get(name.as_str())?)))
    }

    /// The records of the streams that exist, in any order.
    pub(super) fn existing(&self) -> impl Iterator<Item = &StreamRecord> {
        self.by_name.values().filter_map(Option::as_deref)
    }
}
