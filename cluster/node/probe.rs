//! Inspection of a node by simulations. It changes nothing, and production code does not call it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use weir_consensus::raft::{ApplyResult, Position, Replica, ReplicaView, ReplicatedState, advance};
use weir_journal::{Leader, LogId};
use weir_proto::entry as pb;
use weir_protocol::Timestamp;
use weir_storage::command::{Command, Reply};
use weir_storage::contract::ProducerTable;
use weir_storage::features::split::Phase;
use weir_storage::features::{subscriptions, tier};
use weir_storage::{ChildProgress, StoreFiles};
use weir_subscription::{Notification, Subscription};

use crate::base::codec::proposal_from_pb;
use crate::base::disk::StoreFile;
use crate::base::time::ClusterTime;
use crate::control::MetaGroupState;
use crate::features::subscription::Service;
use crate::features::tier::Tier;
use crate::replication::group::{Replies, StoreKind, StreamsState};
use crate::replication::replicas::ReplicaManager;

/// Access to the replicas on a node.
#[derive(Clone)]
pub struct Probe {
    meta: Arc<Replica>,
    meta_machine: Arc<MetaGroupState>,
    manager: Arc<ReplicaManager>,
    time: Arc<ClusterTime>,
    tier: Arc<Tier>,
    subscriptions: Arc<Service>,
}

/// A group's pending work for subscriptions.
#[derive(Debug, Clone, Default)]
pub struct SubscriptionWork {
    /// Streams that have changed, with the subscriptions that have not been notified yet.
    pub notes: Vec<Notification>,
    /// The group's subscriptions that need upkeep, without their links: the simulation reads this after every step.
    pub subscriptions: Vec<Subscription>,
    /// The steady clock, in milliseconds.
    pub now_ms: u64,
}

/// Limit for notifications, their watchers, and subscriptions. Simulations have fewer.
const MAX_WORK: usize = 100;

impl Probe {
    pub(crate) fn new(
        meta: Arc<Replica>,
        meta_machine: Arc<MetaGroupState>,
        manager: Arc<ReplicaManager>,
        time: Arc<ClusterTime>,
        tier: Arc<Tier>,
        subscriptions: Arc<Service>,
    ) -> Self {
        Self {
            meta,
            meta_machine,
            manager,
            time,
            tier,
            subscriptions,
        }
    }

    /// All replicas on this node, the meta group's first.
    #[must_use]
    pub fn replicas(&self) -> Vec<ReplicaView> {
        let groups = self.manager.groups();
        let local = groups.iter().filter_map(|group| group.host.local());
        let mut views = vec![self.meta.observer.view()];
        views.extend(local.map(|local| local.replica.observer.view()));
        views
    }

    /// The voters of a group, according to its replica on this node. There are two sets during a membership change.
    #[must_use]
    pub fn voters(&self, group: u64) -> Vec<BTreeSet<u64>> {
        self.replica(group)
            .map(|replica| replica.observer.status().voters)
            .unwrap_or_default()
    }

    /// The index of the last entry that a replica's state includes, and a hash of that state.
    ///
    /// # Errors
    /// When the state cannot be read, or this node has no such replica.
    pub fn state_hash(&self, group: u64) -> io::Result<(u64, u128)> {
        let hash = if group == 0 {
            self.meta_machine.state_hash()?
        } else {
            let local = self.manager.group(group).and_then(|group| group.host.local());
            local.ok_or(io::ErrorKind::NotFound)?.machine.state_hash()?
        };
        Ok((hash.applied, hash.hash))
    }

    /// The group of each slot, according to this node.
    #[must_use]
    pub fn slots(&self) -> Vec<u64> {
        crate::replication::replicas::routing_table(&self.meta_machine.states().borrow()).slots
    }

    /// The meta group's state on this node.
    #[must_use]
    pub fn meta_state(&self) -> Arc<weir_meta::MetaState> {
        Arc::clone(&self.meta_machine.states().borrow())
    }

    /// The phase of the split that a replica on this node is in.
    #[must_use]
    pub fn split_phase(&self, group: u64) -> Option<Phase> {
        self.manager
            .group(group)?
            .host
            .local()?
            .machine
            .store()
            .ownership()
            .phase()
    }

    /// The cluster version according to this node, followed by the version of the rules of each replica that it hosts.
    #[must_use]
    pub fn versions(&self) -> Vec<u32> {
        let groups = self.manager.groups();
        let local = groups.iter().filter_map(|group| group.host.local());
        let mut versions = vec![self.meta_machine.states().borrow().cluster_version()];
        versions.extend(local.map(|local| local.machine.rules()));
        versions
    }

    /// The work for subscriptions that a replica on this node has pending if it leads.
    ///
    /// # Errors
    /// When the state cannot be read, or this node has no such replica.
    pub fn subscription_work(&self, group: u64) -> io::Result<SubscriptionWork> {
        let local = self.manager.group(group).and_then(|group| group.host.local());
        let store = local.ok_or(io::ErrorKind::NotFound)?.machine.store();
        let now = self
            .steady_clock(group)
            .map(|(_, now)| now)
            .or_else(|| self.time.known_steady());
        let queued = subscriptions::queued(&*store, subscriptions::Queue::Upkeep, MAX_WORK, |_| true)
            .map_err(io::Error::other)?;
        let heads = queued
            .iter()
            .filter_map(|(_, id)| subscriptions::load(&*store, id, &subscriptions::Selection::Head).transpose());
        Ok(SubscriptionWork {
            notes: subscriptions::notes(&*store, MAX_WORK, MAX_WORK, |_| true).map_err(io::Error::other)?,
            subscriptions: heads.collect::<Result<_, _>>().map_err(io::Error::other)?,
            now_ms: now.unwrap_or_default().as_millis(),
        })
    }

    /// The steady clock of a replica on this node, with the leader that stamped its last command. `None` before cluster
    /// version 6, and until the replica has applied a command from its log.
    #[must_use]
    pub fn steady_clock(&self, group: u64) -> Option<(Leader, Timestamp)> {
        self.manager.group(group)?.host.local()?.peek_clock(&self.time)
    }

    /// Suspends updates of this node's routing table for `time`.
    pub fn hold_routing(&self, time: std::time::Duration) {
        let routing = self.manager.context().routing.clone();
        tokio::spawn(async move { routing.hold(time).await });
    }

    /// Compares a replica on this node with the others of its group, as a scrub does.
    ///
    /// # Errors
    /// When the comparison fails, or this node has no such replica.
    pub async fn compare(&self, group: u64) -> io::Result<()> {
        let replica = self.replica(group).ok_or(io::ErrorKind::NotFound)?;
        let compared = replica.comparer.compare(std::time::Duration::ZERO).await;
        compared.map_err(io::Error::other)
    }

    /// Holds back this node's commands for subscriptions, as a busy machine would, so that others overtake them.
    pub fn delay_subscription_commands(&self, delay: fn(&weir_subscription::Command) -> Option<std::time::Duration>) {
        // Only the first call has an effect.
        let _ = self.subscriptions.command_delay.set(delay);
    }

    /// How many watches of streams a replica on this node has.
    ///
    /// # Errors
    /// When the state cannot be read, or this node has no such replica.
    pub fn watches(&self, group: u64) -> io::Result<usize> {
        let local = self.manager.group(group).and_then(|group| group.host.local());
        let store = local.ok_or(io::ErrorKind::NotFound)?.machine.store();
        subscriptions::watches(&*store).map_err(io::Error::other)
    }

    /// The keys of the objects that a replica's cold tier needs.
    ///
    /// # Errors
    /// When the state cannot be read, or this node has no such replica.
    pub fn tier_keys(&self, group: u64) -> io::Result<Vec<String>> {
        let local = self.manager.group(group).and_then(|group| group.host.local());
        let store = local.ok_or(io::ErrorKind::NotFound)?.machine.store();
        let objects = tier::live_objects(&*store, usize::MAX).map_err(io::Error::other)?;
        let client = &self.tier.client;
        Ok(objects.into_iter().map(|id| client.key(group, id)).collect())
    }

    fn replica(&self, group: u64) -> Option<Arc<Replica>> {
        if group == 0 {
            return Some(Arc::clone(&self.meta));
        }
        let local = self.manager.group(group)?.host.local()?;
        Some(Arc::clone(&local.replica))
    }
}

/// A proposal in a log entry, and its reply.
#[derive(Debug, Clone)]
pub struct ReplayedProposal {
    /// The id of the front end that sent it. 0 if it is never retried.
    pub origin: u64,
    /// Its request id at that front end.
    pub id: u64,
    /// The command.
    pub command: Command,
    /// `None` for a retry that no caller waits for any more, or whose reply is lost.
    pub reply: Option<Reply>,
}

/// Applies a log entry by entry, to compute the state that every replica must have.
pub struct Replay {
    machine: Arc<dyn ReplicatedState>,
    /// The same state machine. `None` for the meta group.
    streams: Option<Arc<StreamsState>>,
    position: Position,
}

impl Replay {
    /// Replays the meta group's log.
    ///
    /// # Errors
    /// None in practice, as the state is kept in memory.
    pub fn meta() -> io::Result<Self> {
        Ok(Self {
            machine: Arc::new(MetaGroupState::open(None)?),
            streams: None,
            position: Position::default(),
        })
    }

    /// Replays the log of a group of streams, into a store of its own.
    ///
    /// # Errors
    /// When the store cannot be created.
    pub fn streams(files: Arc<dyn StoreFiles>, path: PathBuf, cache_bytes: usize) -> io::Result<Self> {
        let file = StoreFile::new(files, path, cache_bytes);
        let store = file.open().map_err(io::Error::other)?;
        let kind = StoreKind::Replaceable(file);
        let machine = Arc::new(StreamsState::open(store, kind, Arc::default())?);
        Ok(Self {
            machine: Arc::clone(&machine) as Arc<dyn ReplicatedState>,
            position: machine.position()?,
            streams: Some(machine),
        })
    }

    /// The id of the split whose fence is in force, and its child.
    #[must_use]
    pub fn fenced(&self) -> Option<(u64, u64)> {
        let ownership = self.streams.as_ref()?.store().ownership();
        let split = ownership
            .split
            .as_ref()
            .filter(|split| split.phase() == Phase::Fenced)?;
        Some((ownership.last_split, split.child))
    }

    /// Builds the child of a fenced group at `path`, for [`Self::streams`]. `members` has its nodes by replica id.
    ///
    /// # Errors
    /// When a store fails, or the group is not fenced.
    pub fn build_child(
        &self,
        files: Arc<dyn StoreFiles>,
        path: PathBuf,
        members: &BTreeMap<u64, u64>,
    ) -> io::Result<()> {
        let store = self.streams.as_ref().ok_or(io::ErrorKind::Unsupported)?.store();
        let ownership = store.ownership();
        let parent = store.replica().ok_or(io::ErrorKind::Unsupported)?;
        let fenced_at = ownership.split.as_ref().map_or(0, |split| split.fenced_at);
        let file = StoreFile::new(files, path, 0);
        let mut child = file.begin_child(ownership.last_split).map_err(io::Error::other)?;
        loop {
            match child.advance(parent).map_err(io::Error::other)? {
                ChildProgress::Copying => {}
                ChildProgress::Complete(_) => break,
                _ => return Err(io::Error::other("the group is not fenced")),
            }
        }
        let position = crate::replication::replicas::first_position(members, fenced_at);
        child.finish(position.encode_to_vec().into()).map_err(io::Error::other)
    }

    /// Applies the next entry of the log. Returns the proposals of a group of streams, with their replies.
    ///
    /// # Errors
    /// When the entry is malformed, or the store fails.
    pub fn apply(&mut self, id: LogId, payload: Bytes) -> io::Result<Vec<ReplayedProposal>> {
        let entry = advance(&mut self.position, id, payload)?;
        let command = entry.command.clone();
        let responses = self.machine.apply(vec![entry], self.position.clone())?;
        let replies = responses.into_iter().next().and_then(ApplyResult::downcast::<Replies>);
        let Some((batch, replies)) = command.zip(replies) else {
            return Ok(Vec::new());
        };
        let batch = pb::Batch::decode(batch).map_err(io::Error::other)?;
        let replayed = batch.proposals.into_iter().zip(replies).map(|(proposal, reply)| {
            Ok(ReplayedProposal {
                origin: batch.client,
                id: proposal.id,
                command: proposal_from_pb(proposal).map_err(io::Error::other)?,
                reply,
            })
        });
        replayed.collect()
    }

    /// The producers' states in all streams. Empty for the meta group.
    ///
    /// # Errors
    /// When the store fails.
    pub fn producers(&self) -> io::Result<ProducerTable> {
        match &self.streams {
            Some(streams) => streams.producers(),
            None => Ok(ProducerTable::new()),
        }
    }

    /// The hash that [`Probe::state_hash`] returns.
    ///
    /// # Errors
    /// When the store fails.
    pub fn state_hash(&self) -> io::Result<u128> {
        Ok(self.machine.state_hash()?.hash)
    }
}
