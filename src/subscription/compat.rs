//! Released items that the product itself does not use.

use std::ops::Deref;
use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use weir_budget::compat::{serve, serve_held};
use weir_budget::{Client, Held};
use weir_protocol::{StreamName, Timestamp};

use crate::api::SubscriptionApi;
use crate::{
    Acknowledgement, Answer, Claimed, Code, Config, Created, ListOptions, Owner, Page, Pending, Refusal,
    StreamPositions, Subscription, SubscriptionFailure, Update,
};

/// All operations on subscriptions.
#[async_trait]
pub trait Subscriptions: Send + Sync + 'static {
    /// Internal: what the front end calls. A node returns itself, which saves two adapters.
    #[doc(hidden)]
    fn into_api(self: Arc<Self>) -> Arc<dyn SubscriptionApi> {
        Arc::new(Adapter(self))
    }

    /// Internal: the same for a caller without a client.
    #[doc(hidden)]
    fn to_api(&self) -> Box<dyn SubscriptionApi + '_> {
        Box::new(Adapter(self))
    }

    /// Creates a subscription, or confirms an identical one. `base_url` is the base URL of all streams as the client
    /// sees it.
    async fn create(&self, id: &str, config: Config, base_url: &str) -> Result<Created, Refusal> {
        self.create_for(None, id, config, base_url).await
    }

    /// Creates a subscription that belongs to `owner`.
    async fn create_for(
        &self,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Created, Refusal>;

    /// Describes a subscription.
    async fn get(&self, id: &str) -> Result<Subscription, Refusal>;

    /// The totals of a subscription that has more links than [`Self::get`] returns. `None` if that returns all pending ones.
    async fn pending(&self, _id: &str) -> Result<Option<Pending>, Refusal> {
        Ok(None)
    }

    /// The subscription with one page of its links, those after this stream by name. It has none after the last.
    async fn page_of_links(&self, _id: &str, _after: &str) -> Result<Subscription, Refusal> {
        Err(Refusal::new(
            Code::NotSupported,
            "this server cannot list a subscription's linked streams page by page",
        ))
    }

    /// Changes how wakes are delivered, and returns the subscription. Links and cursors stay.
    async fn update(&self, _id: &str, _update: Update) -> Result<Subscription, Refusal> {
        Err(Refusal::new(
            Code::NotSupported,
            "this server cannot update subscriptions",
        ))
    }

    /// Removes a subscription.
    async fn delete(&self, id: &str) -> Result<(), Refusal>;

    /// Links streams by name. The positions in `named` are ignored.
    async fn link(&self, id: &str, named: StreamPositions) -> Result<(), Refusal>;

    /// Removes an explicit link.
    async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), Refusal>;

    /// Gives the wake to a worker.
    async fn claim(&self, id: &str, worker: String) -> Result<Claimed, Refusal>;

    /// Gives the wake to a worker, which keeps it only while its credentials `login` are valid. They expire at
    /// `expires_at`, in seconds since 1970.
    async fn claim_for(
        &self,
        _login: Option<Owner>,
        _expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Claimed, Refusal> {
        self.claim(id, worker).await
    }

    /// Verifies a wake token, so that the front end can reject a request before it reads the body. Returns the client
    /// whose limits apply to the request. The error does not reveal whether the subscription exists.
    async fn authenticate(&self, _id: &str, _token: &str) -> Result<Option<Owner>, Refusal> {
        Ok(None)
    }

    /// Advances cursors, then renews the lease or ends the wake. Returns whether another wake follows.
    async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, Refusal>;

    /// Releases the wake without acknowledging anything.
    async fn release(&self, id: &str, token: &str, report: Acknowledgement) -> Result<(), Refusal>;

    /// Up to `limit` subscriptions after the id `after` that begin with `prefix`, in the order of their ids.
    async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, Refusal>;

    /// As [`Subscriptions::list`], with options. The default implementation cannot select by stream.
    async fn list_with(
        &self,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Page, Refusal> {
        if options.linked_to.is_some() {
            return Err(Refusal::new(
                Code::NotSupported,
                "this server cannot list subscriptions by stream",
            ));
        }
        self.list(prefix, after, limit).await
    }

    /// Converts a time of a [`crate::Wake`] from the steady clock, if that is known here.
    fn time_of_day(&self, _steady_ms: u64) -> Option<Timestamp> {
        None
    }

    /// Like [`Self::time_of_day`], for a wake of the subscription `id`. Prefer this one: the steady clocks of different
    /// subscriptions may differ by the outages that they have seen.
    fn time_of_day_for(&self, _id: &str, steady_ms: u64) -> Option<Timestamp> {
        self.time_of_day(steady_ms)
    }

    /// The receiver's last responses, the newest first. The default implementation knows only the last.
    async fn answers(&self, id: &str) -> Result<Vec<Answer>, Refusal> {
        Ok(Vec::from_iter(self.get(id).await?.last_answer))
    }

    /// The public keys of webhooks' signatures, as JWKs. The first is the one that signs.
    async fn keys(&self) -> Result<Vec<Value>, Refusal>;
}

/// Serves the front end from another program's [`Subscriptions`], which may be a wrapper around a node.
struct Adapter<P>(P);

#[async_trait]
impl<P: Deref<Target: Subscriptions> + Send + Sync> SubscriptionApi for Adapter<P> {
    async fn create(
        &self,
        client: &Client,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.create_for(owner, id, config, base_url)).await?)
    }

    async fn get(&self, client: &Client, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.get(id)).await?)
    }

    async fn pending(&self, client: &Client, id: &str) -> Result<Option<Pending>, SubscriptionFailure> {
        Ok(serve(client, self.0.pending(id)).await?)
    }

    async fn page_of_links(
        &self,
        client: &Client,
        id: &str,
        after: &str,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.page_of_links(id, after)).await?)
    }

    async fn update(
        &self,
        client: &Client,
        id: &str,
        update: Update,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.update(id, update)).await?)
    }

    async fn delete(&self, client: &Client, id: &str) -> Result<(), SubscriptionFailure> {
        Ok(serve(client, self.0.delete(id)).await?)
    }

    async fn link(&self, client: &Client, id: &str, named: StreamPositions) -> Result<(), SubscriptionFailure> {
        Ok(serve(client, self.0.link(id, named)).await?)
    }

    async fn unlink(&self, client: &Client, id: &str, stream: &StreamName) -> Result<(), SubscriptionFailure> {
        Ok(serve(client, self.0.unlink(id, stream)).await?)
    }

    async fn claim(
        &self,
        client: &Client,
        login: Option<Owner>,
        expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.claim_for(login, expires_at, id, worker)).await?)
    }

    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, SubscriptionFailure> {
        Ok(self.0.authenticate(id, token).await?)
    }

    async fn acknowledge(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, SubscriptionFailure> {
        Ok(serve(client, self.0.acknowledge(id, token, report, is_callback)).await?)
    }

    async fn release(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
    ) -> Result<(), SubscriptionFailure> {
        Ok(serve(client, self.0.release(id, token, report)).await?)
    }

    async fn list(
        &self,
        client: &Client,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure> {
        Ok(serve_held(client, self.0.list_with(prefix, after, limit, options)).await?)
    }

    fn time_of_day(&self, id: &str, steady_ms: u64) -> Option<Timestamp> {
        self.0.time_of_day_for(id, steady_ms)
    }

    async fn answers(&self, client: &Client, id: &str) -> Result<Vec<Answer>, SubscriptionFailure> {
        Ok(serve(client, self.0.answers(id)).await?)
    }

    async fn keys(&self, client: &Client) -> Result<Vec<Value>, SubscriptionFailure> {
        Ok(serve(client, self.0.keys()).await?)
    }
}
