//! A simulated disk. In a power loss, unsynced data may be lost, torn or reordered.
//!
//! Files consist of sectors of 512 bytes. Of the sectors written since the last sync, any subset survives a power loss. Of
//! the name changes in a directory since its last sync, a prefix or any subset survives. Directories themselves exist as
//! soon as they are used. Files may be sparse: a hole takes no space until it is written.

mod file;
pub mod rng;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};
use rustix::io::Errno;
use weir_journal::{Capacity, Disk, DiskFile, Metadata};

pub use crate::file::SimFile;
use crate::rng::Rng;

const SECTOR: usize = 512;

/// The size of a hole in a sparse file.
const BLOCK: usize = 4096;

/// The disk of one node. Clones share it.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<State>>);

impl std::fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SimDisk").finish_non_exhaustive()
    }
}

#[derive(Clone, Default)]
struct Inode {
    current: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    /// The blocks that take no space.
    holes: BTreeSet<usize>,
    /// Space that it takes without having data.
    reserved_bytes: u64,
    created: Option<SystemTime>,
    /// Counts its writes.
    version: i128,
}

#[derive(Clone)]
enum NameChange {
    Link(PathBuf, usize),
    Rename(PathBuf, PathBuf, usize),
    Unlink(PathBuf),
    RenameDir(PathBuf, PathBuf),
}

type Names = BTreeMap<PathBuf, usize>;

struct State {
    rng: Rng,
    node: u64,
    trace: fn(u64, &[u8], u64),
    inodes: BTreeMap<usize, Inode>,
    next_inode: usize,
    names: Names,
    durable_names: Names,
    changes: Vec<NameChange>,
    /// Number of processes that have used this disk.
    epoch: u64,
    /// Number of changes until the machine stops, in the middle of the last one.
    fuse: Option<u64>,
    stopped: bool,
    failed: bool,
    /// Number of syncs until one fails. The failed sync loses its data.
    sync_fuse: Option<u64>,
    /// Whether syncs do nothing: a planted bug that simulations must find.
    lies: bool,
    /// Maximum size of all files together, in bytes.
    capacity: u64,
    /// As `capacity`, but the disk does not report it.
    quota: u64,
    has_direct_io: bool,
    /// Whether the machine can also stop in a read.
    stops_in_reads: bool,
    /// Whether reads return zeros until the cache is dropped.
    is_stale: bool,
    /// Whether the limit of open files is reached.
    is_crowded: bool,
    counters: Counters,
}

/// A disk's content at one moment.
pub struct Snapshot {
    inodes: BTreeMap<usize, Inode>,
    durable_names: Names,
    changes: Vec<NameChange>,
}

/// Counters of a disk's events.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Writes, syncs and name changes.
    pub changes: u64,
    /// Syncs.
    pub syncs: u64,
    /// Sectors lost in power losses.
    pub lost_sectors: u64,
    /// Name changes lost in power losses.
    pub lost_names: u64,
    /// Syncs that failed.
    pub failed_syncs: u64,
    /// Writes refused because the disk was full.
    pub refused: u64,
    /// Bytes read and written. There is no page cache that would save any.
    pub transferred_bytes: u64,
}

fn stopped() -> io::Error {
    io::Error::other("the machine stopped")
}

impl NameChange {
    fn dir(&self) -> Option<&Path> {
        match self {
            Self::Link(path, _) | Self::Rename(_, path, _) | Self::Unlink(path) | Self::RenameDir(_, path) => {
                path.parent()
            }
        }
    }

    fn apply(&self, names: &mut Names) {
        match self {
            Self::Link(path, inode) => {
                names.insert(path.clone(), *inode);
            }
            Self::Rename(from, to, inode) => {
                if names.get(from) == Some(inode) {
                    names.remove(from);
                }
                names.insert(to.clone(), *inode);
            }
            Self::Unlink(path) => {
                names.remove(path);
            }
            Self::RenameDir(from, to) => {
                let renamed = |path: PathBuf| {
                    path.strip_prefix(from)
                        .map_or_else(|_| path.clone(), |rest| to.join(rest))
                };
                *names = std::mem::take(names)
                    .into_iter()
                    .map(|(path, inode)| (renamed(path), inode))
                    .collect();
            }
        }
    }
}

impl SimDisk {
    /// An empty disk.
    #[must_use]
    pub fn new(node: u64, seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            rng: Rng::new(seed),
            node,
            trace: |_, _, _| {},
            inodes: BTreeMap::new(),
            next_inode: 1,
            names: Names::new(),
            durable_names: Names::new(),
            changes: Vec::new(),
            epoch: 0,
            fuse: None,
            stopped: false,
            failed: false,
            sync_fuse: None,
            lies: false,
            capacity: u64::MAX,
            quota: u64::MAX,
            has_direct_io: true,
            stops_in_reads: false,
            is_stale: false,
            is_crowded: false,
            counters: Counters::default(),
        })))
    }

    /// Reports each change to `trace`: the node, the bytes and a position.
    #[must_use]
    pub fn traced(self, trace: fn(u64, &[u8], u64)) -> Self {
        self.lock().trace = trace;
        self
    }

    /// Sets whether the disk supports direct I/O, and allocating without writing.
    pub fn set_direct_io(&self, has_direct_io: bool) {
        self.lock().has_direct_io = has_direct_io;
    }

    /// Counts reads as changes from now on, so that the machine can stop in one.
    pub fn stop_in_reads(&self) {
        self.lock().stops_in_reads = true;
    }

    /// Lets reads return zeros until the cache is dropped, as after a read that raced with a direct write.
    pub fn make_stale(&self) {
        self.lock().is_stale = true;
    }

    /// Sets whether the limit of open files is reached.
    pub fn set_crowded(&self, is_crowded: bool) {
        self.lock().is_crowded = is_crowded;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// Lets the machine stop after `changes` more changes, in the middle of the next one.
    pub fn set_fuse(&self, changes: Option<u64>) {
        self.lock().fuse = changes;
    }

    /// Lets a sync fail after `syncs` more.
    pub fn set_sync_fuse(&self, syncs: Option<u64>) {
        self.lock().sync_fuse = syncs;
    }

    /// Turns all further syncs into no-ops that report success.
    pub fn lie(&self) {
        self.lock().lies = true;
    }

    /// Limits the size of all files together.
    pub fn set_capacity(&self, bytes: u64) {
        self.lock().capacity = bytes;
    }

    /// Limits it as a quota does, which [`SimDisk::free`] does not show.
    pub fn set_quota(&self, bytes: u64) {
        self.lock().quota = bytes;
    }

    /// The files in a directory, and in those below it.
    #[must_use]
    pub fn files_in(&self, dir: &Path) -> Vec<PathBuf> {
        self.lock()
            .names
            .keys()
            .filter(|path| path.starts_with(dir))
            .cloned()
            .collect()
    }

    /// Changes a byte in this percentage of a file's sectors, behind the back of any process. Unused sectors stay empty.
    pub fn rot(&self, path: &Path, percent: u64) {
        let state = &mut *self.lock();
        let Some(inode) = state.names.get(path).and_then(|inode| state.inodes.get_mut(inode)) else {
            return;
        };
        for (number, sector) in inode.current.chunks_mut(SECTOR).enumerate() {
            let Some(last_used) = sector.iter().rposition(|byte| *byte != 0) else {
                continue;
            };
            if state.rng.chance(percent) {
                let at = state.rng.below(last_used as u64 + 1) as usize;
                sector[at] ^= 0x10;
                if let Some(byte) = inode.durable.get_mut(number * SECTOR + at) {
                    *byte ^= 0x10;
                }
            }
        }
    }

    /// Size of all files together.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.lock().used()
    }

    /// Free space in bytes.
    #[must_use]
    pub fn free(&self) -> u64 {
        let state = self.lock();
        state.capacity.saturating_sub(state.used())
    }

    /// Whether the machine has stopped. The process must then be ended before anything sees more of it.
    #[must_use]
    pub fn has_stopped(&self) -> bool {
        self.lock().stopped
    }

    /// Whether a sync has failed since the process started.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.lock().failed
    }

    /// The counters so far.
    #[must_use]
    pub fn counters(&self) -> Counters {
        self.lock().counters
    }

    /// Ends the process. The page cache survives, but its open files fail from now on.
    pub fn kill(&self) {
        let mut state = self.lock();
        state.epoch += 1;
        state.stopped = false;
        state.failed = false;
        state.fuse = None;
        state.sync_fuse = None;
    }

    /// Cuts the machine's power. Call [`SimDisk::kill`] first.
    pub fn lose_power(&self) {
        let state = &mut *self.lock();
        let keep = [0, 10, 50, 90, 100][state.rng.below(5) as usize];
        for inode in state.inodes.values_mut() {
            state.counters.lost_sectors += inode.lose_power(&mut state.rng, keep);
        }
        let changes = std::mem::take(&mut state.changes);
        let cut = state.rng.below(changes.len() as u64 + 1) as usize;
        let any_order = state.rng.chance(30);
        for (at, change) in changes.iter().enumerate() {
            if (any_order && state.rng.chance(50)) || (!any_order && at < cut) {
                change.apply(&mut state.durable_names);
            } else {
                state.counters.lost_names += 1;
            }
        }
        state.names = state.durable_names.clone();
        let named: BTreeSet<usize> = state.names.values().copied().collect();
        state.inodes.retain(|inode, _| named.contains(inode));
    }

    /// Loses everything: the next process finds an empty disk.
    pub fn wipe(&self) {
        let mut state = self.lock();
        state.epoch += 1;
        state.inodes.clear();
        state.names.clear();
        state.durable_names.clear();
        state.changes.clear();
    }

    /// Takes a snapshot of the volume, which may be in use.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let state = self.lock();
        Snapshot {
            inodes: state.inodes.clone(),
            durable_names: state.durable_names.clone(),
            changes: state.changes.clone(),
        }
    }

    /// Replaces the content by a snapshot of this disk or another. Unsynced data fares as in a power loss. No process may run.
    pub fn restore(&self, snapshot: &Snapshot) {
        {
            let mut state = self.lock();
            state.inodes.clone_from(&snapshot.inodes);
            state.durable_names.clone_from(&snapshot.durable_names);
            state.changes.clone_from(&snapshot.changes);
            state.next_inode = snapshot.inodes.keys().last().map_or(1, |last| last + 1);
        }
        self.lose_power();
    }

    fn handle(&self, state: &State, inode: usize) -> SimFile {
        SimFile {
            disk: self.clone(),
            inode,
            epoch: state.epoch,
        }
    }

    /// Whether a file exists.
    #[must_use]
    pub fn has(&self, path: &Path) -> bool {
        self.lock().names.contains_key(path)
    }

    /// Opens a file, or creates it.
    ///
    /// # Errors
    /// When the machine has stopped.
    pub fn open_or_create(&self, path: &Path) -> io::Result<SimFile> {
        let state = &mut *self.lock();
        match state.names.get(path).copied() {
            Some(inode) => Ok(self.handle(state, inode)),
            None => self.make(state, path),
        }
    }

    fn make(&self, state: &mut State, path: &Path) -> io::Result<SimFile> {
        if state.is_crowded {
            return Err(Errno::MFILE.into());
        }
        let inode = state.next_inode;
        state.next_inode += 1;
        let created = Some(SystemTime::now());
        state.inodes.insert(
            inode,
            Inode {
                created,
                ..Inode::default()
            },
        );
        state.change(NameChange::Link(path.to_owned(), inode))?;
        Ok(self.handle(state, inode))
    }
}

impl Inode {
    fn bytes(&self) -> u64 {
        self.current.len() as u64 + self.reserved_bytes
    }

    fn allocated_bytes(&self) -> u64 {
        self.bytes() - (self.holes.len() * BLOCK) as u64
    }

    /// Keeps each unsynced sector with a probability of `keep` per cent. Returns how many are lost.
    fn lose_power(&mut self, rng: &mut Rng, keep: u64) -> u64 {
        let mut after = std::mem::take(&mut self.durable);
        if self.current.len() != after.len() && rng.chance(50) {
            after.resize(self.current.len(), 0);
        }
        let mut lost = 0;
        for sector in std::mem::take(&mut self.dirty) {
            let end = ((sector + 1) * SECTOR).min(after.len()).min(self.current.len());
            let range = sector * SECTOR..end;
            if !range.is_empty() && rng.chance(keep) {
                after[range.clone()].copy_from_slice(&self.current[range]);
            } else {
                lost += 1;
            }
        }
        let is_empty = |block: &usize| after.get(block * BLOCK..(block + 1) * BLOCK) == Some(&[0; BLOCK]);
        self.holes.retain(is_empty);
        self.current.clone_from(&after);
        self.durable = after;
        lost
    }

    /// Writes dirty sectors to the disk. If the sync fails, it writes each only with a probability of `chance` per cent.
    fn sync(&mut self, rng: &mut Rng, chance: u64, keeps_dirty: bool) {
        if self.durable.len() != self.current.len() && rng.chance(chance) {
            self.durable.resize(self.current.len(), 0);
        }
        for sector in std::mem::take(&mut self.dirty) {
            let end = ((sector + 1) * SECTOR).min(self.durable.len()).min(self.current.len());
            let range = sector * SECTOR..end;
            if !range.is_empty() && rng.chance(chance) {
                self.durable[range.clone()].copy_from_slice(&self.current[range]);
            } else if keeps_dirty {
                self.dirty.insert(sector);
            }
        }
    }
}

impl State {
    fn limit(&self) -> u64 {
        self.capacity.min(self.quota)
    }

    fn check_room(&mut self, bytes: u64) -> io::Result<()> {
        if self.used() + bytes > self.limit() {
            self.counters.refused += 1;
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }

    fn is_dir(&self, path: &Path) -> bool {
        self.names.keys().any(|name| name != path && name.starts_with(path))
    }

    fn rename_dir(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        // Changes name whole paths, so those within the directory could not be applied after this one.
        let is_within = |change: &mut NameChange| change.dir().is_some_and(|dir| dir.starts_with(from));
        for change in self.changes.extract_if(.., is_within) {
            change.apply(&mut self.durable_names);
        }
        self.change(NameChange::RenameDir(from.to_owned(), to.to_owned()))
    }

    fn used(&self) -> u64 {
        // A file without a name frees its space at once, even if a power loss may restore the name.
        let named: BTreeSet<usize> = self.names.values().copied().collect();
        named.iter().map(|inode| self.inodes[inode].allocated_bytes()).sum()
    }

    /// Counts a change. Returns true if the machine stops in it.
    fn tick(&mut self) -> io::Result<bool> {
        if self.stopped {
            return Err(stopped());
        }
        self.counters.changes += 1;
        match &mut self.fuse {
            Some(0) => {
                self.stopped = true;
                Ok(true)
            }
            Some(left) => {
                *left -= 1;
                Ok(false)
            }
            None => Ok(false),
        }
    }

    fn tick_read(&mut self) -> io::Result<()> {
        if self.stops_in_reads && self.tick()? {
            Err(stopped())
        } else {
            Ok(())
        }
    }

    fn change(&mut self, change: NameChange) -> io::Result<()> {
        let stops = self.tick()?;
        (self.trace)(self.node, b"name", self.changes.len() as u64);
        if !stops || self.rng.chance(50) {
            change.apply(&mut self.names);
            self.changes.push(change);
        }
        if stops { Err(stopped()) } else { Ok(()) }
    }

    fn inode(&self, path: &Path) -> io::Result<usize> {
        self.names
            .get(path)
            .copied()
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no file {}", path.display())))
    }
}

impl Disk for SimDisk {
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut state = self.lock();
        state.tick_read()?;
        let below = state.names.keys().filter_map(|path| path.strip_prefix(dir).ok());
        let names: BTreeSet<String> = below
            .filter_map(|rest| rest.components().next())
            .map(|name| name.as_os_str().to_string_lossy().into_owned())
            .collect();
        Ok(names.into_iter().collect())
    }

    fn create_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.make(&mut self.lock(), path)?;
        Ok(Arc::new(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        let mut state = self.lock();
        state.tick_read()?;
        Ok(Arc::new(self.handle(&state, state.inode(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.lock();
        if state.is_dir(from) {
            return state.rename_dir(from, to);
        }
        let inode = state.inode(from)?;
        state.change(NameChange::Rename(from.to_owned(), to.to_owned(), inode))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.lock();
        state.inode(path)?;
        state.change(NameChange::Unlink(path.to_owned()))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.files_in(dir).iter().try_for_each(|path| self.remove(path))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let state = self.lock();
        let mut metadata = Metadata::default();
        metadata.is_dir = state.is_dir(path);
        if !metadata.is_dir {
            let number = state.inode(path)?;
            let inode = &state.inodes[&number];
            metadata.is_file = true;
            metadata.bytes = inode.bytes();
            metadata.allocated_bytes = inode.allocated_bytes();
            metadata.inode = number as u64;
            metadata.version = inode.version;
            // Nodes ask only for the time of empty files.
            metadata.modified = inode.created;
        }
        Ok(metadata)
    }

    fn capacity(&self, _dir: &Path) -> io::Result<Capacity> {
        let mut capacity = Capacity::default();
        capacity.total_bytes = self.lock().capacity;
        capacity.free_bytes = self.free();
        Ok(capacity)
    }

    fn reserve(&self, path: &Path, bytes: u64) -> io::Result<()> {
        let state = &mut *self.lock();
        let file = self.make(state, path)?;
        state.check_room(bytes)?;
        state.inodes.entry(file.inode).or_default().reserved_bytes = bytes;
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let state = &mut *self.lock();
        let stops = state.tick()?;
        let changes = std::mem::take(&mut state.changes);
        let (mut synced, mut others): (Vec<_>, Vec<_>) =
            changes.into_iter().partition(|change| change.dir() == Some(dir));
        if stops {
            others.extend(synced.split_off(state.rng.below(synced.len() as u64 + 1) as usize));
        }
        synced.iter().for_each(|change| change.apply(&mut state.durable_names));
        state.changes = others;
        if stops { Err(stopped()) } else { Ok(()) }
    }
}
