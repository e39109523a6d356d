//! A file with the number of the last synced frame.
//!
//! Segments alone do not show whether frames at the end were lost or never written. The watermark is written after each sync
//! and is not synced itself. So it may be behind after a power loss, or missing, but it is never ahead.

use std::{io, path::Path, sync::Arc};

use crate::{
    disk::{Disk, DiskFile},
    error::{Damage, OpenError},
    limits::Identity,
    recover::Loaded,
};

const FILE: &str = "watermark";
const BYTES: usize = 12;

pub(crate) struct Watermark {
    file: Arc<dyn DiskFile>,
    seed: u32,
}

fn seed_of(owner: &Identity) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&owner.cluster), &owner.node)
}

fn encode(seed: u32, frame: u64) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    let frame = frame.to_le_bytes();
    bytes[..8].copy_from_slice(&frame);
    bytes[8..].copy_from_slice(&crc32c::crc32c_append(seed, &frame).to_le_bytes());
    bytes
}

impl Watermark {
    /// Opens or creates the file. `None` if that fails, as on a full disk: the journal works without it.
    pub(crate) fn open(dir: &Path, owner: &Identity, disk: &dyn Disk) -> Option<Self> {
        let path = dir.join(FILE);
        let file = disk.open(&path).or_else(|_| disk.create(&path)).ok()?;
        let seed = seed_of(owner);
        Some(Self { file, seed })
    }

    /// Deletes the watermark of an earlier journal in `dir`.
    pub(crate) fn remove(dir: &Path, disk: &dyn Disk) -> Result<(), OpenError> {
        let path = dir.join(FILE);
        match disk.remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(OpenError::io("remove", path)(error)),
            _ => Ok(()),
        }
    }

    /// Records that `frame` is synced. After a failure, the watermark is merely behind.
    pub(crate) fn set(&self, frame: u64) {
        let _ = self.file.write_at(&encode(self.seed, frame), 0);
    }

    fn get(&self) -> Option<u64> {
        let mut bytes = [0; BYTES];
        self.file.read_at(&mut bytes, 0).ok()?;
        let frame = u64::from_le_bytes(*bytes.first_chunk()?);
        (bytes == encode(self.seed, frame)).then_some(frame)
    }

    /// Refuses a journal that ends before the watermark.
    pub(crate) fn check(&self, loaded: &Loaded) -> Result<(), Damage> {
        match self.get() {
            Some(synced) if synced >= loaded.next_frame => Err(Damage {
                path: loaded.tail.path.clone(),
                offset: loaded.offset,
                expected: format!("frames up to {synced}, which the file {FILE} records as synced"),
                found: format!("no intact frame {}", loaded.next_frame),
            }),
            _ => Ok(()),
        }
    }
}
