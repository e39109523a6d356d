//! Delivers the wake of a pull subscription, as an event in its wake stream.

use bytes::Bytes;
use weir_protocol::{Append, AppendError, ContentType, Payload, Precondition, ProducerHeaders, json};
use weir_storage::command::{self, unconditional};
use weir_subscription::{Action, Deliver, Delivery, PRODUCER_PREFIX, Subscription, SubscriptionFailure, Wake, event};

use super::positions::name_of;
use super::{Service, counters};

impl Service {
    /// Appends the event to the wake stream. Producer headers make retries idempotent.
    pub(super) async fn announce(&self, subscription: &Subscription, wake: &Wake) -> Result<(), SubscriptionFailure> {
        let failure = match self.suspended(subscription) {
            Some(reason) => Some(reason),
            None => match self.append_event(subscription, wake).await {
                Ok(()) => None,
                Err(AppendError::Fault(fault)) => return Err(fault.into()),
                Err(error) => Some(format!("the event was not appended to the wake stream: {error}")),
            },
        };
        if let Some(failure) = &failure {
            tracing::info!(
                subscription = subscription.id,
                failure,
                "announcing a wake failed; will retry"
            );
        }
        let delivery = match failure {
            None => Delivery::Accepted,
            Some(_) => Delivery::Failed,
        };
        counters::delivered("pull-wake", wake, delivery);
        let deliver = Deliver {
            fence: subscription.fence(wake),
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
        // Serialising a struct of plain fields to memory cannot fail.
        let event = Bytes::from(serde_json::to_vec(&event(subscription, wake, now)).unwrap_or_default());
        let mut content_type = ContentType::parse("application/json").ok();
        let mut seq = u64::from(wake.deliveries);
        loop {
            let is_json = content_type.as_ref().is_some_and(ContentType::is_json);
            let payload = if is_json {
                json::split(&event).ok()
            } else {
                // Other content types have no message boundaries, so end the event with a newline.
                Payload::single(Bytes::from_iter(event.iter().copied().chain(*b"\n")))
            };
            let append = Append {
                content_type: content_type.clone(),
                payload: payload.unwrap_or_else(Payload::empty),
                close: false,
                stream_seq: None,
                producer: Some(ProducerHeaders {
                    id: format!("{PRODUCER_PREFIX}{:016x}", subscription.number).into(),
                    epoch: subscription.generation,
                    seq,
                }),
            };
            // Quotas do not apply, as workers may be what frees the space.
            let append = command::Append::new(name.clone(), append);
            let written = self
                .router()
                .write(&self.client, &name, append, Precondition::default());
            match written.await.map_err(unconditional) {
                Ok(_) | Err(AppendError::EpochFenced { .. }) => return Ok(()),
                // An earlier attempt was not applied, or the wake stream was recreated.
                Err(AppendError::SequenceGap { expected, .. }) if expected < seq => seq = expected,
                Err(AppendError::EpochMustStartAtZero) if seq > 0 => seq = 0,
                Err(AppendError::ContentTypeMismatch(other)) if is_json => content_type = Some(other),
                Err(error) => return Err(error),
            }
        }
    }
}
