//! Commands and reads of subscriptions in one group.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;
use weir_consensus::peer::{Method, Status};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, StreamName};
use weir_storage::subscriptions::{self, Links, Queue, QueueEntry};
use weir_storage::{Op, Outcome, Storage, StorageError};
use weir_subscription::{Action, Command, Notification, Notifications, Page, Refusal, Response, Secrets, Subscription};

use super::failover::plain_reply;
use super::{Group, mixed_up};
use crate::codec::Malformed;
use crate::limits::{COUNTED_AT_A_TIME, READ_TIMEOUT, SUBSCRIPTION_COUNT_INTERVAL, SUBSCRIPTION_COUNT_PAUSES};

const NOT_HERE: Fault = Fault::Unavailable("this node no longer has a replica of the subscription");

/// See [`crate::Probe::delay_subscription_commands`].
pub(crate) type CommandDelay = OnceLock<fn(&Command) -> Option<Duration>>;

/// How many subscriptions are in each condition, by its name.
pub(crate) type Conditions = BTreeMap<&'static str, u64>;

fn list(
    storage: &dyn Storage,
    request: &pb::ListRequest,
    linked_to: Option<&str>,
) -> Result<Option<Page>, StorageError> {
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    subscriptions::list_linked(storage, &request.prefix, request.after.as_deref(), limit, linked_to).map(Some)
}

fn read_for_peer(storage: &dyn Storage, request: pb::SubscriptionRequest) -> Result<Option<Bytes>, StorageError> {
    fn encoded(found: Option<impl prost::Message>) -> Option<Bytes> {
        found.map(|found| found.encode_to_vec().into())
    }
    let load = |links| subscriptions::load(storage, &request.id, &links).map(encoded);
    match &request.list {
        Some(page) => list(storage, page, request.linked_to.as_deref()).map(encoded),
        None if request.secrets => subscriptions::secrets(storage).map(encoded),
        None if request.notes => subscriptions::notes_for(storage, &request.id).map(encoded),
        None if request.without_quiet_links => load(Links::Active),
        None if request.streams.is_empty() => load(Links::All),
        None => load(Links::Named(request.streams)),
    }
}

impl Group {
    /// Counts the subscriptions, and then pauses in proportion to the time that this took.
    pub(crate) async fn count_subscriptions(self: Arc<Self>) -> Duration {
        let began = Instant::now();
        if let Ok(counted) = self.count_conditions().await {
            *self.conditions.lock() = counted;
        }
        tokio::time::sleep(began.elapsed() * SUBSCRIPTION_COUNT_PAUSES).await;
        SUBSCRIPTION_COUNT_INTERVAL
    }

    /// Has a command applied for the subscription or stream `key`.
    pub(crate) async fn command(&self, key: &str, action: Action) -> Result<Response, Refusal> {
        let (draw, second_draw) = uuid::Uuid::new_v4().as_u64_pair();
        self.command_drawn(key, action, (draw, second_draw)).await
    }

    /// Has a command applied with given random numbers.
    pub(crate) async fn command_drawn(
        &self,
        key: &str,
        action: Action,
        (draw, second_draw): (u64, u64),
    ) -> Result<Response, Refusal> {
        let command = Command {
            key: key.to_owned(),
            draw,
            second_draw,
            action: Some(action),
        };
        if let Some(delay) = self.context.command_delay.get().and_then(|delay| delay(&command)) {
            tokio::time::sleep(delay).await;
        }
        match self.propose(Op::Subscription(command)).await? {
            Outcome::Subscription(reply) => reply.into_result(),
            other => Err(mixed_up(&other).into()),
        }
    }

    /// Reads a subscription. Leaders read eventually, from their own replica: the state machine checks whatever they
    /// propose as a result. Another node may send more links than were asked for.
    pub(crate) async fn subscription(
        &self,
        id: &str,
        links: Links,
        consistency: Consistency,
    ) -> Result<Option<Subscription>, Fault> {
        let request = pb::SubscriptionRequest {
            id: id.to_owned(),
            without_quiet_links: matches!(links, Links::None | Links::Active),
            streams: match &links {
                Links::Named(streams) => streams.clone(),
                _ => Vec::new(),
            },
            ..pb::SubscriptionRequest::default()
        };
        let id = id.to_owned();
        let read = move |storage: &dyn Storage| subscriptions::load(storage, &id, &links);
        match consistency {
            Consistency::Linearizable => self.read_linearizable(request, read).await,
            Consistency::Eventual => self.read_replica(read).await,
        }
    }

    /// The notes of this group's streams that a subscription has not got yet.
    pub(crate) async fn notes_for(&self, id: &str) -> Result<Option<Notifications>, Fault> {
        let wanted = id.to_owned();
        let request = pb::SubscriptionRequest {
            id: id.to_owned(),
            notes: true,
            ..pb::SubscriptionRequest::default()
        };
        self.read_linearizable(request, move |storage| subscriptions::notes_for(storage, &wanted))
            .await
    }

    /// The cluster's secrets, if this group has them.
    pub(crate) async fn secrets(&self) -> Result<Option<Secrets>, Fault> {
        let request = pb::SubscriptionRequest {
            secrets: true,
            ..pb::SubscriptionRequest::default()
        };
        self.read_linearizable(request, subscriptions::secrets).await
    }

    /// One page of this group's subscriptions.
    pub(crate) async fn list_subscriptions(
        &self,
        request: pb::ListRequest,
        linked_to: Option<&StreamName>,
    ) -> Result<Page, Fault> {
        let linked_to = linked_to.map(ToString::to_string);
        let asked = pb::SubscriptionRequest {
            list: Some(request.clone()),
            linked_to: linked_to.clone(),
            ..pb::SubscriptionRequest::default()
        };
        let is_local = request.eventual && self.serving().is_some();
        let read = move |storage: &dyn Storage| list(storage, &request, linked_to.as_deref());
        let page = if is_local {
            self.read_replica(read).await
        } else {
            self.read_linearizable(asked, read).await
        };
        Ok(page?.unwrap_or_default())
    }

    async fn read_linearizable<T: prost::Message + Default + 'static>(
        &self,
        request: pb::SubscriptionRequest,
        read: impl FnOnce(&dyn Storage) -> Result<Option<T>, StorageError> + Send + 'static,
    ) -> Result<Option<T>, Fault> {
        let remote = |_| async {
            let reply: pb::SubscriptionReply = self.ask(Method::Subscription, &request, READ_TIMEOUT).await?;
            self.hear_remote(reply.steady);
            let malformed = |_| super::remote::NOBODY;
            reply.found.map(|found| T::decode(found).map_err(malformed)).transpose()
        };
        let result = self.read_after_barrier(read).await;
        self.with_failover(result, Consistency::Linearizable, remote).await
    }

    pub(super) async fn serve_subscription(&self, body: Bytes) -> Result<(Status, Bytes), Malformed> {
        let request = pb::SubscriptionRequest::decode(body)?;
        let found = self
            .read_after_barrier(move |storage| read_for_peer(storage, request))
            .await;
        let steady = self.now().steady.as_millis();
        Ok(plain_reply(found.map(|found| pb::SubscriptionReply { found, steady })))
    }

    async fn count_conditions(&self) -> Result<Conditions, Fault> {
        let mut counted = Conditions::new();
        let mut next = Some(String::new());
        while let Some(from) = next {
            let read = move |storage: &dyn Storage| subscriptions::conditions(storage, &from, COUNTED_AT_A_TIME);
            let (conditions, rest) = self.read_replica(read).await?;
            for condition in conditions {
                *counted.entry(condition.name()).or_default() += 1;
            }
            next = rest;
        }
        Ok(counted)
    }

    /// The subscriptions as they were counted last, if this node leads: each counts on one node.
    pub(crate) fn conditions(&self) -> Conditions {
        match self.leads() {
            true => self.conditions.lock().clone(),
            false => Conditions::new(),
        }
    }

    /// Whether the replica here has anything to do for subscriptions, now or later. An idle group must cost next to nothing,
    /// so this takes no thread of its own.
    pub(crate) fn has_subscription_work(&self) -> bool {
        let local = self.local();
        local.is_some_and(|local| !matches!(subscriptions::has_work(&*local.machine.store()), Ok(false)))
    }

    /// The first places of a queue of the replica here: see [`subscriptions::queued`].
    pub(crate) async fn queued(
        &self,
        queue: Queue,
        limit: usize,
        wanted: impl Fn(&QueueEntry) -> bool + Send + 'static,
    ) -> Result<Vec<QueueEntry>, Fault> {
        self.read_replica(move |storage| subscriptions::queued(storage, queue, limit, wanted))
            .await
    }

    /// Streams of the replica here that have changed, and who is to be told: see [`subscriptions::notes`].
    pub(crate) async fn notes(
        &self,
        limit: usize,
        watchers: usize,
        may_be_told: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<Vec<Notification>, Fault> {
        self.read_replica(move |storage| subscriptions::notes(storage, limit, watchers, may_be_told))
            .await
    }

    async fn read_replica<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, Fault> {
        let local = self.local().ok_or(NOT_HERE)?;
        Ok(self.with_storage(&local, read).await??)
    }
}
