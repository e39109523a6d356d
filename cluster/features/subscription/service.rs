//! The service's state, and its implementation of the trait `SubscriptionApi`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::watch;
use weir_budget::{Client, Held};
use weir_meta::MetaState;
use weir_protocol::{Consistency, Feature, StreamName, Timestamp};
use weir_storage::features::subscriptions::Selection;
use weir_subscription::api::{Patience, SubscriptionApi};
use weir_subscription::json::PublicKey;
use weir_subscription::{
    Acknowledgement, Action, Answer, Claimed, Code, Config, Created, FailingStream, ListOptions, MAX_ID_BYTES, Owner,
    Page, Pending, Refusal, Report, Response, StreamPositions, Subscription, SubscriptionFailure, Take, Transport,
    Update,
};

use super::backoffs::Backoffs;
use super::conditions::Conditions;
use super::counters;
use super::in_flight::InFlight;
use super::keys::SecretsCache;
use super::ops::{self, CommandDelay};
use super::quota::Locks;
use crate::base::limits::{LONGEST_GROUP_PAUSE, LONGEST_SUBSCRIPTION_PAUSE};
use crate::features::streams::ClusterStreams;
use crate::replication::replicas::Router;

/// Serves requests for the cluster's subscriptions, and runs their background work on this node.
pub(crate) struct Service {
    /// Whom this handle works for. It is the node, except in the result of [`Self::for_client`].
    pub(super) client: Client,
    state: Arc<ServiceState>,
}

impl Deref for Service {
    type Target = ServiceState;

    fn deref(&self) -> &ServiceState {
        &self.state
    }
}

/// How subscriptions reach their receivers and workers.
#[derive(Clone, Default)]
pub struct DeliveryOptions {
    /// Posts webhooks. Without one, subscriptions that need it are refused.
    pub transport: Option<Arc<dyn Transport>>,
    /// The public base URL of all streams. Without it, each subscription uses the URL through which it was created.
    pub base_url: Option<String>,
    /// The scheme of the nodes' ports for clients, `http` or `https`, for callbacks that go directly to a node.
    pub client_scheme: Option<&'static str>,
}

/// What all handles of the service share.
pub(crate) struct ServiceState {
    pub(crate) streams: Arc<ClusterStreams>,
    pub(super) delivery: DeliveryOptions,
    /// The control plane's state, which has the tokens.
    pub(super) states: watch::Receiver<Arc<MetaState>>,
    pub(super) secrets: SecretsCache,
    /// By group: the last count on this node.
    pub(super) conditions: Mutex<BTreeMap<u64, Conditions>>,
    pub(crate) command_delay: CommandDelay,
    pub(super) in_flight: Arc<InFlight>,
    /// Groups whose subscriptions could not be notified.
    pub(super) notify_backoffs: Arc<Backoffs<u64>>,
    /// Groups that did not return stream positions in time.
    pub(super) position_backoffs: Backoffs<u64>,
    /// Subscriptions whose upkeep failed.
    pub(super) upkeep_backoffs: Arc<Backoffs<String>>,
    /// Subscriptions for whose pattern this node lists streams in the background.
    pub(super) scanning: Arc<Mutex<BTreeSet<String>>>,
    pub(super) create_locks: Locks,
    pub(super) link_locks: Locks,
    pub(super) take_locks: Locks,
    /// By group: the stream at which the next round of notifications begins, unless that is the first.
    pub(super) relay_cursors: Mutex<BTreeMap<u64, String>>,
}

pub(super) fn subscription_of(response: Response) -> Result<Subscription, SubscriptionFailure> {
    match response {
        Response::Subscription(subscription) => Ok(*subscription),
        other => Err(unexpected(&other).into()),
    }
}

pub(super) fn unexpected(response: &Response) -> Refusal {
    Refusal::new(
        Code::Internal,
        format!("unexpected response to a command: {response:?}"),
    )
}

pub(super) fn missing(id: &str) -> Refusal {
    let text = match weir_subscription::Root::of_id(id) {
        Some((root, id)) => format!("there is no subscription '{id}' below the root '{}'", root.path()),
        None => format!("there is no subscription '{id}'"),
    };
    Refusal::new(Code::NotFound, text)
}

impl Service {
    pub(crate) fn new(
        streams: Arc<ClusterStreams>,
        states: watch::Receiver<Arc<MetaState>>,
        delivery: DeliveryOptions,
    ) -> Self {
        counters::describe();
        let in_flight = InFlight::new(streams.router.context().webhook_memory.limit());
        let state = ServiceState {
            streams,
            delivery,
            states,
            secrets: SecretsCache::default(),
            conditions: Mutex::default(),
            command_delay: OnceLock::new(),
            in_flight: Arc::new(in_flight),
            notify_backoffs: Arc::new(Backoffs::new("notifying a group's subscriptions", LONGEST_GROUP_PAUSE)),
            position_backoffs: Backoffs::new("reading a group's stream positions", LONGEST_SUBSCRIPTION_PAUSE),
            upkeep_backoffs: Arc::new(Backoffs::new("subscription upkeep", LONGEST_SUBSCRIPTION_PAUSE)),
            scanning: Arc::default(),
            create_locks: Locks::default(),
            link_locks: Locks::default(),
            take_locks: Locks::default(),
            relay_cursors: Mutex::default(),
        };
        Self {
            client: Client::node().clone(),
            state: Arc::new(state),
        }
    }

    /// A handle whose reads and commands count for `client`.
    pub(super) fn for_client(&self, client: &Client) -> Self {
        Self {
            client: client.clone(),
            state: Arc::clone(&self.state),
        }
    }

    pub(super) fn streams(&self) -> &ClusterStreams {
        &self.streams
    }

    pub(crate) fn router(&self) -> &Router {
        &self.streams.router
    }

    /// The cluster's wall clock, in seconds since 1970.
    pub(super) fn wall_seconds(&self) -> u64 {
        self.router().context().time.wall().as_millis() / 1000
    }

    /// Whether the cluster's version has worker subscriptions.
    pub(super) fn has_workers(&self) -> bool {
        self.states.borrow().has(Feature::WorkerSubscriptions)
    }

    /// Refuses an invalid id, and any request while the node serves no clients.
    pub(super) fn check(&self, id: &str) -> Result<(), SubscriptionFailure> {
        self.router().context().require_serving()?;
        if id.is_empty() || id.len() > MAX_ID_BYTES || id.chars().any(char::is_control) {
            Err(Refusal::new(
                Code::InvalidRequest,
                format!("a subscription id must have 1 to {MAX_ID_BYTES} bytes and no control characters"),
            )
            .into())
        } else {
            Ok(())
        }
    }

    /// Proposes a command to the subscription's group, and returns its result.
    pub(super) async fn command(&self, id: &str, action: Action) -> Result<Response, SubscriptionFailure> {
        self.propose_to(weir_protocol::slot::of_control_path(id), ops::command(id, action))
            .await
    }

    /// Reads a subscription linearizably, with the totals of its links if they are indexed.
    pub(super) async fn find_with_totals(
        &self,
        id: &str,
        selection: &Selection,
    ) -> Result<Option<(Held<Subscription>, Option<Pending>)>, SubscriptionFailure> {
        self.check(id)?;
        let read = |group: Arc<crate::replication::group::Group>| async move {
            ops::with_totals(&self.client, &group, id, selection, Consistency::Linearizable).await
        };
        Ok(self
            .router()
            .on_slot(weir_protocol::slot::of_control_path(id), read)
            .await?)
    }

    /// Reads a subscription linearizably.
    pub(super) async fn find(
        &self,
        id: &str,
        selection: Selection,
    ) -> Result<Option<Held<Subscription>>, SubscriptionFailure> {
        let found = self.find_with_totals(id, &selection).await?;
        Ok(found.map(|(subscription, _)| subscription))
    }

    /// Reads a subscription linearizably. Fails if it does not exist.
    pub(super) async fn load(&self, id: &str, selection: Selection) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.find(id, selection).await?.ok_or_else(|| missing(id).into())
    }
}

/// Converts a time on the steady clock to the time of day, by the difference between the two clocks at `now`.
fn time_of_day(now: weir_storage::Moment, steady_ms: u64) -> Option<Timestamp> {
    let wall_ms = steady_ms
        .saturating_add(now.wall.as_millis())
        .checked_sub(now.steady.as_millis());
    wall_ms.map(Timestamp::from_millis)
}

/// Each operation is the inherent method of the same name, in its own file.
#[async_trait]
impl SubscriptionApi for Service {
    async fn create(
        &self,
        client: &Client,
        owner: Option<Owner>,
        id: &str,
        config: Config,
        base_url: &str,
    ) -> Result<Held<Created>, SubscriptionFailure> {
        self.for_client(client).create(owner, id, config, base_url).await
    }

    async fn get(&self, client: &Client, id: &str) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.for_client(client).get(id).await
    }

    async fn pending(&self, client: &Client, id: &str) -> Result<Option<Pending>, SubscriptionFailure> {
        let found = self.for_client(client).find_with_totals(id, &Selection::Head).await?;
        Ok(found.and_then(|(_, pending)| pending))
    }

    async fn page_of_links(
        &self,
        client: &Client,
        id: &str,
        after: &str,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.for_client(client)
            .load(id, Selection::After(after.to_owned()))
            .await
    }

    async fn update(
        &self,
        client: &Client,
        id: &str,
        update: Update,
    ) -> Result<Held<Subscription>, SubscriptionFailure> {
        self.for_client(client).update(id, update).await
    }

    async fn delete(&self, client: &Client, id: &str) -> Result<(), SubscriptionFailure> {
        self.for_client(client).delete(id).await
    }

    async fn link(&self, client: &Client, id: &str, named: StreamPositions) -> Result<(), SubscriptionFailure> {
        self.for_client(client).link(id, named).await
    }

    async fn unlink(&self, client: &Client, id: &str, stream: &StreamName) -> Result<(), SubscriptionFailure> {
        self.for_client(client).unlink(id, stream).await
    }

    async fn claim(
        &self,
        client: &Client,
        login: Option<Owner>,
        expires_at: Option<u64>,
        id: &str,
        worker: String,
    ) -> Result<Held<Claimed>, SubscriptionFailure> {
        self.for_client(client).claim(login, expires_at, id, worker).await
    }

    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, SubscriptionFailure> {
        Ok(self.authenticate(id, token).await?.login)
    }

    async fn acknowledge(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, SubscriptionFailure> {
        self.for_client(client)
            .acknowledge(id, token, report, is_callback)
            .await
    }

    async fn release(
        &self,
        client: &Client,
        id: &str,
        token: &str,
        report: Acknowledgement,
    ) -> Result<(), SubscriptionFailure> {
        self.for_client(client).release(id, token, report).await
    }

    async fn take(
        &self,
        client: &Client,
        id: &str,
        take: Take,
        patience: Option<Patience<'_>>,
    ) -> Result<Subscription, SubscriptionFailure> {
        let service = self.for_client(client);
        match patience {
            Some(patience) => service.take(id, take, patience).await,
            None => service.take_now(id, take).await,
        }
    }

    async fn report(&self, client: &Client, id: &str, report: Report) -> Result<Vec<String>, SubscriptionFailure> {
        self.for_client(client).report(id, report).await
    }

    async fn retry(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        self.for_client(client).retry(id, failing).await
    }

    async fn skip(&self, client: &Client, id: &str, failing: FailingStream) -> Result<(), SubscriptionFailure> {
        self.for_client(client).skip(id, failing).await
    }

    async fn list(
        &self,
        client: &Client,
        prefix: &str,
        after: Option<&str>,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Held<Page>, SubscriptionFailure> {
        self.for_client(client).list(prefix, after, limit, options).await
    }

    fn time_of_day(&self, id: &str, steady_ms: u64) -> Option<Timestamp> {
        time_of_day(self.router().control_group(id).ok()?.remote.reported_now(), steady_ms)
    }

    async fn answers(&self, client: &Client, id: &str) -> Result<Vec<Answer>, SubscriptionFailure> {
        self.for_client(client).last_responses(id).await
    }

    async fn keys(&self, client: &Client) -> Result<Vec<PublicKey>, SubscriptionFailure> {
        self.check("keys")?;
        let keys = self.for_client(client).current_secrets().await?.signing_keys();
        Ok(keys.iter().map(weir_subscription::SigningKey::public).collect())
    }
}
