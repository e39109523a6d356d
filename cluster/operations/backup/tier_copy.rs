//! The objects that a restore copies to the new cluster's tier.
//!
//! The objects of an unfinished restore belong to no cluster. So before it copies the first one, a restore records their location
//! in the data directory, and the next restore into that directory removes them. It does so only while their folder has a marker,
//! which a finished restore deletes: a stale record, as in a copy of the directory, must not harm a cluster that is running.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use weir_bucket::Folder;
use weir_journal::RealDisk;
use weir_storage::features::tier::ObjectId;

use super::{BackupError, failed};
use crate::base::disk::write_atomically;
use crate::features::tier;

const RECORD: &str = "RESTORE";
const MARKER: &str = "unfinished-restore";

#[derive(Serialize, Deserialize)]
struct Record {
    tier: String,
    cluster: String,
    groups: u64,
}

pub(super) struct TierCopy<'a> {
    tier: &'a Folder,
    data_dir: &'a Path,
    record: Record,
    has_begun: bool,
}

impl<'a> TierCopy<'a> {
    pub(super) fn new(tier: &'a Folder, data_dir: &'a Path, cluster: String, groups: u64) -> Self {
        let record = Record {
            tier: tier.path().to_string_lossy().into_owned(),
            cluster,
            groups,
        };
        Self {
            tier,
            data_dir,
            record,
            has_begun: false,
        }
    }

    pub(super) fn put(&mut self, group: u64, id: ObjectId, data: &[u8]) -> Result<(), BackupError> {
        if !self.has_begun {
            let text = serde_json::to_vec(&self.record).map_err(io::Error::from);
            let recorded = text.and_then(|text| write_atomically(&RealDisk, self.data_dir, RECORD, &text));
            recorded.map_err(|source| failed(self.data_dir, source))?;
            self.has_begun = true;
            self.in_folder(&self.record.cluster, |folder| {
                folder.write(MARKER, b"No cluster uses this folder yet.\n")
            })?;
        }
        self.in_folder(&tier::folder(&self.record.cluster, group), |folder| {
            folder.write(&id.to_string(), data)
        })
    }

    /// Removes the marker and the record, after which the objects belong to the new cluster.
    pub(super) fn finish(&self) -> Result<(), BackupError> {
        if !self.has_begun {
            return Ok(());
        }
        self.in_folder(&self.record.cluster, |folder| folder.remove(MARKER))?;
        self.remove_record()
    }

    /// Removes the objects that were copied.
    pub(super) fn abandon(&self) -> Result<(), BackupError> {
        if self.has_begun {
            for group in 1..=self.record.groups {
                self.in_folder(&tier::folder(&self.record.cluster, group), |folder| {
                    folder.list()?.iter().try_for_each(|name| folder.remove(name))
                })?;
            }
        }
        self.finish()
    }

    fn remove_record(&self) -> Result<(), BackupError> {
        fs::remove_file(self.data_dir.join(RECORD)).map_err(|source| failed(self.data_dir, source))
    }

    fn in_folder<T>(&self, name: &str, work: impl FnOnce(&Folder) -> io::Result<T>) -> Result<T, BackupError> {
        let result = self.tier.join(name).and_then(|folder| work(&folder));
        result.map_err(|source| failed(&self.tier.path().join(name), source))
    }
}

/// Removes the objects of the unfinished restore that a data directory has a record of, if any.
pub(super) fn remove_orphans(data_dir: &Path) -> Result<(), BackupError> {
    let path = data_dir.join(RECORD);
    let text = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        text => text.map_err(|source| failed(&path, source))?,
    };
    let record: Record = serde_json::from_slice(&text).map_err(|error| failed(&path, error.into()))?;
    let tier = Folder::parse(record.tier.as_ref()).map_err(|error| failed(&path, error.into()))?;
    let copy = TierCopy {
        tier: &tier,
        data_dir,
        record,
        has_begun: true,
    };
    let names = copy.in_folder(&copy.record.cluster, Folder::list)?;
    if names.iter().any(|name| name == MARKER) {
        copy.abandon()
    } else {
        copy.remove_record()
    }
}
