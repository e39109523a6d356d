//! Commands and reads of subscriptions in one group.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use weir_budget::{Client, Held};
use weir_consensus::peer::{Method, Status};
use weir_proto::entry::{self as pb, subscription_request::Selection as PbSelection};
use weir_protocol::{Consistency, Fault, StreamName};
use weir_storage::StorageError;
use weir_storage::contract::Storage;
pub(super) use weir_storage::features::subscriptions::Selection;
use weir_storage::features::subscriptions::{self, Bounds, Filter, Queue, QueueEntry, Selected};
use weir_subscription::{
    Action, Command, Notification, Notifications, Page, Pending, Response, Secrets, Subscription, SubscriptionFailure,
};

use super::Service;
use crate::base::codec::Malformed;
use crate::base::limits::{
    COUNT_PAGE_ENTRIES, NOTIFICATIONS_PER_ROUND, NOTIFIED_BYTES_PER_ROUND, READ_TIMEOUT, WATCHERS_PER_NOTIFICATION,
};
use crate::replication::group::{Bounded, Group, Scope, UNREACHABLE, plain_reply};

/// Holds commands back, in simulations.
pub(super) type CommandDelay = OnceLock<fn(&Command) -> Option<Duration>>;

/// A command with fresh random numbers, for the subscription or stream `key`.
pub(super) fn command(key: &str, action: Action) -> Command {
    let (draw, second_draw) = uuid::Uuid::new_v4().as_u64_pair();
    Command {
        key: key.to_owned(),
        draw,
        second_draw,
        action: Some(action),
    }
}

impl Service {
    /// Proposes a command to a group in which this node, as its leader, has found work. Fails if a split has moved that work.
    pub(super) async fn propose(
        &self,
        group: &Group,
        key: &str,
        action: Action,
    ) -> Result<Response, SubscriptionFailure> {
        let command = self.delayed(command(key, action)).await;
        group.writer.propose(&self.client, command).await?.decode_result()
    }

    /// Proposes a command to the owner of a slot.
    pub(super) async fn propose_to(&self, slot: u16, command: Command) -> Result<Response, SubscriptionFailure> {
        let command = self.delayed(command).await;
        self.router()
            .propose_to(&self.client, slot, command)
            .await?
            .decode_result()
    }

    /// Proposes a command to every group.
    pub(super) async fn propose_to_all(&self, action: &Action) -> Result<(), SubscriptionFailure> {
        let propose = |group: Arc<Group>| async move {
            let command = self.delayed(command("", action.clone())).await;
            group.writer.propose(&self.client, command).await
        };
        let all = |groups: Vec<Arc<Group>>| try_join_all(groups.into_iter().map(propose));
        let replies = self
            .router()
            .on_all(&self.client, Consistency::Linearizable, all)
            .await?;
        replies
            .into_iter()
            .try_for_each(|reply| reply.decode_result().map(drop))
    }

    async fn delayed(&self, command: Command) -> Command {
        if let Some(delay) = self.command_delay.get().and_then(|delay| delay(&command)) {
            tokio::time::sleep(delay).await;
        }
        command
    }
}

fn scope(request: &pb::SubscriptionRequest) -> Scope {
    if request.list.is_some() || request.notes || request.count_below.is_some() {
        Scope::Whole
    } else {
        Scope::Slot(weir_protocol::slot::of_control_path(&request.id))
    }
}

/// What a read has found, if anything.
struct Found<T> {
    value: Option<T>,
    bytes: u64,
    is_cut: bool,
    pending: Option<Pending>,
}

impl<T> From<Option<T>> for Found<T> {
    fn from(value: Option<T>) -> Self {
        Self {
            value,
            bytes: 0,
            is_cut: false,
            pending: None,
        }
    }
}

impl<T> Found<T> {
    fn of<S: Into<Option<T>>>(selected: Selected<S>) -> Self {
        Self {
            value: selected.value.into(),
            bytes: selected.bytes,
            is_cut: selected.is_cut,
            pending: selected.pending,
        }
    }

    fn decode(reply: pb::SubscriptionReply) -> Result<Self, Fault>
    where
        T: prost::Message + Default,
    {
        Ok(Self {
            value: reply.found.map(T::decode).transpose().map_err(|_| UNREACHABLE)?,
            bytes: reply.bytes,
            is_cut: reply.is_cut,
            pending: reply
                .pending_streams
                .map(|streams| Pending::new(streams, reply.pending_bytes)),
        })
    }

    fn encode(self) -> pb::SubscriptionReply
    where
        T: prost::Message,
    {
        pb::SubscriptionReply {
            found: self.value.map(|value| value.encode_to_vec().into()),
            steady: 0,
            bytes: self.bytes,
            is_cut: self.is_cut,
            pending_streams: self.pending.map(|pending| pending.streams),
            pending_bytes: self.pending.map_or(0, |pending| pending.bytes),
        }
    }
}

/// Reads what a request asks for.
type Reader<T> = fn(&dyn Storage, &pb::SubscriptionRequest) -> Result<Found<T>, StorageError>;

fn bounds(request: &pb::SubscriptionRequest) -> Bounds {
    let max_bytes = if request.max_bytes == 0 {
        u64::MAX
    } else {
        request.max_bytes
    };
    Bounds::new(true, max_bytes)
}

fn read_subscription(
    storage: &dyn Storage,
    request: &pb::SubscriptionRequest,
) -> Result<Found<Subscription>, StorageError> {
    let selection = match &request.selection {
        Some(PbSelection::OnlyHead(_)) => Selection::Head,
        Some(PbSelection::OnlyUnwatched(_)) => Selection::Unwatched,
        Some(PbSelection::LinksAfter(after)) => Selection::After(after.clone()),
        None if request.without_quiet_links => Selection::Active,
        None if request.streams.is_empty() => Selection::All,
        None | Some(PbSelection::OnlyNamed(_)) => Selection::Named(request.streams.clone()),
    };
    subscriptions::select(storage, &request.id, &selection, bounds(request)).map(Found::of)
}

fn request_for(id: &str, selection: &Selection) -> pb::SubscriptionRequest {
    let mut request = pb::SubscriptionRequest {
        id: id.to_owned(),
        without_quiet_links: true,
        ..pb::SubscriptionRequest::default()
    };
    match selection {
        Selection::Head => request.selection = Some(PbSelection::OnlyHead(true)),
        Selection::Unwatched => request.selection = Some(PbSelection::OnlyUnwatched(true)),
        Selection::Named(streams) => {
            request.selection = Some(PbSelection::OnlyNamed(true));
            request.without_quiet_links = streams.is_empty();
            request.streams.clone_from(streams);
        }
        Selection::After(after) => {
            request.selection = Some(PbSelection::LinksAfter(after.clone()));
            request.without_quiet_links = false;
        }
        Selection::Active => {}
        _ => request.without_quiet_links = false,
    }
    request
}

fn read_page(storage: &dyn Storage, request: &pb::SubscriptionRequest) -> Result<Found<Page>, StorageError> {
    let Some(list) = &request.list else {
        return Ok(None.into());
    };
    let filter = Filter {
        prefix: &list.prefix,
        after: list.after.as_deref(),
        linked_to: request.linked_to.as_deref(),
    };
    let limit = usize::try_from(list.limit).unwrap_or(usize::MAX);
    subscriptions::select_page(storage, filter, limit, bounds(request)).map(Found::of)
}

fn read_count(storage: &dyn Storage, request: &pb::SubscriptionRequest) -> Result<Found<u64>, StorageError> {
    let count = subscriptions::count_below(storage, request.count_below(), request.count_limit)?;
    Ok(Some(count).into())
}

fn read_secrets(storage: &dyn Storage, _: &pb::SubscriptionRequest) -> Result<Found<Secrets>, StorageError> {
    subscriptions::secrets(storage).map(Found::from)
}

fn read_notifications(
    storage: &dyn Storage,
    request: &pb::SubscriptionRequest,
) -> Result<Found<Notifications>, StorageError> {
    subscriptions::notes_for(storage, &request.id).map(Found::from)
}

fn read_for_peer(
    storage: &dyn Storage,
    request: &pb::SubscriptionRequest,
) -> Result<pb::SubscriptionReply, StorageError> {
    match &request.list {
        Some(_) => read_page(storage, request).map(Found::encode),
        None if request.secrets => read_secrets(storage, request).map(Found::encode),
        None if request.notes => read_notifications(storage, request).map(Found::encode),
        None if request.count_below.is_some() => read_count(storage, request).map(Found::encode),
        None => read_subscription(storage, request).map(Found::encode),
    }
}

/// An eventual read needs a local replica.
async fn read<T: prost::Message + Default + 'static>(
    client: &Client,
    group: &Group,
    request: pb::SubscriptionRequest,
    consistency: Consistency,
    reader: Reader<T>,
) -> Result<Found<T>, Fault> {
    let scope = scope(&request);
    let request = Arc::new(request);
    let local_request = Arc::clone(&request);
    let local = move |storage: &dyn Storage| reader(storage, &local_request);
    if consistency == Consistency::Eventual {
        let guarded = move |storage: &dyn Storage| Ok(scope.guard(storage, || Ok(local(storage)?)));
        return group.host.read_store(guarded).await?;
    }
    let remote = |_| async {
        let reply: pb::SubscriptionReply = group
            .remote
            .ask(client, Method::Subscription, &*request, READ_TIMEOUT)
            .await?;
        group.remote.record_remote_time(reply.steady);
        Found::decode(reply)
    };
    let result = group.reader.read_in(scope, move |storage, _| local(storage)).await;
    group
        .reader
        .with_failover(result, Consistency::Linearizable, remote)
        .await
}

/// Reads a subscription, and the totals of its links if they are indexed. Leaders read
/// eventually, from their own replica: the state machine checks whatever they propose as a result. Another node may send more
/// links than were asked for.
pub(super) async fn with_totals(
    client: &Client,
    group: &Group,
    id: &str,
    selection: &Selection,
    consistency: Consistency,
) -> Result<Option<(Held<Subscription>, Option<Pending>)>, Fault> {
    let within = |max_bytes| async move {
        let request = pb::SubscriptionRequest {
            max_bytes,
            ..request_for(id, selection)
        };
        let found = read(client, group, request, consistency, read_subscription).await?;
        Ok(Bounded {
            value: found.value.map(|subscription| (subscription, found.pending)),
            bytes: found.bytes,
            // A head is read whole within any bound, so a second read would save nothing. Its reader may also hold memory
            // already, and would then wait for itself.
            is_cut: found.is_cut && *selection != Selection::Head,
        })
    };
    let Held { value, memory } = group.context().read_bounded(client, within).await?;
    Ok(value.map(|(value, pending)| (Held { value, memory }, pending)))
}

/// [`with_totals`] without them.
pub(super) async fn subscription(
    client: &Client,
    group: &Group,
    id: &str,
    selection: Selection,
    consistency: Consistency,
) -> Result<Option<Held<Subscription>>, Fault> {
    let found = with_totals(client, group, id, &selection, consistency).await?;
    Ok(found.map(|(subscription, _)| subscription))
}

/// The notifications of this group's streams that a subscription has not received yet.
pub(super) async fn notifications_for(
    client: &Client,
    group: &Group,
    id: &str,
) -> Result<Option<Notifications>, Fault> {
    let request = pb::SubscriptionRequest {
        id: id.to_owned(),
        notes: true,
        ..pb::SubscriptionRequest::default()
    };
    Ok(
        read(client, group, request, Consistency::Linearizable, read_notifications)
            .await?
            .value,
    )
}

/// The cluster's secrets, if this group has them.
pub(super) async fn secrets(client: &Client, group: &Group) -> Result<Option<Secrets>, Fault> {
    let request = pb::SubscriptionRequest {
        secrets: true,
        ..pb::SubscriptionRequest::default()
    };
    Ok(read(client, group, request, Consistency::Linearizable, read_secrets)
        .await?
        .value)
}

/// How many of this group's subscriptions lie below a path, up to `limit`.
pub(super) async fn count_below(client: &Client, group: &Group, path: &str, limit: u64) -> Result<u64, Fault> {
    let request = pb::SubscriptionRequest {
        count_below: Some(path.to_owned()),
        count_limit: limit,
        ..pb::SubscriptionRequest::default()
    };
    let found = read(client, group, request, Consistency::Linearizable, read_count).await?;
    Ok(found.value.unwrap_or(0))
}

/// One page of this group's subscriptions, within `max_bytes`.
pub(super) async fn list_subscriptions(
    client: &Client,
    group: &Group,
    list: pb::ListRequest,
    linked_to: Option<&StreamName>,
    max_bytes: u64,
) -> Result<Bounded<Page>, Fault> {
    let is_local = list.eventual && group.host.serving().is_some();
    let consistency = if is_local {
        Consistency::Eventual
    } else {
        Consistency::Linearizable
    };
    let request = pb::SubscriptionRequest {
        list: Some(list),
        linked_to: linked_to.map(ToString::to_string),
        max_bytes,
        ..pb::SubscriptionRequest::default()
    };
    let found = read(client, group, request, consistency, read_page).await?;
    Ok(Bounded {
        value: found.value.unwrap_or_default(),
        bytes: found.bytes,
        is_cut: found.is_cut,
    })
}

/// The ids of the local replica's next subscriptions.
pub(super) async fn ids(group: &Group, after: Option<&String>) -> Result<Vec<String>, Fault> {
    let after = after.cloned();
    let read = move |storage: &dyn Storage| subscriptions::ids(storage, after.as_deref(), COUNT_PAGE_ENTRIES);
    group.reader.read_after_barrier(read).await
}

pub(crate) async fn serve_subscription(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let request = pb::SubscriptionRequest::decode(body)?;
    let reply = group
        .reader
        .read_in(scope(&request), move |storage, _| read_for_peer(storage, &request))
        .await;
    let steady = group.host.now().steady.as_millis();
    Ok(plain_reply(
        reply.map(|reply| pb::SubscriptionReply { steady, ..reply }),
    ))
}

/// Whether the local replica may have work for subscriptions, now or later. An idle group must cost next to nothing,
/// so this takes no thread of its own, and does not read a store that could block it.
pub(super) fn may_have_subscription_work(group: &Group) -> bool {
    let store = group.host.local().map(|local| local.machine.store());
    store.is_some_and(|store| store.may_block() || subscriptions::has_work(&*store) != Ok(false))
}

/// The first entries of a queue of the local replica: see [`subscriptions::queued`].
pub(super) async fn queued(
    group: &Group,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool + Send + 'static,
) -> Result<Vec<QueueEntry>, Fault> {
    group
        .host
        .read_store(move |storage| subscriptions::queued(storage, queue, limit, wanted))
        .await
}

/// Changed streams of the local replica, with the subscriptions to notify: see [`subscriptions::notes_from`].
pub(super) async fn notifications(
    group: &Group,
    first: String,
    may_notify: impl Fn(&str) -> bool + Send + 'static,
) -> Result<Vec<Notification>, Fault> {
    let read = move |storage: &dyn Storage| {
        subscriptions::notes_from(
            storage,
            &first,
            NOTIFICATIONS_PER_ROUND,
            WATCHERS_PER_NOTIFICATION,
            NOTIFIED_BYTES_PER_ROUND,
            may_notify,
        )
    };
    group.host.read_store(read).await
}
