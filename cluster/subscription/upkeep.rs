//! The duties of a subscription's leader: it sets watches, appends events and ends leases.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use weir_protocol::{Append, AppendError, ContentType, Payload, ProducerHeaders, Streams as _, json};
use weir_storage::subscriptions::{Queue, QueueEntry};
use weir_subscription::{
    Action, Code, Deliver, Delivery, Fence, Nothing, Refusal, StreamPosition, StreamPositions, Subscription, Wake,
    Watcher, Watching, event,
};

use super::Service;
use super::counters;
use super::look::name_of;
use super::pattern::is_gone;
use super::scheduler::until;
use crate::group::Group;
use crate::limits::{
    SUBSCRIPTION_INTERVAL, SUBSCRIPTION_PAUSE, SUBSCRIPTION_STEPS_UNDER_WAY, UPKEEP_PER_ROUND, WATCHES_PER_ROUND,
};

/// Identifies a wake in the commands that report on it.
pub(super) fn fence(subscription: &Subscription, wake: &Wake) -> Fence {
    Fence {
        number: subscription.number,
        generation: subscription.generation,
        wake_id: wake.id.clone(),
    }
}

impl Service {
    /// Looks after the subscriptions that are due. Returns how long it is until the next one is.
    pub(super) async fn upkeep(&self, group: &Group) -> Result<Duration, Refusal> {
        let held_up = Arc::clone(&self.held_up);
        let is_free = move |(_, id): &QueueEntry| !held_up.has(id);
        let queue = group.queued(Queue::Upkeep, UPKEEP_PER_ROUND, is_free).await?;
        let now = group.now().steady.as_millis();
        let (due, later): (Vec<_>, Vec<_>) = queue.into_iter().partition(|(at, _)| *at <= now);
        let looked_after = due.iter().map(|(_, id)| self.look_after(group, id, now));
        let mut pause = match later.first() {
            Some((at, _)) => until(*at, now),
            None if due.len() == UPKEEP_PER_ROUND => Duration::ZERO,
            None => SUBSCRIPTION_INTERVAL,
        };
        for ((_, id), result) in due.iter().zip(join_all(looked_after).await) {
            match result {
                Err(refusal) if !is_gone(&refusal) && refusal.code != Code::Fenced => {
                    tracing::debug!(subscription = id, %refusal, "a subscription is looked after later");
                    self.held_up.begin(id.clone(), &refusal);
                    pause = pause.min(SUBSCRIPTION_PAUSE);
                }
                _ => self.held_up.end(id),
            }
        }
        Ok(pause)
    }

    async fn look_after(&self, group: &Group, id: &str, now: u64) -> Result<(), Refusal> {
        if id.is_empty() {
            return group.command("", Action::TurnKeys(Nothing {})).await.map(drop);
        }
        let Some(subscription) = group.duties_here(id).await? else {
            return Ok(());
        };
        let duties = subscription.duties(now);
        if duties.expires {
            self.refresh_links(&subscription).await;
            self.command(id, Action::Expire(Nothing {})).await?;
            counters::expired();
            return Ok(());
        }
        // Each may need a group that does not respond, and the others can be done all the same.
        let matched = match duties.matches {
            true => self.spread(&subscription).await,
            false => Ok(()),
        };
        let watched = match duties.watches.is_empty() {
            true => Ok(()),
            false => {
                // The others follow in the next rounds.
                let some = duties.watches.into_iter().take(WATCHES_PER_ROUND).collect();
                self.watch(&subscription, some).await
            }
        };
        let announced = match &subscription.wake {
            Some(wake) if duties.event && !self.is_outdated(&subscription).await => {
                self.announce(&subscription, wake).await
            }
            _ => Ok(()),
        };
        matched.and(watched).and(announced)
    }

    /// Has the groups of streams tell of the next change of each.
    async fn watch(&self, subscription: &Subscription, streams: Vec<(String, StreamPosition)>) -> Result<(), Refusal> {
        let watches = stream::iter(streams).map(async |(stream, seen)| {
            let watcher = Watcher {
                id: subscription.id.clone(),
                number: subscription.number,
                seen,
                matched: None,
            };
            Ok::<_, Refusal>(match self.watch_one(&stream, watcher).await? {
                Some(now) => (stream, now, false),
                None => (stream, seen, true),
            })
        });
        let watches: Vec<Result<_, _>> = watches.buffer_unordered(SUBSCRIPTION_STEPS_UNDER_WAY).collect().await;
        let mut failure = Ok(());
        let watches = watches.into_iter().filter_map(|watch| {
            let watch = watch.map_err(|refusal| failure = Err(refusal));
            watch.ok()
        });
        let (set, moved): (Vec<_>, Vec<_>) = watches.partition(|(_, _, is_set)| *is_set);
        if set.is_empty() && moved.is_empty() {
            return failure;
        }
        let link = |watches: Vec<(String, StreamPosition, bool)>| -> StreamPositions {
            watches.into_iter().map(|(stream, seen, _)| (stream, seen)).collect()
        };
        let watching = Watching {
            number: subscription.number,
            set: link(set),
            moved: link(moved),
        };
        let set = watching.set.clone();
        let watched = self.command(&subscription.id, Action::Watching(watching)).await;
        if watched.as_ref().is_err_and(is_gone) {
            let set = set.streams.into_iter().zip(set.seen);
            self.unwatch(&subscription.id, subscription.number, set).await;
        }
        watched.and(failure)
    }

    /// Appends the event to the wake stream. The producer's numbers make a repetition no second event.
    async fn announce(&self, subscription: &Subscription, wake: &Wake) -> Result<(), Refusal> {
        let failure = match self.suspended(subscription) {
            Some(reason) => Some(reason),
            None => match self.append_event(subscription, wake).await {
                Ok(()) => None,
                Err(AppendError::Fault(fault)) => return Err(fault.into()),
                Err(error) => Some(format!("the event was not appended to the wake stream: {error}")),
            },
        };
        if let Some(failure) = &failure {
            tracing::info!(subscription = subscription.id, failure, "a wake is announced later");
        }
        let delivery = match failure {
            None => Delivery::Accepted,
            Some(_) => Delivery::Failed,
        };
        counters::delivered("pull-wake", wake, delivery);
        let deliver = Deliver {
            fence: fence(subscription, wake),
            delivery: delivery.into(),
            failure: failure.unwrap_or_default(),
            status: None,
        };
        self.command(&subscription.id, Action::Deliver(deliver)).await.map(drop)
    }

    async fn append_event(&self, subscription: &Subscription, wake: &Wake) -> Result<(), AppendError> {
        let name = subscription.config.wake_stream.as_deref().unwrap_or_default();
        let name = name_of(name).map_err(|_| AppendError::NotFound)?;
        let now = self.router().context().time.wall();
        let event = Bytes::from(event(subscription, wake, now).to_string());
        let mut content_type = ContentType::parse("application/json").ok();
        let mut seq = u64::from(wake.deliveries);
        loop {
            let is_json = content_type.as_ref().is_some_and(ContentType::is_json);
            let payload = match is_json {
                true => json::split(&event).ok(),
                // Appends are not told apart there.
                false => Payload::single(Bytes::from_iter(event.iter().copied().chain(*b"\n"))),
            };
            let append = Append {
                content_type: content_type.clone(),
                payload: payload.unwrap_or_else(Payload::empty),
                close: false,
                stream_seq: None,
                producer: Some(ProducerHeaders {
                    id: format!("subscription-{:016x}", subscription.number).into(),
                    epoch: subscription.generation,
                    seq,
                }),
            };
            match self.streams().append(&name, append).await {
                Ok(_) | Err(AppendError::EpochFenced { .. }) => return Ok(()),
                // An attempt before did not come through, or the wake stream is a new one.
                Err(AppendError::SequenceGap { expected, .. }) if expected < seq => seq = expected,
                Err(AppendError::EpochMustStartAtZero) if seq > 0 => seq = 0,
                Err(AppendError::ContentTypeMismatch(other)) if is_json => content_type = Some(other),
                Err(error) => return Err(error),
            }
        }
    }
}
