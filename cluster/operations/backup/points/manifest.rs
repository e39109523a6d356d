//! A point's file: JSON in one compressed frame, as the list of packs grows with every point.

use std::mem::take;
use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use weir_bucket::Folder;

use super::super::frames::{body_of, compressed_frame};
use super::super::manifest::{Provenance, Versioned};
use super::super::{BackupError, Manifest};
use super::pack::PackFile;
use super::{FORMAT, ListedPoint, LogHistory, POINTS, damaged, subfolder, unreadable};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(in super::super) struct PointManifest {
    format: u32,
    /// The size of a group is that of its payload.
    pub(in super::super) backup: Manifest,
    /// Where the file has the provenance of `backup`. In memory, it is empty.
    extras: Provenance,
    pub(super) packs: Vec<PackFile>,
    /// In the order of their ids.
    pub(super) groups: Vec<GroupPoint>,
}

/// A group at a point.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct GroupPoint {
    pub(super) history: LogHistory,
    /// See [`super::catalog::Digest`].
    pub(super) digest: String,
    pub(super) payload_bytes: u64,
    /// The last whole catalog, and the difference from it to this point's.
    pub(super) whole: Span,
    pub(super) difference: Option<Span>,
    /// The size of all differences from `whole` so far.
    pub(super) difference_bytes: u64,
}

impl GroupPoint {
    /// Whether its cluster was neither restored nor copied from another one.
    pub(super) fn began_empty(&self) -> bool {
        self.history.epoch & weir_meta::EPOCH_OF_COPY == 0
    }
}

/// Consecutive frames in a pack.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Span {
    /// An index into the point's packs.
    pub(super) pack: usize,
    pub(super) bytes: Range<u64>,
}

impl PointManifest {
    pub(super) fn new(backup: Manifest, packs: Vec<PackFile>, groups: Vec<GroupPoint>) -> Self {
        Self {
            format: FORMAT,
            backup,
            extras: Provenance::default(),
            packs,
            groups,
        }
    }

    pub(in super::super) fn began_empty(&self) -> Option<bool> {
        self.groups.first().map(GroupPoint::began_empty)
    }

    pub(super) fn encode(&self) -> Result<Bytes, serde_json::Error> {
        let mut stored = self.clone();
        stored.extras = take(&mut stored.backup.provenance);
        Ok(compressed_frame(&serde_json::to_vec(&stored)?))
    }

    pub(in super::super) fn read(chain: &Folder, point: &ListedPoint) -> Result<Self, BackupError> {
        let folder = subfolder(chain, POINTS)?;
        let name = &point.name;
        let frame = folder.read(name).map_err(|error| unreadable(&folder, name, error))?;
        let text = body_of(&frame).ok_or_else(|| damaged(&folder, name, "its checksum is wrong"))?;
        let invalid = |error: serde_json::Error| damaged(&folder, name, error.to_string());
        let versioned: Versioned = serde_json::from_slice(&text).map_err(invalid)?;
        versioned.require(FORMAT, &folder.path().join(name))?;
        let mut point: Self = serde_json::from_slice(&text).map_err(invalid)?;
        point.backup.provenance = take(&mut point.extras);
        Ok(point)
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn point_keeps_its_stored_form() {
        let stored = concat!(
            r#"{"format":2,"backup":{"cluster":"c","begun_at":"","replication_factor":3,"groups":[],"tokens":[]},"#,
            r#""extras":{"had_auth":true,"completed_at":"2026-12-25T03:00:09.000000Z"},"packs":[],"groups":[]}"#
        );
        let frame = compressed_frame(stored.as_bytes());
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join(POINTS)).unwrap();
        let listed = ListedPoint::new(1, SystemTime::UNIX_EPOCH);
        std::fs::write(dir.path().join(POINTS).join(&listed.name), &frame).unwrap();
        let point = PointManifest::read(&Folder::directory(dir.path()), &listed).unwrap();
        assert!(point.backup.provenance.had_auth);
        assert_eq!(point.encode().unwrap(), frame);
    }
}
