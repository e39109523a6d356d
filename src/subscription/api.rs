//! The trait between the front end and the cluster's subscriptions.

use std::pin::Pin;

use async_trait::async_trait;
use weir_budget::{Client, Held};
use weir_protocol::{StreamName, Timestamp};

use crate::json::PublicKey;
use crate::{
    Acknowledgement, Answer, Claimed, Config, Created, FailingStream, ListOptions, Owner, Page, Pending, Report,
    StreamPositions, Subscription, SubscriptionFailure, Take, Update,
};

/// Completes when a request must not wait any longer. A take that is dropped instead may have leased streams to nobody.
pub type Patience<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// All operations on subscriptions. The memory and the places in queues that an operation takes count for its `client`.
#[async_trait]
pub trait SubscriptionApi: Send + Sync {
    /// Creates a subscription, or confirms an identical one. `base_url` is the base URL of all streams as the client sees it.
    async fn create(
        &self,
        client: &Client,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure>;

    /// Describes a subscription.
    async fn get(&self, client: &Client, id: &str) -> Result<Held<Subscription>, SubscriptionFailure>;

    /// The totals of a subscription that has more links than [`Self::get`] returns. `None` if that returns all pending ones.
    /// It waits for no memory, so the caller may hold the subscription.
    async fn pending(&self, client: &Client, id: &str) -> Result<Option<Pending>, SubscriptionFailure>;

    /// The subscription with one page of its links, those after this stream by name. It has none after the last.
    async fn page_of_links(
        &self,
        client: &Client,
        id: &str,
        after: &str,
    ) -> Result<Held<Subscription>, SubscriptionFailure>;

    /// Changes how wakes are delivered, and returns the subscription. Links and cursors stay.
    async fn update(
        &self,
        client: &Client,
        id: &str,
        update: Update,
    ) -> Result<Held<Subscription>, SubscriptionFailure>;

    /// Removes a subscription.
    async fn delete(&self, client: &Client, id: &str) -> Result<(), SubscriptionFailure>;

    /// Links streams by name. The positions in `named` are ignored.
    async fn link(&self, client: &Client, id: &str, named: StreamPositions) -> Result<(), SubscriptionFailure>;

    /// Removes an explicit link.
    async fn unlink(&self, client: &Client, id: &str, stream: &StreamName) -> Result<(), SubscriptionFailure>;

    /// Gives the wake to a worker, which keeps it only while its credentials `login` are valid. They expire at
    /// `expires_at`, in seconds since 1970.
    async fn claim(
        &self,
        client: &Client,
        login: Option<Owner>,
        expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure>;

    /// Verifies a wake token, so that the front end can reject a request before it reads the body. Returns the client
    /// whose limits apply to the request. The error does not reveal whether the subscription exists.
    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, SubscriptionFailure>;

    /// Advances cursors, then renews the lease or ends the wake. Returns whether another wake follows.
    async fn acknowledge(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, SubscriptionFailure>;

    /// Releases the wake without acknowledging anything.
    async fn release(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
    ) -> Result<(), SubscriptionFailure>;

    /// Leases streams of a worker subscription, and returns the subscription with their links. If none is ready, it waits for one
    /// until `patience` completes. Without that, it sees all appends that were acknowledged before.
    async fn take(
        &self,
        client: &Client,
        id: &str,
        take: Take,
        patience: Option<Patience<'_>>,
    ) -> Result<Subscription, SubscriptionFailure>;

    /// Records a worker's progress. Returns the streams that it no longer has.
    async fn report(&self, client: &Client, id: &str, report: Report) -> Result<Vec<String>, SubscriptionFailure>;

    /// Ends the delay of a failing stream, or of up to [`crate::MAX_WAKE_STREAMS`] of them.
    async fn retry(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure>;

    /// Passes over the message at which a stream fails.
    async fn skip(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure>;

    /// Up to `limit` subscriptions after the id `after` that begin with `prefix`, in the order of their ids.
    async fn list(
        &self,
        client: &Client,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure>;

    /// Converts a time of a subscription's [`crate::Wake`] from the steady clock, if that is known here.
    fn time_of_day(&self, id: &str, steady_ms: u64) -> Option<Timestamp>;

    /// The receiver's last responses, the newest first.
    async fn answers(&self, client: &Client, id: &str) -> Result<Vec<Answer>, SubscriptionFailure>;

    /// The public keys of webhooks' signatures, as JWKs. The first is the one that signs.
    async fn keys(&self, client: &Client) -> Result<Vec<PublicKey>, SubscriptionFailure>;
}
