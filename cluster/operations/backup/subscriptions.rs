//! Updates the subscriptions of a restored backup. A subscription and its streams are in groups that were copied at different
//! times, so each subscription gets the positions of its streams as they were restored.

use std::collections::BTreeMap;

use weir_meta::MetaState;
use weir_protocol::{Feature, HeadError, StreamName};
use weir_storage::command::Batch;
use weir_storage::contract::Storage;
use weir_storage::features::subscriptions::{self, Bounds, Selection};
use weir_storage::{Moment, StorageError};
use weir_subscription::{Action, Command, StreamPosition, StreamPositions};

use crate::features::subscription::seen;

/// How many subscriptions are read at once.
const PAGE: usize = 64;

/// The stores of a new cluster, by group.
pub(super) struct Stores<'a> {
    pub(super) state: &'a MetaState,
    pub(super) groups: BTreeMap<u64, &'a dyn Storage>,
}

impl Stores<'_> {
    /// Gives each subscription in one store the current positions of its streams.
    pub(super) fn update_subscriptions(&self, store: &dyn Storage, at: Moment) -> Result<(), StorageError> {
        let mut ids = subscriptions::ids(store, None, PAGE)?;
        while let Some(last) = ids.last() {
            for id in &ids {
                self.update_subscription(store, id, at)?;
            }
            ids = subscriptions::ids(store, Some(last), PAGE)?;
        }
        Ok(())
    }

    /// Updates one subscription, a page of links at a time.
    fn update_subscription(&self, store: &dyn Storage, id: &str, at: Moment) -> Result<(), StorageError> {
        let bounds = Bounds::new(store.rules()?.has(Feature::IndexedLinks), u64::MAX);
        let mut after = String::new();
        loop {
            let is_first = after.is_empty();
            let page = subscriptions::select(store, id, &Selection::After(after), bounds)?.value;
            let names = page.into_iter().flat_map(|page| page.links.into_keys());
            let positions = names.map(|name| {
                let position = self.position_of(&name)?;
                Ok((name, position))
            });
            let positions = positions.collect::<Result<StreamPositions, StorageError>>()?;
            let last = positions.streams.last().cloned();
            if is_first || last.is_some() {
                store.apply(Batch::of([restore_command(id, positions)], at))?;
            }
            let Some(last) = last else { return Ok(()) };
            after = last;
        }
    }

    fn position_of(&self, name: &str) -> Result<StreamPosition, StorageError> {
        let group = self.state.group_of(name).and_then(|group| self.groups.get(&group.0));
        let Some((store, name)) = group.zip(StreamName::new(name).ok()) else {
            return Ok(StreamPosition::default());
        };
        // At time zero, no stream has expired. The groups remove expired streams later.
        match store.head(&name, Moment::default()).map(|head| head.value) {
            Ok(metadata) => Ok(seen(&metadata, store.rules()?.has(Feature::WorkerSubscriptions))),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(StreamPosition::default()),
            Err(HeadError::Fault(fault)) => Err(StorageError::Damaged(fault.to_string())),
        }
    }
}

fn restore_command(id: &str, positions: StreamPositions) -> Command {
    let (draw, second_draw) = uuid::Uuid::new_v4().as_u64_pair();
    Command {
        key: id.to_owned(),
        draw,
        second_draw,
        action: Some(Action::Restore(positions)),
    }
}
