//! Verifies a backup without restoring it.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use weir_bucket::Folder;
use weir_storage::ExportVerifier;
use weir_storage::catalog::Assembled;
use weir_storage::features::split::Ownership;
use weir_storage::features::tier::{Object, ObjectId};

use super::manifest::{GroupFile, GroupReader, Manifest};
use super::points::Point;
use super::{BackupError, objects};

/// Verifies a group's file as a restore would: its checksums, each record, and that every stream has all its bytes.
/// `progress` gets the size of each chunk.
///
/// # Errors
/// [`BackupError`].
pub fn verify_group(
    backup: &Path,
    cluster: &str,
    group: u64,
    progress: impl FnMut(u64),
) -> Result<GroupFile, BackupError> {
    verify(&Folder::directory(backup), cluster, group, progress).map(|(file, _)| file)
}

pub(super) fn verify(
    backup: &Folder,
    cluster: &str,
    group: u64,
    mut progress: impl FnMut(u64),
) -> Result<(GroupFile, Ownership), BackupError> {
    let mut file = GroupReader::open(backup, cluster, group)?;
    let path = file.path.clone();
    let failed = |error| BackupError::of_import(error, &path, &path);
    let mut verifier = ExportVerifier::default();
    while let Some(chunk) = file.next_chunk()? {
        progress(chunk.len() as u64);
        verifier.put(chunk).map_err(failed)?;
    }
    verifier.finish().map_err(failed)?;
    let ownership = verifier.ownership().clone();
    verify_objects(&mut file, verifier.into_objects(), |_, data| {
        progress(data.len() as u64);
        Ok(())
    })?;
    Ok((file.extent(), ownership))
}

/// Reads the rest of a file, which must have exactly the `needed` objects.
pub(super) fn verify_objects(
    file: &mut GroupReader,
    mut needed: BTreeMap<ObjectId, Object>,
    mut on_object: impl FnMut(ObjectId, Bytes) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    while let Some(body) = file.next()? {
        if let Some((id, data)) = objects::parse(&body)
            && let Some(object) = needed.remove(&id)
            && object.matches(&data)
        {
            on_object(id, data)?;
        } else {
            return Err(file.damaged("an object does not match the index".to_owned()));
        }
    }
    match needed.keys().next() {
        Some(id) => Err(file.damaged(format!("it lacks the object {id}"))),
        None => Ok(()),
    }
}

impl Manifest {
    /// Verifies a group's file or its state at a point (see [`verify_group`]), and that it is the one that this manifest lists.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn verify_group(&self, backup: &Folder, group: u64, mut progress: impl FnMut(u64)) -> Result<(), BackupError> {
        if let Some(point) = Point::open(backup)? {
            let failed = |error| BackupError::of_import(error, backup.path(), backup.path());
            let mut verifier = ExportVerifier::default();
            point.export(group, |part| match part {
                Assembled::Chunk(chunk) => {
                    progress(chunk.len() as u64);
                    verifier.put(chunk).map_err(failed)
                }
                Assembled::Object(..) => Ok(()),
            })?;
            return verifier.finish().map_err(failed);
        }
        let (file, _) = verify(backup, &self.cluster, group, progress)?;
        if (1..).zip(&self.groups).any(|listed| listed == (group, &file)) {
            return Ok(());
        }
        Err(BackupError::Damaged {
            path: super::group_file(backup.path(), group),
            what: "it belongs to another backup".to_owned(),
        })
    }
}
