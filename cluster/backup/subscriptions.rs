//! Updates the subscriptions of a restored backup. A subscription and its streams are in groups that were copied at different
//! times, so each subscription gets the positions of its streams as they were restored.

use std::collections::BTreeMap;

use weir_meta::MetaState;
use weir_protocol::{HeadError, StreamName};
use weir_storage::{Batch, Command, Moment, Op, RedbStorage, Storage as _, StorageError, subscriptions};
use weir_subscription::{Action, Command as SubscriptionCommand, StreamPosition, StreamPositions};

use crate::subscription::seen;

/// How many subscriptions are read at once.
const PAGE: usize = 64;

/// The stores of a new cluster, by group.
pub(super) struct Stores<'a> {
    pub(super) state: &'a MetaState,
    pub(super) groups: BTreeMap<u64, &'a RedbStorage>,
}

impl Stores<'_> {
    /// Gives each subscription in one store the current positions of its streams.
    pub(super) fn update_subscriptions(&self, store: &RedbStorage, at: Moment) -> Result<(), StorageError> {
        let mut after = None;
        loop {
            let page = subscriptions::list(store, "", after.as_deref(), PAGE)?;
            for subscription in &page.subscriptions {
                let names = subscriptions::linked(store, &subscription.id)?;
                let positions = names.into_iter().map(|name| {
                    let position = self.position_of(&name)?;
                    Ok((name, position))
                });
                let positions = positions.collect::<Result<StreamPositions, StorageError>>()?;
                store.apply(Batch {
                    commands: vec![restore_command(&subscription.id, positions, at)],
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

    fn position_of(&self, name: &str) -> Result<StreamPosition, StorageError> {
        let group = self.state.group_of(name).and_then(|group| self.groups.get(&group.0));
        let Some((store, name)) = group.zip(StreamName::new(name).ok()) else {
            return Ok(StreamPosition::default());
        };
        // At time zero, no stream has expired. The groups remove expired streams later.
        match store.head(&name, Moment::default()) {
            Ok(metadata) => Ok(seen(&metadata)),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(StreamPosition::default()),
            Err(HeadError::Fault(fault)) => Err(StorageError::Damaged(fault.to_string())),
        }
    }
}

fn restore_command(id: &str, positions: StreamPositions, at: Moment) -> Command {
    let (draw, second_draw) = uuid::Uuid::new_v4().as_u64_pair();
    Command {
        at,
        op: Op::Subscription(SubscriptionCommand {
            key: id.to_owned(),
            draw,
            second_draw,
            action: Some(Action::Restore(positions)),
        }),
    }
}
