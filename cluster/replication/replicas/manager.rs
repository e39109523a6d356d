//! Opens and removes the replicas on this node, according to the meta group's state.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join_all;
use parking_lot::RwLock;
use thiserror::Error;
use tokio::sync::oneshot;
use weir_consensus::blocking::on_its_own_thread;
use weir_consensus::raft::{
    ADVICE, OpenReplicaError, RaftSettings, Replica, ReplicaOptions, ReplicatedState as _, has_diverged, is_full,
    last_committed,
};
use weir_consensus::version::Versions;
use weir_journal::{Disk, ReplicaKey, SubmitError};
use weir_meta::{GroupId, MetaState, NodeId};
use weir_proto::raft::LogId;
use weir_protocol::invariant::Violation;
use weir_storage::contract::Storage;
use weir_storage::{Damage, FileOptions, FileStorage, MemoryStorage, MemtableBudget, StorageError, StoreFiles};

use super::child::built_file;
use super::first_election::first_election;
use super::inclusion::{Inclusion, inclusion};
use super::recovered::{KeptReplicas, awaits_parent, follow_recovery};
use crate::base::disk::{JOURNAL_DIR, StoreFile, is_log_lost};
use crate::replication::group::{
    Group, HealthIssue, LocalReplica, NodeContext, Offline, Prefetcher, RoutingTable, StoreKind, StreamsState,
};

/// How long to wait until the journal has removed a replica's log, before its files are deleted.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between two attempts to open or remove a replica.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Where in a data directory the replicas have their directories.
pub(crate) const GROUPS_DIR: &str = "groups";

/// The directory of a replica, inside the directory `groups`.
pub(crate) fn replica_dir(groups: &Path, group: u64, replica: u64) -> PathBuf {
    groups.join(format!("{group}-{replica}"))
}

/// The path of a replica's redb store, inside its directory.
pub(crate) fn store_file(replica: &Path) -> PathBuf {
    replica.join("streams.redb")
}

/// The storage backend of the streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StorageKind {
    /// Keeps streams in memory, until the process ends. For a cluster of one node only.
    Memory,
    /// Keeps an append log per stream. For a cluster of one node only.
    File,
    /// Keeps streams in redb, an ACID B-tree.
    Redb,
}

/// How the stores of this node's replicas are opened.
#[derive(Clone)]
pub(crate) struct StoreOptions {
    pub(crate) kind: StorageKind,
    /// Has a subdirectory for each replica.
    pub(crate) dir: PathBuf,
    /// Shared by all stores.
    pub(crate) cache_bytes: usize,
    pub(crate) memtables: Arc<MemtableBudget>,
    pub(crate) prefetcher: Prefetcher,
    pub(crate) settings: RaftSettings,
    pub(crate) keep_log_bytes: u64,
    pub(crate) versions: Versions,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) files: Arc<dyn StoreFiles>,
}

/// Why a replica could not be opened.
#[derive(Debug, Error)]
pub(crate) enum HostError {
    #[error("the store in {path} cannot be opened: {source}{}", advice(source))]
    Store { path: PathBuf, source: StorageError },
    #[error("the directory {path} cannot be used: {source}")]
    Directory { path: PathBuf, source: std::io::Error },
    #[error("the state in {path} cannot be read: {source}")]
    State { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Replica(#[from] OpenReplicaError),
    #[error("the journal in {path} lacks entries: {source}")]
    LogLost { path: PathBuf, source: OpenReplicaError },
    #[error("the store in {path} was deleted to make room for a copy")]
    Discarded { path: PathBuf },
    #[error("group {group} cannot continue after the recovery: {source}")]
    Recovery { group: u64, source: std::io::Error },
}

impl HostError {
    fn is_out_of_space(&self) -> bool {
        match self {
            Self::Store { source, .. } => *source == StorageError::Full,
            Self::Directory { source, .. } => is_full(source),
            _ => false,
        }
    }

    fn violation(&self) -> Option<Violation> {
        match self {
            Self::Store { source, .. } => source.violation(),
            Self::State { source, .. } | Self::Recovery { source, .. } => Violation::behind(source),
            Self::Replica(source) | Self::LogLost { source, .. } => source.violation.clone(),
            Self::Directory { .. } | Self::Discarded { .. } => None,
        }
    }

    /// What is damaged, if a copy of another replica's store would help.
    fn damage(&self) -> Option<String> {
        match self {
            Self::Store { source, .. } => source.damage(),
            Self::State { source, .. } => source.get_ref()?.downcast_ref::<StorageError>()?.damage(),
            Self::Replica(error) if error.is_state_lost => {
                Some("the file is missing, or older than the log".to_owned())
            }
            Self::Replica(error) => error.log_damage().map(str::to_owned),
            Self::Directory { .. } | Self::LogLost { .. } | Self::Discarded { .. } | Self::Recovery { .. } => None,
        }
    }

    /// The replica's issue, if a copy of another replica's store would end it.
    fn need_for_copy(&self) -> Option<HealthIssue> {
        match self {
            Self::Discarded { .. } => Some(HealthIssue::Lagging),
            _ => self.damage().map(Damage::new).map(HealthIssue::Damaged),
        }
    }
}

fn advice(error: &StorageError) -> String {
    match error {
        StorageError::Damaged(_) | StorageError::Failed(_) | StorageError::Violated(_) => format!(". {ADVICE}"),
        _ => String::new(),
    }
}

/// The error for a panic while a store is opened. redb panics on an invalid page instead of returning an error.
fn panicked(dir: &Path) -> HostError {
    HostError::Store {
        path: dir.to_owned(),
        source: StorageError::Damaged("its pages are inconsistent".to_owned()),
    }
}

/// All groups that this node knows, and the replicas of them that it hosts.
pub(crate) struct ReplicaManager {
    context: Arc<NodeContext>,
    options: StoreOptions,
    groups: RwLock<BTreeMap<u64, Arc<Group>>>,
    /// Locked while replicas are opened or removed. True once the node shuts down, and no replica may change any more.
    is_ended: tokio::sync::Mutex<bool>,
    /// Whether a replica could not be opened or removed yet.
    is_postponed: AtomicBool,
    builds: Arc<Builds>,
    pub(crate) kept: KeptReplicas,
}

/// The replicas whose first stores are being built.
#[derive(Default)]
struct Builds {
    replicas: parking_lot::Mutex<BTreeSet<u64>>,
    ended: tokio::sync::Notify,
}

/// Keeps a replica from being opened while its store is being built.
pub(crate) struct Building {
    builds: Arc<Builds>,
    replica: u64,
}

impl Drop for Building {
    fn drop(&mut self) {
        self.builds.replicas.lock().remove(&self.replica);
        self.builds.ended.notify_one();
    }
}

/// The routing table for a state of the meta group.
pub(crate) fn routing_table(state: &MetaState) -> RoutingTable {
    let members = |group: &weir_meta::GroupInfo| group.replicas.iter().map(|r| (r.id.0, r.node.0)).collect();
    let slots = state
        .cluster()
        .map(|cluster| cluster.slots.groups().map(|group| group.0).collect());
    RoutingTable {
        version: state.version(),
        slots: slots.unwrap_or_default(),
        groups: state
            .groups()
            .iter()
            .map(|(id, group)| (id.0, members(group)))
            .collect(),
    }
}

/// The peer addresses of all nodes in use.
pub(crate) fn addresses(state: &MetaState) -> impl Iterator<Item = (u64, String)> {
    let in_use = state.nodes().iter().filter(|(_, info)| info.state.in_use());
    in_use.map(|(node, info)| (node.0, info.addresses.peer.to_string()))
}

impl ReplicaManager {
    pub(crate) fn new(context: Arc<NodeContext>, options: StoreOptions) -> Self {
        Self {
            context,
            kept: KeptReplicas::new(Arc::clone(&options.disk)),
            options,
            groups: RwLock::default(),
            is_ended: tokio::sync::Mutex::default(),
            is_postponed: AtomicBool::new(false),
            builds: Arc::default(),
        }
    }

    /// Shared by all groups of this node.
    pub(crate) fn context(&self) -> &NodeContext {
        &self.context
    }

    pub(crate) fn group(&self, id: u64) -> Option<Arc<Group>> {
        self.groups.read().get(&id).cloned()
    }

    /// Whether all groups accept writes that need space.
    pub(crate) fn has_space(&self) -> bool {
        self.context().disk.has_plenty_on_all_volumes() && self.groups().iter().all(|group| group.host.has_space())
    }

    pub(crate) fn groups(&self) -> Vec<Arc<Group>> {
        let groups = self.groups.read();
        groups.values().cloned().collect()
    }

    /// About how much of their logs the replicas have yet to apply.
    pub(crate) fn unapplied_bytes(&self) -> u64 {
        let locals = self.groups().into_iter().filter_map(|group| group.host.local());
        locals.map(|local| local.replica.observer.unapplied_bytes()).sum()
    }

    /// About how much memory the stores' streams take, if the stores have them nowhere else.
    pub(crate) fn streams_in_memory_bytes(&self) -> u64 {
        let locals = self.groups().into_iter().filter_map(|group| group.host.local());
        locals
            .map(|local| local.machine.store().streams_in_memory_bytes())
            .sum()
    }

    /// Whether the writes of a store wait for disk space.
    pub(crate) fn lacks_space(&self) -> bool {
        let mut locals = self.groups().into_iter().filter_map(|group| group.host.local());
        locals.any(|local| local.machine.with_replica_store(|store| store.lacks_space()))
    }

    /// By group: the last entry that this node's replica knows to be committed.
    pub(crate) fn committed(&self) -> BTreeMap<u64, LogId> {
        let committed = |group: Arc<Group>| {
            let key = ReplicaKey {
                group: group.id(),
                replica: group.host.hosted()?.replica.id(),
            };
            Some((key.group, last_committed(&self.context.journal, key)?))
        };
        self.groups().into_iter().filter_map(committed).collect()
    }

    /// Opens the replicas that the state has on this node, and removes those that it no longer has.
    pub(crate) async fn follow(&self, state: &MetaState) -> Result<(), HostError> {
        let is_ended = self.is_ended.lock().await;
        if *is_ended {
            return Ok(());
        }
        let mut without_space = None;
        for (id, info) in state.groups() {
            let group = self.group_or_new(id.0);
            let mut replicas = info.replicas.iter().copied().chain(info.incoming());
            let assigned = replicas.find(|replica| replica.node == NodeId(self.context.node));
            let assigned = assigned.map(|replica| replica.id.0);
            let hosted = group.host.hosted().map(|local| local.replica.id());
            if let Some(hosted) = hosted
                && assigned != Some(hosted)
            {
                self.close_replica(&group).await;
            }
            let offline = group.host.offline().filter(|offline| assigned == Some(offline.replica));
            group.host.set_offline(offline);
            let Some(replica) = assigned else {
                continue;
            };
            let is_building = self.builds.replicas.lock().contains(&replica);
            if let Some(local) = group.host.hosted() {
                let had_diverged = local.replica.has_diverged();
                if let Err(error) = follow_recovery(&local.replica, state).await
                    && !group.host.survives_failure(&local)
                {
                    return Err(error);
                }
                if had_diverged && !local.replica.has_diverged() {
                    group.host.set_local(Some(local));
                }
            } else if !is_building && !awaits_parent(state, *id) && group.host.offline().is_none() {
                match self.host_or_await_rebuild(&group, replica, state).await {
                    Err(error) if error.is_out_of_space() => without_space = Some(error),
                    hosted => hosted?,
                }
            }
        }
        self.remove_unknown_groups(state).await;
        let is_swept = self.sweep(state).await;
        let was_postponed = self
            .is_postponed
            .swap(!is_swept || without_space.is_some(), Ordering::Relaxed);
        if !was_postponed && let Some(error) = without_space {
            tracing::warn!(%error, "a new replica is waiting for disk space");
        }
        Ok(())
    }

    /// Forgets the groups that a recovery has left behind with another history.
    async fn remove_unknown_groups(&self, state: &MetaState) {
        for group in self.groups() {
            if state.group(GroupId(group.id())).is_some() {
                continue;
            }
            self.close_replica(&group).await;
            self.groups.write().remove(&group.id());
        }
    }

    /// Marks a replica's store as being built. `None` if the replica has been opened, by this process or an earlier one.
    pub(crate) async fn begin_build(&self, group: u64, replica: u64) -> Option<Building> {
        let _lock = self.lock().await?;
        let store = store_file(&self.replica_dir(group, replica));
        let is_missing = matches!(self.options.files.exists(&store), Ok(false));
        if !is_missing {
            return None;
        }
        self.builds.replicas.lock().insert(replica);
        Some(Building {
            builds: Arc::clone(&self.builds),
            replica,
        })
    }

    /// Waits until a build has ended. Its replica may be opened then.
    pub(crate) async fn build_ended(&self) {
        self.builds.ended.notified().await;
    }

    /// Waits for a change in progress, and prevents further ones. Otherwise, shutdown could close a replica whose files are
    /// being deleted, or miss one that is just being opened.
    pub(crate) async fn end(&self) {
        *self.is_ended.lock().await = true;
    }

    fn group_or_new(&self, id: u64) -> Arc<Group> {
        let mut groups = self.groups.write();
        let group = groups
            .entry(id)
            .or_insert_with(|| Group::start(id, Arc::clone(&self.context)));
        Arc::clone(group)
    }

    pub(crate) fn replica_dir(&self, group: u64, replica: u64) -> PathBuf {
        replica_dir(&self.options.dir, group, replica)
    }

    pub(crate) fn options(&self) -> &StoreOptions {
        &self.options
    }

    /// Keeps replicas from being opened or removed until the result is dropped. `None` during shutdown.
    pub(crate) async fn lock(&self) -> Option<tokio::sync::MutexGuard<'_, bool>> {
        let is_ended = self.is_ended.lock().await;
        if *is_ended { None } else { Some(is_ended) }
    }

    /// Opens a replica. If its store is damaged or missing, or its log violates an invariant, the replica stays offline, and the node serves
    /// its other groups. Needs [`Self::lock`].
    pub(crate) async fn host_or_await_rebuild(
        &self,
        group: &Arc<Group>,
        replica: u64,
        state: &MetaState,
    ) -> Result<(), HostError> {
        let offline = match self.host(group, replica, state).await {
            Ok(()) => None,
            Err(error) => {
                let issue = match (error.violation(), error.need_for_copy()) {
                    (Some(violation), _) => HealthIssue::Stopped(violation),
                    (None, Some(issue)) if group.host.may_go_offline() => issue,
                    _ => return Err(error),
                };
                let machine = Weak::new();
                Some(Offline {
                    replica,
                    issue,
                    machine,
                })
            }
        };
        group.host.set_offline(offline);
        Ok(())
    }

    /// A group's share of the cache. It is proportional to its slots, so a parent and its child add up to the parent's old share.
    pub(crate) fn cache_share(&self, state: &MetaState, group: u64) -> usize {
        self.options.cache_bytes / usize::from(weir_meta::limits::SLOTS) * state.slots_of(GroupId(group)).len()
    }

    /// Whether the group is a split's child whose parent has another history on this node. A child that was built from it would
    /// differ from the other replicas, and no log would show that.
    fn has_diverged_parent(&self, group: u64, state: &MetaState) -> bool {
        let split = state.splits().current.as_ref().filter(|split| split.child.0 == group);
        let parent = split.and_then(|split| self.group(split.parent.0));
        let issue = parent.and_then(|parent| parent.host.health_issue());
        matches!(issue, Some((_, HealthIssue::Diverged(_))))
    }

    async fn host(&self, group: &Arc<Group>, replica: u64, state: &MetaState) -> Result<(), HostError> {
        let dir = self.replica_dir(group.id(), replica);
        let share = self.cache_share(state, group.id());
        let options = self.options.clone();
        let path = dir.clone();
        let watchers = Arc::clone(group.host.watchers());
        let is_built_wrong = self.has_diverged_parent(group.id(), state);
        let open = move || {
            if is_built_wrong {
                // The replica starts empty then, and gets a copy.
                let _ = options.files.remove(&built_file(&path));
            }
            open_machine(&options, &path, share, watchers)
        };
        // Opening a store after a crash may take long. It must not occupy a thread of the pool that serves reads.
        let spawned = on_its_own_thread("weir-open", open);
        let opening_store = spawned.map_err(|source| HostError::Directory {
            path: dir.clone(),
            source,
        })?;
        let machine = opening_store.await.unwrap_or_else(|_| Err(panicked(&dir)))?;
        let machine = Arc::new(machine);
        let key = ReplicaKey {
            group: group.id(),
            replica,
        };
        let initial_members = initial_members(state, GroupId(group.id()), replica);
        let opening_replica = Replica::open(ReplicaOptions {
            group: group.id(),
            replica,
            journal: Arc::clone(&self.context.journal),
            peers: Arc::clone(&self.context.peers),
            machine: Arc::clone(&machine) as Arc<dyn weir_consensus::raft::ReplicatedState>,
            settings: self.options.settings,
            keep_log_bytes: self.options.keep_log_bytes,
            initial_members: initial_members.clone(),
            guards: Arc::clone(&self.context.standing.guards),
        });
        // Opening applies the log entries that the store lacks, so redb may panic here too.
        let unwound = AssertUnwindSafe(opening_replica).catch_unwind().await;
        let opened = unwound.map_err(|_| panicked(&dir))?;
        let store_damage = || {
            let source = StorageError::Damaged(machine.store().damage()?.to_string());
            let path = dir.clone();
            Some(HostError::Store { path, source })
        };
        // A restore and a split set the marker too, but only a replica that others can copy to gives up its store.
        let may_have_made_room = machine.came_by_snapshot() && group.host.may_go_offline();
        let replica = opened.map_err(|error| match store_damage() {
            Some(damage) => damage,
            None if error.is_state_lost && may_have_made_room => HostError::Discarded { path: dir.clone() },
            None if is_log_lost(&self.context.journal, key, &*machine) => HostError::LogLost {
                path: self.options.dir.with_file_name(JOURNAL_DIR),
                source: error,
            },
            None => error.into(),
        })?;
        if let Err(error) = follow_recovery(&replica, state).await {
            // Its last checkpoint may fail as well.
            let _ = replica.close().await;
            return Err(store_damage().unwrap_or(error));
        }
        tracing::info!(group = group.id(), replica = replica.id(), "hosting a replica");
        if replica.has_diverged() {
            self.context.standing.guards.diverged.notify_one();
        }
        group
            .host
            .set_local(Some(Arc::new(LocalReplica::new(Arc::clone(&replica), machine))));
        if let Some(initial_members) = initial_members {
            first_election(&replica, initial_members, false, Arc::clone(&self.context.peers));
        } else if let Some(split) = state.splits().current.as_ref()
            && split.child.0 == group.id()
        {
            let replicas = state.group(split.child).into_iter().flat_map(|info| &info.replicas);
            let members = replicas.map(|replica| (replica.id.0, replica.node.0)).collect();
            first_election(&replica, members, true, Arc::clone(&self.context.peers));
        }
        Ok(())
    }

    /// Leaves its files to [`Self::sweep`].
    async fn close_replica(&self, group: &Group) {
        let Some(local) = group.host.hosted() else {
            return;
        };
        tracing::info!(group = group.id(), replica = local.replica.id(), "removing a replica");
        group.host.set_local(None);
        group.host.watchers().end_all();
        let _ = local.replica.close().await;
    }

    /// Whether its group has all that a former replica has acknowledged.
    async fn inclusion_of(&self, key: ReplicaKey, state: &MetaState) -> Inclusion {
        let context = &self.context;
        let kept_replicas = state.recovery().map(|recovery| recovery.kept_replicas.as_slice());
        if kept_replicas.unwrap_or_default().contains(&key.replica) || has_diverged(&context.journal, key) {
            return Inclusion::Lacking;
        }
        match last_committed(&context.journal, key) {
            Some(committed) => inclusion(&context.peers, state, key.group, committed).await,
            None => Inclusion::Included,
        }
    }

    /// Removes a replica's log, and deletes its files once that is durable. The other order could leave a log without its
    /// state, which the next start would refuse. If this fails, the next sweep tries again.
    ///
    /// With `is_kept`, the files stay.
    async fn remove(&self, key: ReplicaKey, dir: &Path, is_kept: bool) {
        if is_kept && let Err(error) = self.kept.keep(dir) {
            tracing::warn!(path = %dir.display(), %error, "marking a replica's files as kept failed");
            return;
        }
        let (sender, done) = oneshot::channel();
        let on_removed = Box::new(move |result| {
            let _ = sender.send(result);
        });
        match self.context.journal.remove_replica(key, on_removed) {
            Ok(()) => {}
            // The journal is already removing the log.
            Err(SubmitError::Removed) => return,
            Err(error) => {
                tracing::warn!(group = key.group, replica = key.replica, %error, "removing a replica's log failed");
                return;
            }
        }
        match tokio::time::timeout(REMOVE_TIMEOUT, done).await {
            Ok(Ok(Ok(()))) if is_kept => {}
            Ok(Ok(Ok(()))) => self.remove_dir(dir),
            _ => tracing::warn!(
                group = key.group,
                replica = key.replica,
                "removal of a replica's files postponed"
            ),
        }
    }

    /// Removes the replicas that this node has lost, also while it was down. Returns `false` if it had to leave one.
    async fn sweep(&self, state: &MetaState) -> bool {
        let mut former = self.former_replicas(state);
        former.retain(|(_, dir)| !self.kept.is_kept(dir));
        let inclusions = join_all(former.iter().map(|(key, _)| self.inclusion_of(*key, state))).await;
        let is_complete = !inclusions.contains(&Inclusion::Unknown);
        for ((key, dir), inclusion) in former.into_iter().zip(inclusions) {
            if inclusion != Inclusion::Unknown {
                self.remove(key, &dir, inclusion == Inclusion::Lacking).await;
            }
        }
        is_complete
    }

    /// Waits until [`Self::follow`] should be repeated for what it has postponed.
    pub(crate) async fn retry_due(&self) {
        if !self.is_postponed.load(Ordering::Relaxed) {
            std::future::pending::<()>().await;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    /// The replicas that still have a directory here, but are not in the state. Ignores ids that are newer than the state.
    pub(crate) fn former_replicas(&self, state: &MetaState) -> Vec<(ReplicaKey, PathBuf)> {
        let names = self.options.disk.list(&self.options.dir).unwrap_or_default();
        let mut former = Vec::new();
        let in_state: BTreeSet<(u64, u64)> = state
            .groups()
            .iter()
            .flat_map(|(id, info)| {
                let replicas = info.replicas.iter().copied().chain(info.incoming());
                replicas.map(|replica| (id.0, replica.id.0))
            })
            .chain(state.reserved().map(|(group, replica)| (group.0, replica.id.0)))
            .collect();
        for name in names {
            let ids = name.split_once('-');
            let ids = ids.and_then(|(group, replica)| Some((group.parse().ok()?, replica.parse().ok()?)));
            let Some((group, replica)) = ids else {
                continue;
            };
            if replica <= state.last_replica_id() && !in_state.contains(&(group, replica)) {
                former.push((ReplicaKey { group, replica }, self.options.dir.join(name)));
            }
        }
        former
    }

    fn remove_dir(&self, path: &Path) {
        // This follows links to another disk. The next step reports a failure.
        let _ = self.options.files.remove(&store_file(path));
        match self.options.disk.remove_dir(path) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!(path = %path.display(), %error, "removing a replica's files failed");
            }
            _ => {}
        }
    }
}

/// The group's first members, if `replica` is one of them.
fn initial_members(state: &MetaState, group: GroupId, replica: u64) -> Option<BTreeMap<u64, u64>> {
    let info = state.group(group)?;
    let last = state.last_initial_replica()?;
    let is_unchanged = info.change.is_none() && info.replicas.iter().all(|replica| replica.id.0 <= last);
    let members: BTreeMap<u64, u64> = info.replicas.iter().map(|r| (r.id.0, r.node.0)).collect();
    (is_unchanged && members.contains_key(&replica)).then_some(members)
}

fn open_machine(
    options: &StoreOptions,
    dir: &Path,
    cache_bytes: usize,
    watchers: Arc<crate::replication::group::Watchers>,
) -> Result<StreamsState, HostError> {
    let store_error = |source| HostError::Store {
        path: dir.to_owned(),
        source,
    };
    if options.kind != StorageKind::Memory {
        options.disk.create_dir(dir).map_err(|source| HostError::Directory {
            path: dir.to_owned(),
            source,
        })?;
    }
    let (store, kind): (Arc<dyn Storage>, StoreKind) = match options.kind {
        StorageKind::Memory => (Arc::new(MemoryStorage::new()), StoreKind::Fixed),
        StorageKind::File => {
            let options = FileOptions {
                dir: dir.join("streams"),
            };
            let store = FileStorage::open(&options).map_err(store_error)?;
            (Arc::new(store), StoreKind::Fixed)
        }
        StorageKind::Redb => {
            let file = StoreFile {
                files: Arc::clone(&options.files),
                path: store_file(dir),
                cache_bytes,
                waits_for_space: true,
            };
            super::child::adopt(dir, &file.files).map_err(|error| store_error(error.into()))?;
            let store = file.open().map_err(store_error)?;
            (store, StoreKind::Replaceable(file))
        }
    };
    let opened = StreamsState::open(store, kind, watchers).and_then(|machine| machine.with_versions(options.versions));
    let opened = opened.map(|machine| machine.with_budget(Arc::clone(&options.memtables)));
    let opened = opened.map(|machine| machine.with_prefetcher(options.prefetcher.clone()));
    opened.map_err(|source| HostError::State {
        path: dir.to_owned(),
        source,
    })
}
