//! Removing the watches of links that are gone. A watch that stays is removed when its stream changes.

use futures_util::{StreamExt as _, stream};
use weir_subscription::{Action, Notification, Refusal, StreamPosition, Watcher};

use super::Service;
use super::look::name_of;
use crate::limits::{SUBSCRIPTION_STEPS_UNDER_WAY, UNWATCH_TIMEOUT};

impl Service {
    /// Has the groups of these streams forget who watched them as it knew them. Nobody may watch them again with the same
    /// knowledge: that watch would go, too.
    pub(super) async fn unwatch(
        &self,
        id: &str,
        number: u64,
        streams: impl IntoIterator<Item = (String, StreamPosition)>,
    ) {
        let unwatched =
            stream::iter(streams).for_each_concurrent(SUBSCRIPTION_STEPS_UNDER_WAY, async |(stream, seen)| {
                if let Err(refusal) = self.unwatch_one(id, number, stream, seen).await {
                    tracing::debug!(%refusal, "a watch goes when its stream changes");
                }
            });
        if tokio::time::timeout(UNWATCH_TIMEOUT, unwatched).await.is_err() {
            tracing::debug!(subscription = id, "some watches go when their streams change");
        }
    }

    async fn unwatch_one(&self, id: &str, number: u64, stream: String, seen: StreamPosition) -> Result<(), Refusal> {
        let watcher = Watcher {
            id: id.to_owned(),
            number,
            seen,
            matched: None,
        };
        let group = self.router().group(&name_of(&stream)?)?;
        let note = Notification {
            stream: stream.clone(),
            seen,
            watchers: vec![watcher],
            // Others may watch it.
            is_whole: false,
        };
        group.command(&stream, Action::Settle(note)).await.map(drop)
    }
}
