//! A node's data directory.

use std::path::PathBuf;
use std::sync::Arc;

use weir_journal::Disk;

use super::options::{NodeOptions, OpenError};
use crate::blocking::has_threads;
use crate::control::StorageKind;
use crate::control::{Identity, Introduced, Member, bootstrap, check_restored};
use crate::disk_space::DiskSpace;
use crate::peer::Peers;
use crate::platform::Network;
use crate::version::Compatibility;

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
        let (dir, disk) = (options.data_dir.clone(), Arc::clone(&options.platform.disk));
        let identity = if in_memory {
            Identity::draw()
        } else {
            let made = disk.create_dir(&dir);
            made.map_err(|source| OpenError::DataDir {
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
        match self.in_memory || !has_threads() {
            true => DiskSpace::default(),
            false => DiskSpace::of(&self.dir),
        }
    }

    fn save(&self) -> Result<(), OpenError> {
        if !self.in_memory {
            self.identity.save(&*self.disk, &self.dir)?;
        }
        Ok(())
    }

    /// Returns the node's place in its cluster. At the first start, bootstraps or joins one.
    pub(super) async fn belong(
        &mut self,
        introduced: &Introduced,
        network: &Network,
        versions: &Arc<Compatibility>,
    ) -> Result<Member, OpenError> {
        let (nobody, versions) = (Arc::default(), Arc::clone(versions));
        let bootstrap_peers = Arc::new(Peers::new(String::new(), 0, nobody, network.clone(), versions));
        if let Some(member) = &self.identity.member {
            if !member.started && !member.bootstrap.is_empty() {
                check_restored(introduced, &bootstrap_peers).await?;
            }
            return Ok(member.clone());
        }
        let member = bootstrap(introduced, &bootstrap_peers).await?;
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
