//! The configured uses of object storage: the cold tier, and the backup that a new cluster starts from.

use std::sync::Arc;

use weir_bucket::{BucketError, Folder, S3};
use weir_cluster::meta::NodeUuid;
use weir_cluster::{Restore, RestoreHook, Series, TierOptions};

use crate::config::{Config, Storage};
use crate::data_dir;

/// Configured clients, which have not connected yet.
pub(crate) struct ObjectStorage {
    pub(crate) tier: Option<TierOptions>,
    restore: Option<Restore>,
}

impl ObjectStorage {
    /// # Errors
    /// What is wrong with the configuration or the `AWS_*` variables.
    pub(crate) fn new(config: &Config) -> Result<Self, String> {
        if config.storage != Storage::Redb && (config.tier_url.is_some() || config.restore_from.is_some()) {
            return Err("tier_url and restore_from need storage 'redb'".to_owned());
        }
        let url = config.tier_url.clone();
        let bucket = url
            .clone()
            .map(S3::from_env)
            .transpose()
            .map_err(|error| format!("tier_url: {error}"))?;
        let restore = match &config.restore_from {
            Some(backup) => {
                let invalid = |error: BucketError| format!("restore_from: {error}");
                let mut restore = Restore::new(Folder::parse(backup).map_err(invalid)?);
                restore.tier = url.map(Folder::bucket).transpose().map_err(invalid)?;
                Some(restore)
            }
            None => None,
        };
        Ok(Self {
            tier: bucket.map(|bucket| TierOptions::new(Arc::new(bucket), config.tier_after)),
            restore,
        })
    }

    /// Restores the configured backup, if there is one.
    pub(crate) fn restore_hook(&self, config: &Config) -> Option<RestoreHook> {
        let dir = config.data_dir.clone();
        let restore = self.restore.clone()?;
        Some(Arc::new(move |node: NodeUuid| {
            let mut restore = restore.clone();
            let latest = Series(restore.backup)
                .find_latest()
                .map_err(|error| error.to_string())?;
            let backup = latest.folder.path().display();
            let cluster = &latest.manifest.cluster;
            tracing::info!(%backup, cluster, begun = latest.when(), "restoring a backup as a new cluster");
            for warning in &latest.warnings {
                tracing::warn!(%backup, "{warning}");
            }
            if let Err(error) = Restore::remove_orphans(&dir) {
                tracing::warn!(%error, "cannot remove the objects of an interrupted restore; delete their folder by hand");
            }
            restore.backup = latest.folder;
            restore.node = Some(node);
            let restored = data_dir::while_unfinished(&dir, || restore.run(&dir).map_err(|error| error.to_string()))?;
            tracing::info!(
                cluster = restored.cluster,
                forks_left_out = restored.left_out.len(),
                revoked_tokens = ?restored.revoked_tokens,
                "the backup is restored"
            );
            Ok(())
        }))
    }
}
