//! Verifies a backup without restoring it.

use std::path::Path;

use weir_storage::ExportVerifier;

use super::BackupError;
use super::manifest::{GroupFile, GroupReader, Manifest};

/// Verifies a group's file as a restore would: its checksums, each record, and that every stream has all its bytes.
/// `progress` gets the size of each chunk.
///
/// # Errors
/// [`BackupError`].
pub fn verify_group(
    backup: &Path,
    cluster: &str,
    group: u64,
    mut progress: impl FnMut(u64),
) -> Result<GroupFile, BackupError> {
    let mut file = GroupReader::open(backup, cluster, group)?;
    let mut verifier = ExportVerifier::default();
    while let Some(chunk) = file.next()? {
        progress(chunk.len() as u64);
        verifier
            .put(chunk)
            .map_err(|error| BackupError::of_import(error, &file.path, &file.path))?;
    }
    verifier
        .finish()
        .map_err(|error| BackupError::of_import(error, &file.path, &file.path))?;
    Ok(file.extent())
}

impl Manifest {
    /// Verifies a group's file (see [`verify_group`]), and that it is the one that this manifest lists.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn verify_group(&self, backup: &Path, group: u64, progress: impl FnMut(u64)) -> Result<(), BackupError> {
        let found = verify_group(backup, &self.cluster, group, progress)?;
        if (1..).zip(&self.groups).any(|listed| listed == (group, &found)) {
            return Ok(());
        }
        Err(BackupError::Damaged {
            path: super::group_file(backup, group),
            what: "it is of another backup".to_owned(),
        })
    }
}
