//! A node's data directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use weir_consensus::blocking::on_its_own_thread;
use weir_consensus::peer::{Network, Peers};
use weir_journal::Disk;
use weir_meta::MetaState;
use weir_protocol::feature::OLDEST_SERVED_VERSION;

use super::options::{NodeOptions, OpenError, RestoreHook};
use super::peer_endpoint::NodeState;
use crate::base::disk::{DiskSpace, META_DIR, MemoryDisk, read};
use crate::base::history::Files;
use crate::control::{Identity, Member, MetaGroupState, NodeDescription, bootstrap, check_restored, check_vacant};
use crate::replication::replicas::StorageKind;

/// The data directory, and the identity in it.
pub(super) struct DataDirectory {
    pub(super) dir: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
    /// Whether everything is kept in memory. The directory is not used then.
    pub(super) in_memory: bool,
    /// It has the journal in that case.
    pub(super) memory_disk: Arc<MemoryDisk>,
    pub(super) identity: Identity,
}

impl DataDirectory {
    pub(super) fn open(options: &NodeOptions) -> Result<Self, OpenError> {
        let in_memory = options.storage == StorageKind::Memory;
        let dir = options.data_dir.clone();
        let disk = Arc::clone(&options.platform.disk);
        let identity = if in_memory {
            Identity::generate()
        } else {
            let created = disk.create_dir(&dir);
            created.map_err(|source| OpenError::DataDir {
                path: dir.clone(),
                source,
            })?;
            Identity::load(&*disk, &dir)?
        };
        let mut opened = Self {
            dir,
            disk,
            in_memory,
            memory_disk: Arc::default(),
            identity,
        };
        if !in_memory {
            opened.leave_original()?;
        }
        Ok(opened)
    }

    /// Takes the new id of a copy that a recovery has made a cluster of its own.
    fn leave_original(&mut self) -> Result<(), OpenError> {
        let Some(member) = &mut self.identity.member else {
            return Ok(());
        };
        let Some(state) = stored_state(&self.disk, &self.dir) else {
            return Ok(());
        };
        let Some(cluster) = state.cluster() else {
            return Ok(());
        };
        if state.copied_from() != Some(member.cluster) {
            return Ok(());
        }
        member.journal_cluster.get_or_insert(member.cluster);
        member.cluster = cluster.id;
        member.peers.clear();
        self.save()
    }

    /// Where the node keeps its standing in a cluster. `None` if it keeps everything in memory.
    pub(super) fn standing_files(&self, member: &Member) -> Option<Files> {
        let files = Files::new(
            Arc::clone(&self.disk),
            self.dir.clone(),
            member.cluster,
            self.identity.uuid,
        );
        (!self.in_memory).then_some(files)
    }

    pub(super) fn space(&self) -> DiskSpace {
        if self.in_memory {
            DiskSpace::in_memory(&self.memory_disk)
        } else {
            DiskSpace::of(Arc::clone(&self.disk), &self.dir)
        }
    }

    pub(super) fn save(&self) -> Result<(), OpenError> {
        if !self.in_memory {
            self.identity.save(&*self.disk, &self.dir)?;
        }
        Ok(())
    }

    /// Returns the node's membership in its cluster. At the first start, bootstraps, restores or joins one.
    pub(super) async fn ensure_membership(
        &mut self,
        description: &NodeDescription,
        network: &Network,
        node: &NodeState,
        restore: Option<RestoreHook>,
    ) -> Result<Member, OpenError> {
        let no_addresses = Arc::default();
        let versions = Arc::clone(&node.versions);
        let bootstrap_peers = Arc::new(Peers::new(String::new(), 0, no_addresses, network.clone(), versions));
        if let Some(member) = &self.identity.member {
            if !member.started && !member.bootstrap.is_empty() {
                let cluster = member.cluster.to_string();
                check_restored(description, &cluster, &bootstrap_peers, &node.standing).await?;
            }
            return Ok(member.clone());
        }
        let member = bootstrap(description, &bootstrap_peers).await?;
        if let Some(restore) = restore
            && !member.bootstrap.is_empty()
        {
            let uuid = self.identity.uuid;
            let thread = on_its_own_thread("restore", move || restore(uuid)).map_err(OpenError::Thread)?;
            let restored = thread.await.map_err(OpenError::Thread)?;
            restored.map_err(OpenError::Restore)?;
            self.identity = Identity::load(&*self.disk, &self.dir)?;
            let member = self.identity.member.clone();
            let member = member
                .ok_or_else(|| OpenError::Restore("the restored data directory belongs to no cluster".to_owned()))?;
            check_restored(
                description,
                &member.cluster.to_string(),
                &bootstrap_peers,
                &node.standing,
            )
            .await?;
            return Ok(member);
        }
        if !member.bootstrap.is_empty() && !self.in_memory {
            check_vacant(description.node.addresses.peer.as_str(), &node.standing, &node.settings).await;
            let data_dir = std::path::absolute(&self.dir).unwrap_or_else(|_| self.dir.clone());
            tracing::info!(data_dir = %data_dir.display(), "the data directory is empty, so this node forms a new cluster");
        }
        self.identity.member = Some(member.clone());
        self.save()?;
        Ok(member)
    }

    /// Records that the node has a journal from now on.
    pub(super) fn note_start(&mut self, member: &Member) -> Result<(), OpenError> {
        if member.started {
            return Ok(());
        }
        let mut started = member.clone();
        started.started = true;
        self.identity.member = Some(started);
        self.save()
    }

    /// Records that the state of a restored cluster is complete.
    pub(super) fn note_restored(&mut self) -> Result<(), OpenError> {
        self.identity.restored.clear();
        self.save()
    }
}

/// Refuses older data if the operator has turned automatic switches off, as the node could not serve without one. Only reads.
pub(super) fn check_may_switch(options: &NodeOptions) -> Result<(), OpenError> {
    if !options.upgrade_after.is_zero() {
        return Ok(());
    }
    match stored_state(&options.platform.disk, &options.data_dir).map(|state| state.cluster_version()) {
        Some(version @ 1..OLDEST_SERVED_VERSION) => Err(OpenError::MustSwitch(version)),
        _ => Ok(()),
    }
}

/// The meta group's state, if it is intact.
pub(super) fn stored_state(disk: &Arc<dyn Disk>, dir: &Path) -> Option<Arc<MetaState>> {
    let dir = dir.join(META_DIR);
    let names = disk.list(&dir).ok()?;
    let file = names.into_iter().find(|name| name.ends_with(".state"))?;
    let bytes = read(&**disk, &dir.join(file)).ok()?;
    let (_, state) = MetaGroupState::decode(&bytes).ok()?;
    Some(Arc::new(state))
}
