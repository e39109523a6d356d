//! Commands and reads of subscriptions in one group.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use weir_consensus::peer::{Method, Status};
use weir_proto::entry as pb;
use weir_protocol::{Consistency, Fault, StreamName};
use weir_storage::subscriptions::{self, Links, Queue, QueueEntry};
use weir_storage::{ExtendedOp, Op, Outcome, Storage, StorageError};
use weir_subscription::{Action, Command, Notification, Notifications, Page, Refusal, Response, Secrets, Subscription};

use super::Service;
use crate::codec::Malformed;
use crate::group::{Group, Scope, UNREACHABLE, plain_reply, unexpected_outcome};
use crate::limits::READ_TIMEOUT;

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

fn response(outcome: Outcome) -> Result<Response, Refusal> {
    match outcome {
        Outcome::Subscription(reply) => reply.into_result(),
        other => Err(unexpected_outcome(&other).into()),
    }
}

impl Service {
    /// Proposes a command to a group in which this node, as its leader, has found work. Fails if a split has moved that work.
    pub(super) async fn propose(&self, group: &Group, key: &str, action: Action) -> Result<Response, Refusal> {
        let op = self.delayed(command(key, action)).await;
        response(group.propose(op).await?)
    }

    /// Proposes a command to the owner of a slot.
    pub(super) async fn propose_to(&self, slot: u16, command: Command) -> Result<Response, Refusal> {
        let op: ExtendedOp = self.delayed(command).await.into();
        response(self.router().propose_to(slot, &op).await?)
    }

    /// Proposes a command to every group.
    pub(super) async fn propose_to_all(&self, action: &Action) -> Result<(), Refusal> {
        let propose = |group: Arc<Group>| async move {
            let op = self.delayed(command("", action.clone())).await;
            group.propose(op).await
        };
        let all = |groups: Vec<Arc<Group>>| try_join_all(groups.into_iter().map(propose));
        let outcomes = self.router().on_all(Consistency::Linearizable, all).await?;
        outcomes.into_iter().try_for_each(|outcome| response(outcome).map(drop))
    }

    async fn delayed(&self, command: Command) -> Op {
        if let Some(delay) = self.command_delay.get().and_then(|delay| delay(&command)) {
            tokio::time::sleep(delay).await;
        }
        Op::Subscription(command)
    }
}

fn scope(request: &pb::SubscriptionRequest) -> Scope {
    if request.list.is_some() || request.notes {
        Scope::Whole
    } else {
        Scope::Slot(weir_protocol::slot::of_control_path(&request.id))
    }
}

async fn read_eventually<T: Send + 'static>(
    group: &Group,
    scope: Scope,
    read: impl FnOnce(&dyn Storage) -> Result<T, StorageError> + Send + 'static,
) -> Result<T, Fault> {
    group
        .read_store(move |storage| Ok(scope.guard(storage, || Ok(read(storage)?))))
        .await?
}

fn list(
    storage: &dyn Storage,
    request: &pb::ListRequest,
    linked_to: Option<&str>,
) -> Result<Option<Page>, StorageError> {
    let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
    subscriptions::list_linked(storage, &request.prefix, request.after.as_deref(), limit, linked_to).map(Some)
}

fn read_for_peer(storage: &dyn Storage, request: pb::SubscriptionRequest) -> Result<Option<Bytes>, StorageError> {
    fn encoded(message: Option<impl prost::Message>) -> Option<Bytes> {
        message.map(|message| message.encode_to_vec().into())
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

/// Reads a subscription. Leaders read eventually, from their own replica: the state machine checks whatever they
/// propose as a result. Another node may send more links than were asked for.
pub(super) async fn subscription(
    group: &Group,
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
        Consistency::Linearizable => read_linearizable(group, request, read).await,
        Consistency::Eventual => read_eventually(group, scope(&request), read).await,
    }
}

/// The notifications of this group's streams that a subscription has not received yet.
pub(super) async fn notifications_for(group: &Group, id: &str) -> Result<Option<Notifications>, Fault> {
    let owned_id = id.to_owned();
    let request = pb::SubscriptionRequest {
        id: id.to_owned(),
        notes: true,
        ..pb::SubscriptionRequest::default()
    };
    read_linearizable(group, request, move |storage| {
        subscriptions::notes_for(storage, &owned_id)
    })
    .await
}

/// The cluster's secrets, if this group has them.
pub(super) async fn secrets(group: &Group) -> Result<Option<Secrets>, Fault> {
    let request = pb::SubscriptionRequest {
        secrets: true,
        ..pb::SubscriptionRequest::default()
    };
    read_linearizable(group, request, subscriptions::secrets).await
}

/// One page of this group's subscriptions.
pub(super) async fn list_subscriptions(
    group: &Group,
    request: pb::ListRequest,
    linked_to: Option<&StreamName>,
) -> Result<Page, Fault> {
    let linked_to = linked_to.map(ToString::to_string);
    let remote_request = pb::SubscriptionRequest {
        list: Some(request.clone()),
        linked_to: linked_to.clone(),
        ..pb::SubscriptionRequest::default()
    };
    let is_local = request.eventual && group.serving().is_some();
    let read = move |storage: &dyn Storage| list(storage, &request, linked_to.as_deref());
    let page = if is_local {
        read_eventually(group, Scope::Whole, read).await
    } else {
        read_linearizable(group, remote_request, read).await
    };
    Ok(page?.unwrap_or_default())
}

async fn read_linearizable<T: prost::Message + Default + 'static>(
    group: &Group,
    request: pb::SubscriptionRequest,
    read: impl FnOnce(&dyn Storage) -> Result<Option<T>, StorageError> + Send + 'static,
) -> Result<Option<T>, Fault> {
    let remote = |_| async {
        let reply: pb::SubscriptionReply = group.ask(Method::Subscription, &request, READ_TIMEOUT).await?;
        group.record_remote_time(reply.steady);
        let malformed = |_| UNREACHABLE;
        reply.found.map(|found| T::decode(found).map_err(malformed)).transpose()
    };
    let result = group.read_in(scope(&request), move |storage, _| read(storage)).await;
    group.with_failover(result, Consistency::Linearizable, remote).await
}

pub(crate) async fn serve_subscription(group: &Group, body: Bytes) -> Result<(Status, Bytes), Malformed> {
    let request = pb::SubscriptionRequest::decode(body)?;
    let found = group
        .read_in(scope(&request), move |storage, _| read_for_peer(storage, request))
        .await;
    let steady = group.now().steady.as_millis();
    Ok(plain_reply(found.map(|found| pb::SubscriptionReply { found, steady })))
}

/// Whether the local replica has work for subscriptions, now or later. An idle group must cost next to nothing,
/// so this takes no thread of its own.
pub(super) fn has_subscription_work(group: &Group) -> bool {
    let local = group.local();
    local.is_some_and(|local| !matches!(subscriptions::has_work(&*local.machine.store()), Ok(false)))
}

/// The first entries of a queue of the local replica: see [`subscriptions::queued`].
pub(super) async fn queued(
    group: &Group,
    queue: Queue,
    limit: usize,
    wanted: impl Fn(&QueueEntry) -> bool + Send + 'static,
) -> Result<Vec<QueueEntry>, Fault> {
    group
        .read_store(move |storage| subscriptions::queued(storage, queue, limit, wanted))
        .await
}

/// Changed streams of the local replica, with the subscriptions to notify: see [`subscriptions::notes`].
pub(super) async fn notifications(
    group: &Group,
    limit: usize,
    watchers: usize,
    may_notify: impl Fn(&str) -> bool + Send + 'static,
) -> Result<Vec<Notification>, Fault> {
    group
        .read_store(move |storage| subscriptions::notes(storage, limit, watchers, may_notify))
        .await
}
