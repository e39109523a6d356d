//! Fetches the current positions of streams, as the notification of an acknowledged append may still be in flight.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use weir_protocol::{Consistency, HeadError, StreamMetadata, StreamName};
use weir_subscription::{Code, Details, Refusal, StreamPosition, StreamPositions, Subscription, SubscriptionFailure};

use super::Service;
use crate::base::limits::{OPTIONAL_READ_TIMEOUT, SUBSCRIPTION_STEPS_IN_FLIGHT};

/// A stream's metadata in the form that subscriptions keep. Replicas of the last release would drop the details.
pub(crate) fn seen(metadata: &StreamMetadata, has_details: bool) -> StreamPosition {
    let base = metadata.next_offset.position().saturating_sub(metadata.total_bytes);
    let inherited = metadata.fork.as_ref().map_or(0, |(_, boundary)| boundary.position());
    StreamPosition {
        incarnation: metadata.incarnation.id,
        tail: metadata.next_offset.position(),
        gone: false,
        base,
        history: metadata.history.since(base).encode(),
        details: has_details.then(|| Details {
            created_at: metadata.created_at().as_millis(),
            is_closed: metadata.closed,
            is_trimmed: base > inherited,
        }),
        replaced: None,
    }
}

/// How [`Service::positions`] treats groups that do not respond.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Policy {
    /// Fail. The positions are in the order of the streams.
    Required,
    /// Like `Required`, but leave out the streams whose records are damaged.
    Intact,
    /// Leave their streams out, after a short wait.
    BestEffort,
    /// Like `BestEffort`, but also skip groups that timed out recently: other subscriptions wait for the same round.
    Background,
}

/// The streams whose changes the subscription may not be notified of. This includes pending links, whose watch may have
/// fired already.
pub(super) fn unwatched(subscription: &Subscription) -> Vec<String> {
    let links = subscription
        .links
        .iter()
        .filter(|(_, link)| !link.watched || link.is_pending());
    links.map(|(stream, _)| stream.clone()).collect()
}

impl Service {
    /// Fetches positions. A missing stream ends the incarnation that `linked_to` knows, and otherwise yields an empty
    /// position.
    pub(super) async fn positions(
        &self,
        mut streams: Vec<String>,
        linked_to: Option<&Subscription>,
        policy: Policy,
    ) -> Result<StreamPositions, SubscriptionFailure> {
        let fetch = |stream| self.position(stream, linked_to);
        if matches!(policy, Policy::Required | Policy::Intact) {
            let is_left_out = |result: &Result<_, SubscriptionFailure>| {
                policy == Policy::Intact && result.as_ref().is_err_and(|refusal| refusal.code() == Code::Internal)
            };
            let fetched = stream::iter(streams).map(fetch).buffered(SUBSCRIPTION_STEPS_IN_FLIGHT);
            let fetched = fetched.filter(|result| std::future::ready(!is_left_out(result)));
            return Ok(fetched.try_collect::<Vec<_>>().await?.into_iter().collect());
        }
        if policy == Policy::Background {
            streams.retain(|stream| match self.group_of(stream) {
                Some(group) => !self.position_backoffs.is_waiting(&group),
                None => true,
            });
        }
        let mut timed_out: BTreeSet<u64> = streams.iter().filter_map(|stream| self.group_of(stream)).collect();
        let fetches = stream::iter(streams)
            .map(fetch)
            .buffer_unordered(SUBSCRIPTION_STEPS_IN_FLIGHT);
        let fetched: Vec<_> = fetches
            .take_until(tokio::time::sleep(OPTIONAL_READ_TIMEOUT))
            .collect()
            .await;
        let positions: StreamPositions = fetched.into_iter().flatten().collect();
        for group in positions.streams.iter().filter_map(|stream| self.group_of(stream)) {
            self.position_backoffs.clear(&group);
            timed_out.remove(&group);
        }
        let timeout = Refusal::new(
            Code::Unavailable,
            "a group did not return the positions of its streams in time",
        );
        for group in timed_out {
            self.position_backoffs.fail(group, &timeout.clone().into());
        }
        Ok(positions)
    }

    async fn position(
        &self,
        stream: String,
        linked_to: Option<&Subscription>,
    ) -> Result<(String, StreamPosition), SubscriptionFailure> {
        let link =
            linked_to.and_then(|subscription| Some((subscription, subscription.links.get(&stream)?.seen.clone())));
        let position = match self
            .streams()
            .head(&self.client, &name_of(&stream)?, Consistency::Linearizable)
            .await
        {
            Ok(metadata) => seen(&metadata, self.has_workers()),
            Err(HeadError::Fault(fault)) => return Err(fault.into()),
            Err(HeadError::NotFound | HeadError::Gone) => match link {
                // An earlier read may still renew an expired stream. Only its state machine knows that it is gone.
                Some((subscription, known)) if known.exists() => self
                    .watch_one(subscription, &stream, known.clone())
                    .await?
                    .unwrap_or(known),
                _ => StreamPosition::default(),
            },
        };
        Ok((stream, position))
    }

    fn group_of(&self, stream: &str) -> Option<u64> {
        let group = self.router().group(&name_of(stream).ok()?);
        group.ok().map(|group| group.id())
    }
}

/// Parses a name that was validated on input.
pub(super) fn name_of(stream: &str) -> Result<StreamName, SubscriptionFailure> {
    StreamName::new(stream).map_err(|error| Refusal::new(Code::Internal, format!("{stream:?}: {error}")).into())
}
