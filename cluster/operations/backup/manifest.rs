//! The manifest, which lists a backup's contents and is written last. Also reads the group files that it lists.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use weir_admin_api::backup::{BackupToken, BackupTokens};
use weir_bucket::Folder;
use weir_journal::RealDisk;

use super::frames::{FrameError, Frames, HEAD_BYTES};
use super::names::{FILE, UNFINISHED_FILE, group_name, number_of};
use super::points::{self, PointManifest};
use super::{BackupError, FORMAT, failed, objects};
use crate::base::disk::write_atomically;

const TITLE: &str = "weir backup: group";

/// The contents of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The id of the cluster that was backed up.
    pub cluster: String,
    /// When the backup began, in a human-readable form.
    pub begun_at: String,
    /// How many replicas a group should have.
    pub replication_factor: u32,
    /// The file of each group, in the order of their ids.
    pub groups: Vec<GroupFile>,
    /// The tokens of clients and operators. Backups from releases without tokens have none.
    #[serde(default)]
    pub tokens: Vec<BackupToken>,
    /// How and when the backup was made.
    #[serde(flatten)]
    pub provenance: Provenance,
}

/// How and when a backup was made. Backups of early releases record none of this.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Provenance {
    /// Whether the cluster has required authentication of its nodes. One that is restored from the backup requires it too.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub had_auth: bool,
    /// Whether the cluster was neither restored nor copied from another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub began_empty: Option<bool>,
    /// The id of that other cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub original: Option<String>,
    /// The hashes of the last tokens that the cluster had revoked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) revoked_tokens: Vec<String>,
    /// Whether the cluster was a copy that had not been promoted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_of_copy: bool,
    /// Whether it was made without a majority, so that nobody takes its time for the time of its data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_of_survivors: bool,
    /// A time by which the backup was complete, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    completed_at: Option<String>,
    /// When it began, to the microsecond.
    #[serde(skip_serializing_if = "Option::is_none")]
    exactly_begun_at: Option<String>,
}

impl Provenance {
    pub(super) fn set_run(&mut self, run: Range<SystemTime>) {
        self.completed_at = Some(humantime::format_rfc3339_micros(run.end).to_string());
        self.exactly_begun_at = Some(humantime::format_rfc3339_micros(run.start).to_string());
    }

    pub(super) fn completed_at(&self) -> Option<SystemTime> {
        humantime::parse_rfc3339(self.completed_at.as_ref()?).ok()
    }

    /// From the backup's beginning until it was complete.
    pub(super) fn run(&self) -> Option<Range<SystemTime>> {
        let begun_at = humantime::parse_rfc3339(self.exactly_begun_at.as_ref()?).ok()?;
        Some(begun_at..self.completed_at()?)
    }
}

/// A group's file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFile {
    /// The file's size.
    pub bytes: u64,
    /// A checksum of the file's contents.
    pub checksum: u32,
}

/// The path of a group's file in a backup.
pub(crate) fn group_file(backup: &Path, group: u64) -> PathBuf {
    backup.join(group_name(group))
}

/// Whether this is a file that a backup writes before its manifest. A user's file of the same name is not.
pub(super) fn is_unfinished(folder: &Folder, name: &str) -> io::Result<bool> {
    if !name.starts_with("group-") {
        return Ok(name == UNFINISHED_FILE || number_of(name).is_some());
    }
    let mut start = Vec::new();
    let bytes = (HEAD_BYTES + TITLE.len()) as u64;
    let (file, _) = folder.open(name)?;
    file.take(bytes).read_to_end(&mut start)?;
    Ok(start.is_empty() || start.ends_with(TITLE.as_bytes()))
}

/// The first frame of a group's file. It keeps a file of another group or cluster from being mistaken for this one.
pub(super) fn title(cluster: &str, group: u64) -> String {
    format!("{TITLE} {group} of cluster {cluster}")
}

/// The part of the manifest that all formats have in common.
#[derive(Deserialize)]
pub(super) struct Versioned {
    format: u32,
}

impl Versioned {
    /// Fails unless the file at `path` has the `expected` format, or an earlier one.
    pub(super) fn require(&self, expected: u32, path: &Path) -> Result<(), BackupError> {
        let format = self.format;
        let path = path.to_owned();
        if format > points::FORMAT {
            let what = format!(
                "it has format {format}, but this binary supports formats up to {}",
                points::FORMAT
            );
            return Err(BackupError::Newer { path, what });
        }
        if format > expected {
            let what = "all points in its folder are missing".to_owned();
            return Err(BackupError::Damaged { path, what });
        }
        Ok(())
    }
}

#[derive(Serialize, Deserialize)]
struct Sealed<'a> {
    format: u32,
    crc32c: u32,
    #[serde(borrow)]
    backup: &'a RawValue,
}

impl Manifest {
    /// Records the cluster's tokens.
    pub fn set_tokens(&mut self, tokens: BackupTokens) {
        self.tokens = tokens.tokens;
        self.provenance.revoked_tokens = tokens.revoked.iter().map(hex::encode).collect();
    }

    /// Completes a backup in a directory whose group files are verified.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn write(&self, backup: &Path) -> Result<(), BackupError> {
        for path in (1..=self.groups.len() as u64).map(|group| group_file(backup, group)) {
            File::open(&path)
                .and_then(|file| file.sync_all())
                .map_err(|source| failed(&path, source))?;
        }
        let path = backup.join(FILE);
        let text = self.text().map_err(|error| failed(&path, error.into()))?;
        write_atomically(&RealDisk, backup, FILE, &text).map_err(|source| failed(&path, source))
    }

    pub(super) fn text(&self) -> Result<Vec<u8>, serde_json::Error> {
        let text = serde_json::to_string(self)?;
        let sealed = Sealed {
            format: FORMAT,
            crc32c: crc32c::crc32c(text.as_bytes()),
            backup: serde_json::from_str(&text)?,
        };
        serde_json::to_vec(&sealed)
    }

    /// Reads the manifest of the backup in a directory or a bucket, or of the point at that path.
    ///
    /// # Errors
    /// [`BackupError`].
    pub fn read(backup: &Folder) -> Result<Self, BackupError> {
        if let Some((chain, point)) = points::chain_of(backup) {
            return Ok(PointManifest::read(&chain, &point)?.backup);
        }
        let path = backup.path().join(FILE);
        let text = match backup.read(FILE) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(BackupError::Incomplete(backup.path().to_owned()));
            }
            Err(source) => return Err(failed(&path, source)),
        };
        let damaged = |what: String| BackupError::Damaged {
            path: path.clone(),
            what,
        };
        let unreadable = |error: serde_json::Error| damaged(error.to_string());
        let versioned: Versioned = serde_json::from_slice(&text).map_err(unreadable)?;
        versioned.require(FORMAT, &path)?;
        let sealed: Sealed<'_> = serde_json::from_slice(&text).map_err(unreadable)?;
        if crc32c::crc32c(sealed.backup.get().as_bytes()) != sealed.crc32c {
            return Err(damaged("its checksum is wrong".to_owned()));
        }
        serde_json::from_str(sealed.backup.get()).map_err(unreadable)
    }
}

enum Peeked {
    Object(Bytes),
    End,
}

/// Reads a group's file frame by frame.
pub(super) struct GroupReader {
    pub(super) path: PathBuf,
    frames: Frames<Box<dyn Read + Send>>,
    /// What [`Self::next_chunk`] has read beyond the last chunk.
    peeked: Option<Peeked>,
}

impl GroupReader {
    pub(super) fn open(backup: &Folder, cluster: &str, group: u64) -> Result<Self, BackupError> {
        let path = group_file(backup.path(), group);
        let (file, size) = match backup.open(&group_name(group)) {
            Ok(opened) => opened,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let what = "it is missing".to_owned();
                return Err(BackupError::Damaged { path, what });
            }
            Err(source) => return Err(failed(&path, source)),
        };
        let mut reader = Self {
            path,
            frames: Frames::new(file, size),
            peeked: None,
        };
        let expected = title(cluster, group);
        match reader.next()? {
            Some(body) if body == expected.as_bytes() => Ok(reader),
            _ => Err(reader.damaged(format!("it does not belong to group {group} of cluster {cluster}"))),
        }
    }

    /// The next chunk of the group's store. `None` after the last one; [`Self::next`] then continues with the objects.
    pub(super) fn next_chunk(&mut self) -> Result<Option<Bytes>, BackupError> {
        match self.next()? {
            Some(body) if objects::parse(&body).is_none() => return Ok(Some(body)),
            Some(body) => self.peeked = Some(Peeked::Object(body)),
            None => self.peeked = Some(Peeked::End),
        }
        Ok(None)
    }

    /// The body of the next frame. `None` at the end.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        match self.peeked.take() {
            Some(Peeked::Object(body)) => Ok(Some(body)),
            Some(Peeked::End) => Ok(None),
            None => self.frames.next().map_err(|error| match error {
                FrameError::Damaged(what) => self.damaged(what),
                FrameError::Io(source) => failed(&self.path, source),
            }),
        }
    }

    /// The size and the checksum of the part that has been read.
    pub(super) fn extent(&self) -> GroupFile {
        let (bytes, checksum) = self.frames.extent();
        GroupFile { bytes, checksum }
    }

    pub(super) fn damaged(&self, what: String) -> BackupError {
        BackupError::Damaged {
            path: self.path.clone(),
            what,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_keeps_its_stored_form() {
        let head = r#"{"cluster":"c","begun_at":"2026-12-25T03:00:00Z","replication_factor":3,"groups":[],"tokens":[]"#;
        let provenance = concat!(
            r#","had_auth":true,"is_of_survivors":true,"completed_at":"2026-12-25T03:00:09.000000Z","#,
            r#""exactly_begun_at":"2026-12-25T03:00:00.000001Z""#
        );
        for rest in ["", provenance] {
            let stored = format!("{head}{rest}}}");
            let manifest: Manifest = serde_json::from_str(&stored).unwrap();
            assert_eq!(manifest.provenance.run().is_some(), !rest.is_empty());
            assert_eq!(serde_json::to_string(&manifest).unwrap(), stored);
        }
    }
}
