//! What a [`Disk`](crate::Disk) tells about itself and its files.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;
use std::{fs, io};

/// The unit in which the system counts a file's blocks.
const BLOCK_BYTES: u64 = 512;

/// Describes what a path leads to, or else the symbolic link that leads nowhere.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metadata {
    /// Whether it is a regular file.
    pub is_file: bool,
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Whether the path itself is a symbolic link.
    pub is_link: bool,
    /// Its length.
    pub bytes: u64,
    /// The disk space that it takes.
    pub allocated_bytes: u64,
    /// Identifies its file system.
    pub device: u64,
    /// Identifies it within its file system.
    pub inode: u64,
    /// Differs after each change of its content or attributes.
    pub version: i128,
    /// When it was last written.
    pub modified: Option<SystemTime>,
}

impl Metadata {
    pub(crate) fn of(path: &Path) -> io::Result<Self> {
        let mut file = fs::symlink_metadata(path)?;
        let is_link = file.is_symlink();
        if is_link {
            file = fs::metadata(path).unwrap_or(file);
        }
        Ok(Self {
            is_file: file.is_file(),
            is_dir: file.is_dir(),
            is_link,
            bytes: file.len(),
            allocated_bytes: file.blocks() * BLOCK_BYTES,
            device: file.dev(),
            inode: file.ino(),
            version: i128::from(file.ctime()) * 1_000_000_000 + i128::from(file.ctime_nsec()),
            modified: file.modified().ok(),
        })
    }
}

/// The space of a file system, as it reports it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Capacity {
    /// Its size. Zero if it does not know.
    pub total_bytes: u64,
    /// The space that is left for ordinary users.
    pub free_bytes: u64,
}

impl Capacity {
    pub(crate) fn of(dir: &Path) -> io::Result<Self> {
        let disk = rustix::fs::statvfs(dir)?;
        Ok(Self {
            total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
            free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        })
    }
}
