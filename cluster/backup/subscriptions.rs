//! Subscriptions of a restored backup. A subscription and its streams are in groups that were copied at different
//! moments, so each is told how its streams are now.

use std::collections::BTreeMap;

use weir_meta::MetaState;
use weir_protocol::{HeadError, StreamName};
use weir_storage::{Batch, Command, Moment, Op, RedbStorage, Storage as _, StorageError, subscriptions};
use weir_subscription::{Action, Command as Order, StreamPosition, StreamPositions};

use crate::subscription::seen;

/// Subscriptions that are read at once.
const PAGE: usize = 64;

/// The stores of a new cluster, by group.
pub(super) struct Stores<'a> {
    pub(super) state: &'a MetaState,
    pub(super) groups: BTreeMap<u64, &'a RedbStorage>,
}

impl Stores<'_> {
    /// Tells the subscriptions of one store.
    pub(super) fn tell_subscriptions(&self, store: &RedbStorage, at: Moment) -> Result<(), StorageError> {
        let mut after = None;
        loop {
            let page = subscriptions::list(store, "", after.as_deref(), PAGE)?;
            for subscription in &page.subscriptions {
                let names = subscriptions::linked(store, &subscription.id)?;
                let found = names.into_iter().map(|name| {
                    let seen = self.look(&name)?;
                    Ok((name, seen))
                });
                let found = found.collect::<Result<StreamPositions, StorageError>>()?;
                store.apply(Batch {
                    commands: vec![command(&subscription.id, found, at)],
                    applied: None,
                    durable: false,
                })?;
            }
            after = page.subscriptions.last().map(|last| last.id.clone());
            if !page.more {
                return Ok(());
            }
        }
    }

    fn look(&self, name: &str) -> Result<StreamPosition, StorageError> {
        let group = self.state.group_of(name).and_then(|group| self.groups.get(&group.0));
        let Some((store, name)) = group.zip(StreamName::new(name).ok()) else {
            return Ok(StreamPosition::default());
        };
        // Nothing has expired at the beginning of time. The groups remove what has.
        match store.head(&name, Moment::default()) {
            Ok(metadata) => Ok(seen(&metadata)),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(StreamPosition::default()),
            Err(HeadError::Fault(fault)) => Err(StorageError::Damaged(fault.to_string())),
        }
    }
}

fn command(id: &str, found: StreamPositions, at: Moment) -> Command {
    let (draw, second_draw) = uuid::Uuid::new_v4().as_u64_pair();
    Command {
        at,
        op: Op::Subscription(Order {
            key: id.to_owned(),
            draw,
            second_draw,
            action: Some(Action::Restore(found)),
        }),
    }
}
