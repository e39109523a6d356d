//! Reads the current state of streams, as the note of an acknowledged append may still be on its way.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_protocol::{Consistency, HeadError, StreamMetadata, StreamName, Streams as _};
use weir_subscription::{Action, Code, Linked, Refusal, Response, StreamPosition, StreamPositions, Watcher};

use super::Service;
use crate::limits::{OPTIONAL_LOOK_TIMEOUT, SUBSCRIPTION_STEPS_UNDER_WAY};

/// A stream's metadata in the form that subscriptions keep.
pub(crate) fn seen(metadata: &StreamMetadata) -> StreamPosition {
    StreamPosition {
        incarnation: metadata.incarnation.id,
        tail: metadata.next_offset.position(),
        gone: false,
        base: metadata.fork.as_ref().map_or(0, |(_, offset)| offset.position()),
    }
}

impl Service {
    /// Looks at streams, in order. One that is not there has nothing to be seen.
    pub(super) async fn look(&self, streams: impl IntoIterator<Item = String>) -> Result<StreamPositions, Refusal> {
        let looks = stream::iter(streams).map(async |stream| {
            let seen = self.look_at(&stream).await?;
            Ok::<_, Refusal>((stream, seen))
        });
        let looked: Vec<(String, StreamPosition)> = looks.buffered(SUBSCRIPTION_STEPS_UNDER_WAY).try_collect().await?;
        Ok(looked.into_iter().collect())
    }

    async fn look_at(&self, stream: &str) -> Result<StreamPosition, Refusal> {
        match self.streams().head(&name_of(stream)?, Consistency::Linearizable).await {
            Ok(metadata) => Ok(seen(&metadata)),
            Err(HeadError::NotFound | HeadError::Gone) => Ok(StreamPosition::default()),
            Err(HeadError::Fault(fault)) => Err(fault.into()),
        }
    }

    /// Looks at streams that a subscription is linked to. Where there is none any more, the life that it knows is over.
    pub(super) async fn look_again(
        &self,
        whose: (&str, u64),
        links: impl Iterator<Item = (String, Linked)>,
    ) -> Result<StreamPositions, Refusal> {
        let looks = stream::iter(links).map(|link| self.look_at_link(whose, link));
        let looked = looks.buffered(SUBSCRIPTION_STEPS_UNDER_WAY);
        let looked: Vec<(String, StreamPosition)> = looked.try_collect().await?;
        Ok(looked.into_iter().collect())
    }

    /// Looks again, and leaves out the streams whose groups do not respond in time.
    pub(super) async fn look_where_possible(
        &self,
        whose: (&str, u64),
        links: BTreeMap<String, Linked>,
    ) -> StreamPositions {
        let mut waited_for: BTreeSet<u64> = links.keys().filter_map(|stream| self.group_of(stream)).collect();
        let looks = stream::iter(links).map(async |link| self.look_at_link(whose, link).await.ok());
        let looked = looks.buffer_unordered(SUBSCRIPTION_STEPS_UNDER_WAY);
        let in_time = looked.take_until(tokio::time::sleep(OPTIONAL_LOOK_TIMEOUT));
        let looked: Vec<Option<(String, StreamPosition)>> = in_time.collect().await;
        let looked: StreamPositions = looked.into_iter().flatten().collect();
        for group in looked.streams.iter().filter_map(|stream| self.group_of(stream)) {
            self.unseen_groups.end(&group);
            waited_for.remove(&group);
        }
        let silence = Refusal::new(Code::Unavailable, "a group did not say in time how its streams are");
        for group in waited_for {
            self.unseen_groups.begin(group, &silence);
        }
        looked
    }

    pub(super) fn group_of(&self, stream: &str) -> Option<u64> {
        let group = self.router().group(&name_of(stream).ok()?);
        group.ok().map(|group| group.id())
    }

    async fn look_at_link(
        &self,
        (id, number): (&str, u64),
        (stream, link): (String, Linked),
    ) -> Result<(String, StreamPosition), Refusal> {
        let (known, now) = (link.seen, self.look_at(&stream).await?);
        let now = match (now.exists(), known.exists()) {
            (true, _) => now,
            (false, false) => StreamPosition { gone: true, ..known },
            (false, true) => {
                let watcher = Watcher {
                    id: id.to_owned(),
                    number,
                    seen: known,
                    matched: None,
                };
                self.watch_one(&stream, watcher).await?.unwrap_or(known)
            }
        };
        Ok((stream, now))
    }

    /// Has the group of a stream tell of its next change. If it has changed already, returns how it is. Only this tells
    /// whether a stream that has expired is gone, as a read from before may still renew it.
    pub(super) async fn watch_one(&self, stream: &str, watcher: Watcher) -> Result<Option<StreamPosition>, Refusal> {
        let group = self.router().group(&name_of(stream)?)?;
        Ok(match group.command(stream, Action::Watch(watcher)).await? {
            Response::Moved(now) => Some(now),
            _ => None,
        })
    }
}

/// A name that was checked when it came in.
pub(super) fn name_of(stream: &str) -> Result<StreamName, Refusal> {
    StreamName::new(stream).map_err(|error| Refusal::new(Code::Internal, format!("{stream:?}: {error}")))
}
