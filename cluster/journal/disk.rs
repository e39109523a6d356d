//! A node's view of the file system: a small trait, so that tests can simulate a power loss, and the real
//! implementation.

use std::{
    fs, io,
    os::unix::fs::{FileExt, MetadataExt},
    path::Path,
    sync::Arc,
};

#[cfg(target_os = "linux")]
use crate::error::is_too_many_open_files;
use crate::metadata::{Capacity, Metadata};

/// Operations on directories. Created, renamed and removed names are durable once [`Disk::sync_dir`] returns.
pub trait Disk: Send + Sync + 'static {
    /// Lists the names of the files in a directory.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Creates a directory and its parents. It may exist already.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Creates an empty file. Replaces an existing one.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens a file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Renames a file or a directory. The journal only renames files within their directory.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Whether the journal may take so much more space.
    fn has_room_for(&self, bytes: u64) -> bool {
        let _ = bytes;
        true
    }
    /// Removes a directory with its content. The default works if that is only files.
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.list(dir)?.iter().try_for_each(|name| self.remove(&dir.join(name)))
    }
    /// Describes a file or a directory. By default, the operating system's.
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        Metadata::of(path)
    }
    /// The space on a directory's file system. By default, the operating system's.
    fn capacity(&self, dir: &Path) -> io::Result<Capacity> {
        Capacity::of(dir)
    }
    /// Creates a file that has no data, and only keeps this much space allocated. By default, the operating system does.
    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        let file = fs::File::create(path)?;
        Ok(rustix::fs::fallocate(
            &file,
            rustix::fs::FallocateFlags::empty(),
            0,
            bytes,
        )?)
    }
}

/// One open file.
pub trait DiskFile: Send + Sync {
    /// Size in bytes.
    fn size(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`. Fails if the file ends before that.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes everything written so far durable, and the file's size with it.
    fn sync(&self) -> io::Result<()>;
    /// Writes all of `pages` at `offset` with direct I/O. They are durable when this returns; what was written in other
    /// ways is not. Returns `false` where direct I/O is not possible. Some pages may have been written then.
    ///
    /// Offset and length are multiples of a page of 4096 bytes. So is the buffer's address, wherever the allocator
    /// permits it.
    fn write_through(&self, pages: &[u8], offset: u64) -> io::Result<bool> {
        let _ = (pages, offset);
        Ok(false)
    }
    /// Extends the file with zeros to `bytes` and reserves their space, without writing them. Returns `false` where
    /// that is not possible.
    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        let _ = bytes;
        Ok(false)
    }
    /// Drops the file from the page cache, so that the next read comes from the disk. A read during a direct write may
    /// have left an old page there.
    fn forget_cached(&self) {}
    /// Whether `path` still refers to this file; true if unknown. A file stays open after it is deleted or replaced.
    fn is_at(&self, path: &Path) -> bool {
        let _ = path;
        true
    }
}

/// The operating system's file system.
#[derive(Debug, Clone, Copy, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        if dir.is_dir() {
            return Ok(());
        }
        fs::create_dir_all(dir)?;
        // The directory's name is stored in its parent.
        match dir.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => fs::File::open(parent)?.sync_all(),
            _ => Ok(()),
        }
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = fs::File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        Ok(Arc::new(RealFile::new(file, path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = fs::File::options().read(true).write(true).open(path)?;
        Ok(Arc::new(RealFile::new(file, path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        // The data of a file that was moved to another disk must not stay there.
        if path.is_symlink() && path.is_file() {
            fs::remove_file(fs::canonicalize(path)?)?;
        }
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        fs::File::open(dir)?.sync_all()
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir)
    }
}

struct RealFile {
    file: fs::File,
    /// The same file, opened for direct I/O. `None` if the file system refuses that. On ext4 over virtio, a frame of
    /// 519 B takes 98 us with direct I/O, and 111 us when written to the page cache and synced (medians of 12,000).
    direct: Option<fs::File>,
}

impl RealFile {
    fn new(file: fs::File, path: &Path) -> io::Result<Self> {
        Ok(RealFile {
            file,
            direct: open_direct(path)?,
        })
    }
}

#[cfg(target_os = "linux")]
fn open_direct(path: &Path) -> io::Result<Option<fs::File>> {
    use std::os::unix::fs::OpenOptionsExt;

    // Not rustix's `OFlags::DSYNC`, which is `O_SYNC` in its default backend. That also syncs the file's times, in two more writes.
    let flags = libc::O_DIRECT | libc::O_DSYNC;
    match fs::File::options().write(true).custom_flags(flags).open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if is_too_many_open_files(&error) => Err(error),
        // Any other reason does not matter: writes through the page cache work as well.
        Err(_) => Ok(None),
    }
}

#[cfg(not(target_os = "linux"))]
fn open_direct(_path: &Path) -> io::Result<Option<fs::File>> {
    Ok(None)
}

impl DiskFile for RealFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        // fdatasync also writes the size, which is all the metadata that reads need.
        self.file.sync_data()
    }

    fn is_at(&self, path: &Path) -> bool {
        match (self.file.metadata(), fs::metadata(path)) {
            (Ok(open), Ok(at_path)) => (open.dev(), open.ino()) == (at_path.dev(), at_path.ino()),
            (_, Err(_)) => false,
            (Err(_), _) => true,
        }
    }

    fn write_through(&self, pages: &[u8], offset: u64) -> io::Result<bool> {
        let Some(direct) = &self.direct else { return Ok(false) };
        match direct.write_all_at(pages, offset) {
            Ok(()) => Ok(true),
            // The device has larger blocks, or the file system allows opening for direct I/O but not writing.
            Err(error) if matches!(error.kind(), io::ErrorKind::InvalidInput | io::ErrorKind::Unsupported) => Ok(false),
            Err(error) => Err(error),
        }
    }

    #[cfg(target_os = "linux")]
    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        let allocated = rustix::fs::fallocate(&self.file, rustix::fs::FallocateFlags::empty(), 0, bytes);
        match allocated.map_err(io::Error::from) {
            Err(error) if crate::error::is_out_of_space(&error) => Err(error),
            // Writing zeros reports any other failure that matters.
            result => Ok(result.is_ok()),
        }
    }

    #[cfg(target_os = "linux")]
    fn forget_cached(&self) {
        // Only advice: if the system ignores it, the next read returns the same bytes.
        let _ = rustix::fs::fadvise(&self.file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::fd::AsRawFd as _;

    #[test]
    fn direct_file_syncs_its_data_and_not_its_times() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let direct = super::open_direct(file.path()).unwrap().unwrap();
        let info = std::fs::read_to_string(format!("/proc/self/fdinfo/{}", direct.as_raw_fd())).unwrap();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
        let flags = i32::from_str_radix(flags.trim(), 8).unwrap();
        // `O_SYNC` is `O_DSYNC` and one more bit.
        assert_eq!(flags & (libc::O_DIRECT | libc::O_SYNC), libc::O_DIRECT | libc::O_DSYNC);
    }
}
