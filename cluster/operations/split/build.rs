//! Builds the store of a split's child on this node, from the local replica of its parent.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use thiserror::Error;
use tokio::time::{Instant, sleep};
use weir_consensus::blocking::blocking;
use weir_consensus::peer::{Address, Method, TrafficClass};
use weir_meta::{GroupId, Replica, Split, SplitStage};
use weir_proto::control as pb;
use weir_protocol::Fault;
use weir_storage::contract::Storage;
use weir_storage::features::split::{Built, Phase};
use weir_storage::{ChildProgress, ChildStore, StorageError};

use super::{Splitter, slot_set};
use crate::base::disk::StoreFile;
use crate::base::limits::{MAINTENANCE_PAUSE, SURVEY_TIMEOUT};
use crate::base::work::WorkKind;
use crate::replication::group::Group;
use crate::replication::replicas::{building_file, built_file, first_position};

pub(super) const CACHE_BYTES: usize = 8 << 20;

/// A replica is ready for the fence after a round that has taken no longer than this, as the last one will take about as long.
const READY_ROUND: Duration = Duration::from_millis(250);

/// If writes keep every round longer than that, the replica is ready after this many rounds.
const MAX_ROUNDS: u32 = 8;

/// The shortest pause between two rounds of a replica that is ready.
const ROUND_PAUSE: Duration = Duration::from_millis(200);

/// How often a waiting build checks its parent's phase.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Why a node does not have the child's store.
#[derive(Debug, Error)]
pub(crate) enum BuildError {
    #[error("its disk has no room for a copy of {0} bytes")]
    NoRoom(u64),
    #[error("its replica of the group is not available")]
    NoParent,
    #[error("the split has continued without this node")]
    Obsolete,
    #[error(transparent)]
    Store(#[from] StorageError),
    #[error(transparent)]
    Group(#[from] Fault),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Tier(#[from] crate::features::tier::TierError),
}

/// The members of a child, as replica and node ids.
pub(super) type Members = BTreeMap<u64, u64>;

impl Splitter {
    /// Builds the child of each split that is planned on this node.
    pub(super) async fn build_children(self: Arc<Self>) {
        let mut states = self.states.clone();
        let node = self.manager.context().node;
        let mut last_id = 0;
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            let local = state.reserved().find(|(_, replica)| replica.node.0 == node);
            if let Some(split) = &state.splits().current
                && split.id != last_id
                && let Some((_, replica)) = local
            {
                last_id = split.id;
                let members = state
                    .reserved()
                    .map(|(_, replica)| (replica.id.0, replica.node.0))
                    .collect();
                self.build_and_report(split, replica, &members).await;
            }
            if states.changed().await.is_err() {
                return;
            }
        }
    }

    async fn build_and_report(&self, split: &Split, replica: Replica, members: &Members) {
        // This guard keeps the replica from being opened during the build. It would start empty, and need a snapshot.
        let Some(building) = self.manager.begin_build(split.child.0, replica.id.0).await else {
            return;
        };
        *self.progress.lock() = pb::SplitReply {
            id: split.id,
            ..pb::SplitReply::default()
        };
        let built = self.build(split, replica.id.0, members).await;
        drop(building);
        match built {
            Ok(built) => self.report(|progress| {
                progress.is_built = true;
                progress.built = built.map(|built| built.encode_to_vec().into());
            }),
            Err(error) => {
                tracing::debug!(group = %split.parent, %error, "this node could not build the new group of a split");
                self.report(|progress| progress.error = error.to_string());
            }
        }
    }

    fn report(&self, change: impl FnOnce(&mut pb::SplitReply)) {
        change(&mut self.progress.lock());
    }

    /// Builds the child's store. Returns `None` if an earlier process has built it.
    pub(super) async fn build(
        &self,
        split: &Split,
        replica: u64,
        members: &Members,
    ) -> Result<Option<Built>, BuildError> {
        let dir = self.manager.replica_dir(split.child.0, replica);
        let options = self.manager.options();
        let files = Arc::clone(&options.files);
        let disk = Arc::clone(&options.disk);
        let building = building_file(&dir);
        let built = built_file(&dir);
        if files.exists(&built)? {
            return Ok(None);
        }
        let parent = self.manager.group(split.parent.0).ok_or(BuildError::NoParent)?;
        self.await_phase(&parent, split.id, Phase::Converting, Duration::MAX)
            .await?;
        let total_bytes = self.check_room(split.parent).await?;
        self.report(|progress| progress.total_bytes = total_bytes);
        let file = StoreFile::new(Arc::clone(&files), building.clone(), CACHE_BYTES);
        let id = split.id;
        let begin = blocking(move || {
            disk.create_dir(&dir)?;
            file.begin_child(id)
        });
        let child = begin.await??;
        let filled = self.fill(&parent, split.id, child).await;
        let members = members.clone();
        let finish = blocking(move || {
            let finished = filled.and_then(|(child, totals, fenced_at)| {
                child.finish(first_position(&members, fenced_at).encode_to_vec().into())?;
                files.replace(&building, &built)?;
                Ok(Some(totals))
            });
            if finished.is_err() {
                // The space may be needed at once. The directory is removed when the split has ended.
                let _ = files.remove(&building);
            }
            finished
        });
        finish.await?
    }

    /// Copies until the child is complete. Also returns the time of the fence.
    async fn fill(
        &self,
        parent: &Group,
        id: u64,
        mut child: ChildStore,
    ) -> Result<(ChildStore, Built, u64), BuildError> {
        let work = self.manager.context().work.begin(WorkKind::Split, Some(parent.id()));
        work.step("copying");
        let mut rounds = 0;
        let mut began = Instant::now();
        let mut source: Option<Weak<dyn Storage>> = None;
        loop {
            let phase = self.await_phase(parent, id, Phase::Converting, Duration::ZERO).await?;
            if phase < Phase::Fenced && !self.manager.context().disk.has_plenty() {
                return Err(BuildError::NoRoom(self.progress.lock().total_bytes));
            }
            let store = parent.host.local().ok_or(BuildError::NoParent)?.machine.store();
            let last_source = source.replace(Arc::downgrade(&store));
            if last_source.is_some_and(|last| !last.ptr_eq(&Arc::downgrade(&store))) {
                work.start_over("a copy from another node has replaced the group's store".to_owned());
                rounds = 0;
                self.report(|reported| reported.is_ready = false);
            }
            let step = blocking(move || {
                let progress = child.advance(store.require_replica()?)?;
                let fenced_at = store.ownership().split.as_ref().map_or(0, |split| split.fenced_at);
                Ok::<_, StorageError>((child, progress, fenced_at))
            });
            let (returned, progress, fenced_at) = step.await??;
            child = returned;
            self.report(|reported| reported.copied_bytes = child.copied_bytes());
            work.set(child.copied_bytes(), self.progress.lock().total_bytes);
            match progress {
                ChildProgress::Complete(built) if fenced_at > 0 => return Ok((child, built, fenced_at)),
                ChildProgress::Copying if phase == Phase::Fenced => {}
                ChildProgress::Copying => sleep(MAINTENANCE_PAUSE).await,
                ChildProgress::Round(_) => {
                    rounds += 1;
                    if began.elapsed() <= READY_ROUND || rounds >= MAX_ROUNDS {
                        self.report(|reported| reported.is_ready = true);
                        let pause = ROUND_PAUSE.max(began.elapsed());
                        self.await_phase(parent, id, Phase::Fenced, pause).await?;
                    }
                    began = Instant::now();
                }
                _ => return Err(BuildError::Obsolete),
            }
        }
    }

    /// Waits until the local replica has reached a phase, at most for `timeout`. Returns the phase that it has then.
    async fn await_phase(
        &self,
        parent: &Group,
        id: u64,
        wanted: Phase,
        timeout: Duration,
    ) -> Result<Phase, BuildError> {
        let began = Instant::now();
        loop {
            let current = self.state().splits().current.clone();
            if current.is_none_or(|split| split.id != id || split.stage == SplitStage::Aborted) {
                return Err(BuildError::Obsolete);
            }
            let ownership = parent
                .host
                .local()
                .ok_or(BuildError::NoParent)?
                .machine
                .store()
                .ownership();
            let phase = if ownership.last_split == id {
                ownership.phase()
            } else {
                None
            };
            match phase {
                Some(phase) if phase >= wanted || began.elapsed() >= timeout => return Ok(phase),
                None if ownership.last_split >= id || began.elapsed() >= timeout => return Err(BuildError::Obsolete),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Fails unless the disk has room for the child of a group. Returns the payload bytes that would move to the child.
    async fn check_room(&self, parent: GroupId) -> Result<u64, BuildError> {
        let leaving = slot_set(&self.state().half_of(parent));
        let group = self.manager.group(parent.0).ok_or(BuildError::NoParent)?;
        let size = group
            .host
            .read_replica_store(move |store| store.size_of(&leaving))
            .await?;
        if !self.manager.context().disk.has_room_for(size.file_bytes) {
            return Err(BuildError::NoRoom(size.file_bytes));
        }
        Ok(size.payload_bytes)
    }

    /// Responds with this node's progress in a split, or with the result of a check for disk space.
    pub(crate) async fn serve(&self, request: pb::SplitRequest) -> pb::SplitReply {
        if request.check_group != 0 {
            let checked = self.check_room(GroupId(request.check_group)).await;
            return pb::SplitReply {
                error: checked.err().map(|error| error.to_string()).unwrap_or_default(),
                ..pb::SplitReply::default()
            };
        }
        let current = self.state().splits().current.clone();
        let child = match current {
            Some(split) if split.id == request.id => self.manager.group(split.child.0),
            _ => None,
        };
        let mut reply = self.progress.lock().clone();
        if reply.id != request.id {
            reply = pb::SplitReply::default();
        }
        reply.is_open = child.is_some_and(|child| child.host.local().is_some());
        reply
    }

    /// Sends a request to each node with a replica of `group`. Returns the replies that arrive, by node.
    pub(crate) async fn query_replicas(
        &self,
        group: GroupId,
        request: pb::SplitRequest,
    ) -> BTreeMap<u64, pb::SplitReply> {
        let state = self.state();
        let context = self.manager.context();
        let nodes = state.group(group).into_iter().flat_map(|info| &info.replicas);
        let calls = nodes.map(|replica| replica.node.0).map(|node| async move {
            if node == context.node {
                return Some((node, self.serve(request).await));
            }
            // Waiting for an unresponsive node would keep the slots fenced for longer.
            if context.peers.reachability().is_silent(node) {
                return None;
            }
            let address = Address::of_node(node);
            let timeout = if request.check_group == 0 {
                SURVEY_TIMEOUT / 4
            } else {
                crate::base::limits::READ_TIMEOUT
            };
            let body = Bytes::from(request.encode_to_vec());
            let call = context
                .peers
                .call(address, TrafficClass::Control, Method::Split, body, timeout);
            let response = call.await.ok()?;
            let reply = pb::SplitReply::decode(response).ok()?;
            Some((node, reply))
        });
        let replies = futures_util::future::join_all(Vec::from_iter(calls)).await;
        replies.into_iter().flatten().collect()
    }
}
