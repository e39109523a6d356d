//! The trait `Subscriptions`: which commands an operation takes, in which groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use futures_util::future::try_join_all;
use serde_json::Value;
use tokio::sync::watch;
use weir_meta::MetaState;
use weir_proto::entry as pb;
use weir_protocol::StreamName;
use weir_subscription::{
    Ack, Acknowledge, Acknowledgement, Action, Claim, Claimed, Code, Config, Create, Created, Fence, Linked,
    MAX_ID_BYTES, MAX_TOLD, Nothing, Owner, Page, Refusal, Response, StreamPosition, StreamPositions, Subscription,
    Subscriptions, Transport, Unlink, Wake,
};

use super::counters;
use super::keys::SecretsCopy;
use super::pauses::Pauses;
use super::under_way::UnderWay;
use super::upkeep::fence;
use crate::limits::{LONGEST_GROUP_PAUSE, LONGEST_SUBSCRIPTION_PAUSE};
use crate::router::Router;
use crate::streams::ClusterStreams;

/// The cluster version that brought subscriptions.
const SUPPORTED_FROM: u32 = 3;

/// Subscriptions of the whole cluster, as one node serves them and looks after them.
pub(crate) struct Service {
    streams: Arc<ClusterStreams>,
    transport: OnceLock<Arc<dyn Transport>>,
    /// The root of all streams as clients know it, if the operator says so.
    base_url: OnceLock<String>,
    /// The control plane's state, which has the tokens.
    pub(super) states: watch::Receiver<Arc<MetaState>>,
    pub(super) secrets: SecretsCopy,
    pub(super) under_way: Arc<UnderWay>,
    /// Groups whose subscriptions could not be told of changes.
    pub(super) silent_groups: Arc<Pauses<u64>>,
    /// Groups that did not say in time how their streams are.
    pub(super) unseen_groups: Pauses<u64>,
    /// Subscriptions that could not be looked after.
    pub(super) held_up: Arc<Pauses<String>>,
}

fn unwatched(known: &Subscription) -> BTreeMap<String, Linked> {
    let mut links = known.links.clone();
    links.retain(|_, link| !link.watched);
    links
}

fn unexpected(response: &Response) -> Refusal {
    Refusal::new(
        Code::Internal,
        format!("a command had another command's answer: {response:?}"),
    )
}

fn missing(id: &str) -> Refusal {
    Refusal::new(Code::NotFound, format!("there is no subscription '{id}'"))
}

impl Service {
    pub(crate) fn new(streams: Arc<ClusterStreams>, states: watch::Receiver<Arc<MetaState>>) -> Self {
        counters::describe();
        Self {
            streams,
            transport: OnceLock::new(),
            base_url: OnceLock::new(),
            states,
            secrets: SecretsCopy::default(),
            under_way: Arc::default(),
            silent_groups: Arc::new(Pauses::new(
                "telling a group's subscriptions of changes",
                LONGEST_GROUP_PAUSE,
            )),
            unseen_groups: Pauses::new("looking at a group's streams", LONGEST_SUBSCRIPTION_PAUSE),
            held_up: Arc::new(Pauses::new("looking after a subscription", LONGEST_SUBSCRIPTION_PAUSE)),
        }
    }

    pub(super) fn streams(&self) -> &ClusterStreams {
        &self.streams
    }

    pub(super) fn router(&self) -> &Router {
        &self.streams.router
    }

    /// Has webhooks posted by `transport` from now on.
    pub(crate) fn post_by(&self, transport: Arc<dyn Transport>) {
        // The first one stays.
        let _ = self.transport.set(transport);
    }

    /// Has all subscriptions name this root of all streams, whatever their creators knew.
    pub(crate) fn name_root(&self, base_url: String) {
        // The first one stays.
        let _ = self.base_url.set(base_url);
    }

    /// Corrects the address that clients and receivers get.
    pub(super) fn correct_root(&self, subscription: &mut Subscription) {
        if let Some(base_url) = self.base_url.get() {
            subscription.base_url.clone_from(base_url);
        }
    }

    pub(super) fn transport(&self) -> Option<&Arc<dyn Transport>> {
        self.transport.get()
    }

    /// Whether the cluster's version knows subscriptions.
    pub(super) fn is_supported(&self) -> bool {
        self.router().context().versions.running() >= SUPPORTED_FROM
    }

    /// Refuses what this cluster's version does not know yet.
    pub(super) fn require_version(&self, needed: u32, what: &str) -> Result<(), Refusal> {
        let running = self.router().context().versions.running();
        if running >= needed {
            return Ok(());
        }
        let text = format!(
            "{what} come with cluster version {needed}, and this cluster has version {running}: it rises when all nodes have \
             a newer Weir"
        );
        Err(Refusal::new(Code::NotSupported, text))
    }

    fn check(&self, id: &str) -> Result<(), Refusal> {
        self.require_version(SUPPORTED_FROM, "subscriptions")?;
        match id.is_empty() || id.len() > MAX_ID_BYTES || id.chars().any(char::is_control) {
            true => Err(Refusal::new(
                Code::InvalidRequest,
                format!("a subscription's id has 1 to {MAX_ID_BYTES} bytes and no control characters"),
            )),
            false => Ok(()),
        }
    }

    /// Looks at the streams that nobody watches, after all notes have come. The note of an answered append may still be
    /// on its way, some streams may not be watched yet, and others may just have been linked.
    async fn look_everywhere(&self, id: &str) -> Result<StreamPositions, Refusal> {
        self.catch_up(id).await?;
        let known = self.known(id).await?;
        let links = unwatched(&known).into_iter();
        self.look_again((id, known.number), links).await
    }

    /// Has a command applied in the group of a subscription.
    pub(super) async fn command(&self, id: &str, action: Action) -> Result<Response, Refusal> {
        self.router().control_group(id)?.command(id, action).await
    }

    /// A subscription without its quiet links: see [`weir_subscription::Linked::is_quiet`].
    pub(super) async fn find(&self, id: &str) -> Result<Option<Subscription>, Refusal> {
        self.check(id)?;
        let group = self.router().control_group(id)?;
        Ok(group.subscription_without_quiet_links(id).await?)
    }

    async fn known(&self, id: &str) -> Result<Subscription, Refusal> {
        self.find(id).await?.ok_or_else(|| missing(id))
    }

    /// A subscription with all links.
    async fn whole(&self, id: &str) -> Result<Subscription, Refusal> {
        self.check(id)?;
        let found = self.router().control_group(id)?.subscription(id).await?;
        found.ok_or_else(|| missing(id))
    }

    /// Finds out what is not stored: whether a subscription is suspended, and how far streams have grown during a wake,
    /// as their subscription is told only after it.
    async fn refresh(&self, subscriptions: &mut [Subscription]) {
        for subscription in &mut *subscriptions {
            subscription.suspended = self.suspended(subscription);
            self.correct_root(subscription);
        }
        let links = subscriptions.iter().flat_map(|subscription| &subscription.links);
        let stale = links.filter(|(_, link)| link.seen.exists() && !link.watched);
        let stale: BTreeSet<String> = stale.map(|(stream, _)| stream.clone()).collect();
        // While a group is away, what is known is better than nothing.
        let Ok(now) = self.look(stale).await else {
            return;
        };
        let now: BTreeMap<&String, &StreamPosition> = now.pairs().collect();
        for (stream, link) in subscriptions
            .iter_mut()
            .flat_map(|subscription| &mut subscription.links)
        {
            let same_life = now.get(stream).filter(|now| now.incarnation == link.seen.incarnation);
            link.seen.tail = same_life.map_or(0, |now| now.tail).max(link.seen.tail);
        }
    }

    async fn claims(&self, token: &str, said: &Acknowledgement) -> Result<Fence, Refusal> {
        let claims = self.token_key().await?.verify(token);
        let claims = claims.ok_or_else(|| Refusal::new(Code::TokenInvalid, "the token is none of this server's"))?;
        match claims.generation == said.generation && claims.wake_id == said.wake_id {
            true => Ok(claims),
            false => Err(Refusal::new(Code::Fenced, "the token belongs to another wake")),
        }
    }
}

#[async_trait]
impl Subscriptions for Service {
    async fn create_for(
        &self,
        owner: Option<Owner>,
        id: &str,
        mut config: Config,
        base_url: &str,
    ) -> Result<Created, Refusal> {
        let spellings = std::mem::take(&mut config.spellings);
        let known = self.find(id).await?;
        if let (None, Some(url)) = (&known, &config.webhook_url) {
            match self.transport() {
                Some(transport) => transport.check(url).await?,
                None => return Err(Refusal::new(Code::WebhookUrlRejected, "this server posts no webhooks")),
            }
        }
        // A create with the same configuration, by somebody with the rights, resumes a suspended subscription.
        let takes_over = known.as_ref().is_some_and(|known| self.suspended(known).is_some());
        let seen = match known {
            Some(_) => StreamPositions::default(),
            None => self.look(config.streams.iter().cloned()).await?,
        };
        let draws = uuid::Uuid::new_v4().as_u64_pair();
        let create = Create {
            config,
            base_url: base_url.to_owned(),
            seen: seen.seen,
            owner,
            takes_over,
            spellings,
        };
        let group = self.router().control_group(id)?;
        let mut subscription = match group.command_drawn(id, Action::Create(create), draws).await? {
            Response::Subscription(subscription) => *subscription,
            other => return Err(unexpected(&other)),
        };
        let is_new = subscription.number == draws.0;
        // Also after an attempt that was cut short: what comes after the answer must not be missed.
        if subscription.match_at.is_some() {
            self.spread(&subscription).await?;
            subscription = self.whole(id).await?;
        }
        self.correct_root(&mut subscription);
        Ok(Created { is_new, subscription })
    }

    async fn get(&self, id: &str) -> Result<Subscription, Refusal> {
        let mut subscription = self.whole(id).await?;
        self.refresh(std::slice::from_mut(&mut subscription)).await;
        Ok(subscription)
    }

    async fn delete(&self, id: &str) -> Result<(), Refusal> {
        self.check(id)?;
        let Some(subscription) = self.router().control_group(id)?.subscription(id).await? else {
            return Ok(());
        };
        match self.command(id, Action::Delete(Nothing {})).await {
            Err(refusal) if refusal.code != Code::NotFound => return Err(refusal),
            _ => {}
        }
        self.withdraw(&subscription).await;
        let watched = subscription.links.into_iter().filter(|(_, link)| link.watched);
        let watched = watched.map(|(stream, link)| (stream, link.seen));
        self.unwatch(id, subscription.number, watched).await;
        Ok(())
    }

    async fn link(&self, id: &str, named: StreamPositions) -> Result<(), Refusal> {
        self.check(id)?;
        let link = StreamPositions {
            spellings: named.spellings,
            ..self.look(named.streams).await?
        };
        self.command(id, Action::Link(link)).await.map(drop)
    }

    async fn unlink(&self, id: &str, stream: &StreamName) -> Result<(), Refusal> {
        let known = self.known(id).await?;
        let unlink = Unlink {
            stream: stream.to_string(),
        };
        self.command(id, Action::Unlink(unlink)).await?;
        // Others are removed when their stream changes, but this one may never come back. A later link does not know
        // its old life, so that watch stays.
        let link = known.links.get(stream.as_str());
        if let Some(link) = link.filter(|link| link.watched && link.seen.incarnation > 0 && link.seen.gone) {
            self.unwatch(id, known.number, [(stream.to_string(), link.seen)]).await;
        }
        Ok(())
    }

    async fn claim(&self, id: &str, worker: String) -> Result<Claimed, Refusal> {
        let known = self.known(id).await?;
        let reason = match known.owner.is_some() && known.links_apart > 0 {
            // The worker gets to know all of them.
            true => self.suspended(&self.whole(id).await?),
            false => self.suspended(&known),
        };
        if let Some(reason) = reason {
            return Err(Refusal::new(
                Code::Forbidden,
                format!("the subscription is suspended: {reason}"),
            ));
        }
        let is_pending = known.links.values().any(weir_subscription::Linked::is_pending);
        let now = self.router().context().time.steady().as_millis();
        let lease = known.wake.as_ref().and_then(|wake| wake.lease_until);
        let seen = if known.config.is_webhook() || lease.is_some_and(|until| until > now) {
            // The claim is going to be refused.
            StreamPositions::default()
        } else if is_pending {
            // Nobody watches streams during a wake. The worker can begin without those that do not respond.
            self.look_where_possible((id, known.number), unwatched(&known)).await
        } else {
            self.look_everywhere(id).await?
        };
        // A worker that gets an error must not hold the wake, so the answer's parts are read first.
        let token_key = self.token_key().await?;
        let is_held = known.wake.as_ref().is_some_and(|wake| wake.holder.is_some());
        let quiet = match known.links_apart > 0 && !is_held {
            true => self.whole(id).await?.links,
            false => BTreeMap::new(),
        };
        let claim = async |seen| {
            let worker = worker.clone();
            self.command(id, Action::Claim(Claim { worker, seen })).await
        };
        let claimed = match claim(seen).await {
            // What was pending is gone, and nobody has looked at the other streams.
            Err(refusal) if is_pending && refusal.code == Code::NoPendingWork => {
                claim(self.look_everywhere(id).await?).await?
            }
            claimed => claimed?,
        };
        let mut subscription = match claimed {
            Response::Subscription(subscription) => *subscription,
            other => return Err(unexpected(&other)),
        };
        // The worker gets to know all streams, also those without news.
        let count = subscription.link_count().min(MAX_TOLD);
        let add = |links: &mut BTreeMap<String, Linked>, quiet| {
            for (stream, link) in quiet {
                links.entry(stream).or_insert(link);
            }
        };
        add(&mut subscription.links, quiet);
        if subscription.links.len() < count
            && let Ok(whole) = self.whole(id).await
        {
            // Some have become quiet since, or the holder's lease was over.
            add(&mut subscription.links, whole.links);
        }
        let wake = subscription.wake.as_ref().map(|wake| fence(&subscription, wake));
        let claims = wake.ok_or_else(|| Refusal::new(Code::Internal, "a claim without a wake"))?;
        let token = token_key.sign(&claims);
        Ok(Claimed { subscription, token })
    }

    async fn authenticate(&self, id: &str, token: &str) -> Result<Option<Owner>, Refusal> {
        self.check(id)?;
        let invalid = || Refusal::new(Code::TokenInvalid, "the token was not issued for this subscription");
        let fence = self.token_key().await?.verify(token).ok_or_else(invalid)?;
        let known = self.find(id).await?.filter(|known| known.number == fence.number);
        Ok(known.ok_or_else(invalid)?.owner)
    }

    async fn acknowledge(
        &self,
        id: &str,
        token: &str,
        said: Acknowledgement,
        is_callback: bool,
    ) -> Result<bool, Refusal> {
        let known = self.known(id).await?;
        let fence = self.claims(token, &said).await?;
        let acks: Vec<Ack> = said
            .acks
            .into_iter()
            .map(|(stream, offset)| Ack {
                stream: stream.to_string(),
                position: offset.position(),
            })
            .collect();
        // A worker may have read beyond the tail that is known, and its wake's end asks whether there is more.
        let is_acked = |stream: &str| acks.iter().any(|ack| ack.stream == stream);
        let links = known.links.into_iter();
        let links = links.filter(|(stream, link)| (said.done && !link.watched) || is_acked(stream));
        let mut links: BTreeMap<String, Linked> = links.collect();
        // Links on which nothing is to be done were not read.
        for ack in &acks {
            links.entry(ack.stream.clone()).or_default();
        }
        let seen = self.look_again((id, known.number), links.into_iter()).await?;
        // A worker of before learns first that its wake is over.
        if known.wake.is_some_and(|wake| wake.id == fence.wake_id) {
            self.check_boundaries(&acks, &seen).await?;
        }
        let acknowledge = Acknowledge {
            fence,
            acks,
            done: said.done,
            seen,
            is_callback,
        };
        match self.command(id, Action::Acknowledge(acknowledge)).await? {
            Response::NextWake(next) => Ok(next),
            other => Err(unexpected(&other)),
        }
    }

    async fn release(&self, id: &str, token: &str, said: Acknowledgement) -> Result<(), Refusal> {
        let known = self.known(id).await?;
        let fence = self.claims(token, &said).await?;
        let now = self.router().context().time.steady().as_millis();
        let has_wake = |wake: &Wake| wake.id == fence.wake_id && wake.lease_until.is_some_and(|until| until > now);
        let is_current = known.wake.as_ref().is_some_and(has_wake);
        if is_current {
            self.refresh_links(&known).await;
        }
        match self.command(id, Action::Release(fence)).await {
            // A stream that was created anew has ended the wake just now.
            Err(refusal) if is_current && refusal.code == Code::Fenced => Ok(()),
            released => released.map(drop),
        }
    }

    async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Page, Refusal> {
        self.check("list")?;
        let request = pb::ListRequest {
            prefix: prefix.to_owned(),
            after: after.map(ToOwned::to_owned),
            limit: limit as u64,
            eventual: false,
            with_expired: false,
        };
        let groups = self.router().groups();
        let pages = groups.iter().map(|group| group.list_subscriptions(request.clone()));
        let mut all = Page::merged(try_join_all(pages).await?, limit);
        self.refresh(&mut all.subscriptions).await;
        Ok(all)
    }

    async fn keys(&self) -> Result<Vec<Value>, Refusal> {
        self.check("keys")?;
        let keys = self.current_secrets().await?.signing_keys();
        Ok(keys.iter().map(weir_subscription::SigningKey::public).collect())
    }
}
