//! Updates the positions of a wake's streams. They are not watched, so that a busy stream costs one notification per wake.

use weir_subscription::{Action, StreamPosition, StreamPositions, Subscription, Watching};

use super::Service;
use super::positions::{Policy, unwatched};

/// The step that needs current positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Before {
    /// A retry must not name a stream that was deleted or re-created, nor a trimmed offset.
    Delivery,
    /// The wake ends without an ack, and the next one names the current tails.
    WakeEnds,
}

impl Service {
    /// Returns whether the subscription was updated. It may then have another wake, or none.
    pub(super) async fn recheck(&self, subscription: &Subscription, before: Before) -> bool {
        let mut streams = unwatched(subscription);
        if before == Before::Delivery {
            let is_retry = subscription.wake.as_ref().is_some_and(|wake| wake.deliveries > 0);
            streams.retain(|stream| is_retry && subscription.links[stream].is_pending());
        }
        let positions = self.positions(streams, Some(subscription), Policy::Background).await;
        let StreamPositions { streams, seen, .. } = positions.unwrap_or_default();
        let needs_update = |(stream, current): &(String, StreamPosition)| {
            let link = &subscription.links[stream];
            let known = &link.seen;
            match before {
                _ if link.is_overtaken(current) => true,
                Before::Delivery => current.gone || known.incarnation < current.incarnation,
                Before::WakeEnds => known.differs(current),
            }
        };
        let watching = Watching {
            number: subscription.number,
            set: StreamPositions::default(),
            moved: streams.into_iter().zip(seen).filter(needs_update).collect(),
        };
        if watching.moved.streams.is_empty() {
            return false;
        }
        let updated = self.command(&subscription.id, Action::Watching(watching)).await;
        if let Err(refusal) = &updated {
            tracing::debug!(subscription = subscription.id, %refusal, "updating a wake's stream positions failed");
        }
        updated.is_ok()
    }
}
