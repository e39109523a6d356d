//! The arguments and results of operations, and the trait `Transport`, which posts webhooks.

use std::time::Duration;

use async_trait::async_trait;
use weir_budget::Client;
use weir_protocol::{Consistency, Offset, StreamName};

use crate::error::Refusal;
use crate::headers::Headers;
use crate::state::Subscription;

/// The result of a create.
#[derive(Debug, Clone, PartialEq)]
pub struct Created {
    /// Whether the subscription is new.
    pub is_new: bool,
    /// The subscription.
    pub subscription: Subscription,
}

/// The result of a claim.
#[derive(Debug, Clone, PartialEq)]
pub struct Claimed {
    /// The subscription, with the wake.
    pub subscription: Subscription,
    /// The token that the worker sends with its acknowledgements.
    pub token: String,
}

/// A worker's report on its wake: the body of `callback`, `ack` and `release`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The wake's id.
    pub wake_id: String,
    /// The wake's generation.
    pub generation: u64,
    /// The acknowledged offsets. Malformed ones are parsed as [`Offset::MAX`], which is rejected later.
    pub acks: Vec<(StreamName, Offset)>,
    /// Whether the worker is done, which ends the wake.
    pub done: bool,
}

/// Options of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// Only subscriptions that are linked to this stream.
    pub linked_to: Option<StreamName>,
    /// An eventually consistent list needs no quorum.
    pub consistency: Consistency,
}

/// A request to a receiver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhook {
    /// The subscription's URL.
    pub url: String,
    /// JSON.
    pub body: Vec<u8>,
    /// The header `Webhook-Signature`.
    pub signature: String,
    /// How long the receiver may take to respond.
    pub timeout: Duration,
}

/// Posts webhooks.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Validates a subscription's webhook URL. A look-up of its host counts for `client`.
    async fn check(&self, client: &Client, url: &str) -> Result<(), Refusal>;

    /// Posts a webhook with the subscription's own headers. Returns the response's status, or 0 without a response, and the body
    /// of a 2xx response or else a human-readable reason for the failure.
    async fn post(&self, client: &Client, webhook: Webhook, headers: &Headers) -> (u32, Result<Vec<u8>, String>);
}
