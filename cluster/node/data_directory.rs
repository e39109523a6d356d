//! A node's data directory.

use std::path::PathBuf;
use std::sync::Arc;

use weir_consensus::blocking::{has_threads, on_its_own_thread};
use weir_consensus::peer::{Network, Peers};
use weir_consensus::version::Compatibility;
use weir_journal::Disk;

use super::options::{NodeOptions, OpenError, RestoreHook};
use crate::control::{Identity, Member, NodeDescription, bootstrap, check_restored};
use crate::disk::DiskSpace;
use crate::replicas::StorageKind;

/// The data directory, and the identity in it.
pub(super) struct DataDirectory {
    pub(super) dir: PathBuf,
    pub(super) disk: Arc<dyn Disk>,
    /// Whether everything is kept in memory. The directory is not used then.
    pub(super) in_memory: bool,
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
        Ok(Self {
            dir,
            disk,
            in_memory,
            identity,
        })
    }

    pub(super) fn space(&self) -> DiskSpace {
        if self.in_memory || !has_threads() {
            DiskSpace::default()
        } else {
            DiskSpace::of(&self.dir)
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
        versions: &Arc<Compatibility>,
        restore: Option<RestoreHook>,
    ) -> Result<Member, OpenError> {
        let no_addresses = Arc::default();
        let versions = Arc::clone(versions);
        let bootstrap_peers = Arc::new(Peers::new(String::new(), 0, no_addresses, network.clone(), versions));
        if let Some(member) = &self.identity.member {
            if !member.started && !member.bootstrap.is_empty() {
                check_restored(description, &bootstrap_peers).await?;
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
            return member.ok_or_else(|| OpenError::Restore("it left no cluster".to_owned()));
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
