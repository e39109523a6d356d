//! A small separate file system, for tests that fill a disk or count its work.

use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::fs::FallocateFlags;
use tempfile::TempDir;

use crate::alarms::{Injected, declare};
use crate::process::require;
use crate::program::run;

/// The unit of the kernel's statistics.
const SECTOR_BYTES: u64 = 512;

/// The work of a block device.
#[derive(Debug, Clone, Copy)]
pub struct DiskCounts {
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// How often it was told to empty its own cache.
    pub flushes: u64,
}

impl DiskCounts {
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            read_bytes: self.read_bytes - earlier.read_bytes,
            written_bytes: self.written_bytes - earlier.written_bytes,
            flushes: self.flushes - earlier.flushes,
        }
    }
}

/// A mounted image. Dropping it unmounts it; all programs that use it must have ended before.
pub struct Disk {
    mount: PathBuf,
    _scratch: TempDir,
}

impl Disk {
    /// Mounts an empty ext4 file system of this size, and declares that it will be full.
    ///
    /// # Errors
    /// When the user may not mount: without root, or as root in a container.
    pub fn mount(bytes: u64) -> Result<Self, String> {
        let disk = Self::mount_as("ext4", bytes)?;
        declare(Injected::FullDisk);
        Ok(disk)
    }

    /// As [`Self::mount`]. If that fails, it announces that the running test is skipped.
    pub fn mount_or_skip(bytes: u64) -> Option<Self> {
        let thread = thread::current();
        let test = thread.name().unwrap_or_default();
        let skip = |reason: &String| crate::announce(&format!("{test}: SKIPPED: {reason}"));
        Self::mount(bytes).inspect_err(skip).ok()
    }

    /// Mounts an empty file system of this kind and size.
    ///
    /// # Errors
    /// As for [`Self::mount`].
    pub fn mount_as(file_system: &str, bytes: u64) -> Result<Self, String> {
        if !rustix::process::geteuid().is_root() {
            return Err("needs root, to mount a file system of its own".to_owned());
        }
        let scratch = crate::paths::scratch();
        let (image, mount) = (scratch.path().join("image"), scratch.path().join("disk"));
        File::create(&image).unwrap().set_len(bytes).unwrap();
        fs::create_dir(&mount).unwrap();
        let mut mkfs = Command::new(require(&[&format!("mkfs.{file_system}")]));
        if file_system == "ext4" {
            // No space is reserved for root, because the tests run as root.
            mkfs.args(["-F", "-m", "0"]);
        }
        run(mkfs.arg("-q").arg(&image));
        let mounted = Command::new("mount")
            .args(["-o", "loop"])
            .arg(&image)
            .arg(&mount)
            .output();
        let mounted = mounted.map_err(|error| format!("mount: {error}"))?;
        if !mounted.status.success() {
            return Err(format!(
                "cannot mount: {}",
                String::from_utf8_lossy(&mounted.stderr).trim()
            ));
        }
        Ok(Self {
            mount,
            _scratch: scratch,
        })
    }

    pub fn path(&self) -> &Path {
        &self.mount
    }

    /// What the device has done so far, according to the kernel.
    pub fn counts(&self) -> DiskCounts {
        let device = fs::metadata(&self.mount).unwrap().dev();
        let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
        let text = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/stat")).unwrap();
        let fields = Vec::from_iter(text.split_whitespace().map(|field| field.parse::<u64>().unwrap()));
        DiskCounts {
            read_bytes: fields[2] * SECTOR_BYTES,
            written_bytes: fields[6] * SECTOR_BYTES,
            flushes: fields[15],
        }
    }

    /// The free space.
    pub fn free_bytes(&self) -> u64 {
        let disk = rustix::fs::statvfs(&self.mount).unwrap();
        disk.f_bavail * disk.f_frsize
    }

    /// Allocates a file of this size without writing to it.
    pub fn take(&self, name: &str, bytes: u64) {
        let file = File::create(self.mount.join(name)).unwrap();
        rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, bytes).unwrap();
    }

    /// Extends a file until the disk is full.
    pub fn take_all(&self, name: &str) {
        extend_until_full(&mut File::create(self.mount.join(name)).unwrap());
    }

    /// Goes on extending a file whenever the disk has space, until the result is dropped.
    pub fn keep_full(&self, name: &str) -> Filler {
        let mut file = File::create(self.mount.join(name)).unwrap();
        let is_over = Arc::new(AtomicBool::new(false));
        let ended = Arc::clone(&is_over);
        let thread = thread::spawn(move || {
            while !ended.load(Ordering::Relaxed) {
                extend_until_full(&mut file);
                thread::sleep(Duration::from_millis(10));
            }
        });
        Filler {
            is_over,
            thread: Some(thread),
        }
    }

    pub fn remove(&self, name: &str) {
        fs::remove_file(self.mount.join(name)).unwrap();
    }
}

/// Allocates most of the space without writing to it. Gigabytes of dirty pages would also stall the disk for seconds, which is
/// another fault.
fn extend_until_full(file: &mut File) {
    const STEP: u64 = 4 << 20;
    loop {
        let end = file.seek(SeekFrom::End(0)).unwrap();
        if rustix::fs::fallocate(&*file, FallocateFlags::empty(), end, STEP).is_err() {
            break;
        }
    }
    // An allocation that fails may have been made in part.
    file.seek(SeekFrom::End(0)).unwrap();
    let mut piece = vec![b'b'; 1 << 20];
    while !piece.is_empty() {
        // A full disk accepts only part of a chunk. A smaller chunk may still fit.
        if file.write_all(&piece).is_err() {
            piece.truncate(piece.len() / 2);
        }
    }
}

/// A thread that keeps a [`Disk`] full.
pub struct Filler {
    is_over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Filler {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg(&self.mount).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            // If a program still has a file open, the unmount completes when that program ends.
            let _ = Command::new("umount").arg("-l").arg(&self.mount).status();
        }
    }
}
