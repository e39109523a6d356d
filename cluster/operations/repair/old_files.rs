//! The files of a damaged node that has returned as a new one. They stay until the rebuild is verified, if there is room.
//!
//! Only the operating system has links and mount points, so the code for those calls it directly.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use weir_consensus::blocking::blocking;
use weir_journal::Disk;
use weir_meta::{NodeState, NodeUuid};
use weir_proto::control::replica_problem::Kind;

use super::Repairs;
use crate::base::disk::{DiskSpace, JOURNAL_DIR, META_DIR, is_on_another_disk};
use crate::control::{IDENTITY_FILE, in_use};
use crate::replication::replicas::{GROUPS_DIR, is_marked_as_kept, mark_as_kept, store_file};

/// Has a subdirectory for each former node, named by its UUID.
const DIR: &str = "damaged";

/// The directories of a node. Each may be on another disk.
const NODE_DIRS: [&str; 3] = [GROUPS_DIR, META_DIR, JOURNAL_DIR];

/// Space for a new journal's first segments.
const JOURNAL_BYTES: u64 = 192 << 20;

const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The files of one former node.
#[derive(Clone)]
pub(crate) struct OldFiles {
    disk: Arc<dyn Disk>,
    data_dir: PathBuf,
    uuid: NodeUuid,
    path: PathBuf,
}

impl OldFiles {
    pub(crate) fn of(disk: &Arc<dyn Disk>, data_dir: &Path, uuid: NodeUuid) -> Self {
        Self {
            disk: Arc::clone(disk),
            data_dir: data_dir.to_owned(),
            uuid,
            path: data_dir.join(DIR).join(uuid.to_string()),
        }
    }

    fn all(disk: &Arc<dyn Disk>, data_dir: &Path) -> Vec<Self> {
        let names = disk.list(&data_dir.join(DIR)).unwrap_or_default();
        let mut uuids = BTreeSet::from_iter(names.iter().filter_map(|name| name.parse().ok()));
        uuids.extend(all_elsewhere(&**disk, data_dir).into_iter().map(|(uuid, _)| uuid));
        uuids.into_iter().map(|uuid| Self::of(disk, data_dir, uuid)).collect()
    }

    /// A directory with former nodes' files, if there is any.
    pub(crate) fn remaining(disk: &Arc<dyn Disk>, data_dir: &Path) -> Option<PathBuf> {
        let dir = data_dir.join(DIR);
        if disk.list(&dir).is_ok_and(|names| !names.is_empty()) {
            return Some(dir);
        }
        all_elsewhere(&**disk, data_dir).pop().map(|(_, dir)| dir)
    }

    /// Links to the files on other disks again. Those outlast a removal of this directory, or of its whole disk.
    fn restore_links(&self) -> io::Result<()> {
        self.disk.create_dir(&self.path)?;
        for name in NODE_DIRS {
            let aside = self.data_dir.join(name).join(self.name_elsewhere());
            let link = self.path.join(name);
            if self.disk.metadata(&aside).is_ok() && self.disk.metadata(&link).is_err() {
                symlink(fs::canonicalize(aside)?, link)?;
            }
        }
        Ok(())
    }

    /// Keeps the files of all former nodes. A recovery removes those nodes without a rebuild, so the files may be the last copy
    /// of a group.
    pub(crate) fn keep_all(disk: &Arc<dyn Disk>, data_dir: &Path) -> io::Result<()> {
        Self::all(disk, data_dir).iter().try_for_each(Self::keep)
    }

    /// Marks the files, so that only an operator deletes them.
    pub(crate) fn keep(&self) -> io::Result<()> {
        self.restore_links()?;
        mark_as_kept(&*self.disk, &self.path)
    }

    /// The node may have kept a replica's files before it was damaged.
    fn is_kept(&self) -> bool {
        let groups = self.path.join(GROUPS_DIR);
        let mut replicas = self.disk.list(&groups).unwrap_or_default().into_iter();
        is_marked_as_kept(&*self.disk, &self.path)
            || replicas.any(|name| is_marked_as_kept(&*self.disk, &groups.join(name)))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the node's files out of the way, durably. Can be repeated after a crash.
    pub(crate) fn set_aside(&self) -> io::Result<()> {
        self.disk.create_dir(&self.path)?;
        for name in [GROUPS_DIR, META_DIR, JOURNAL_DIR, IDENTITY_FILE] {
            let from = self.data_dir.join(name);
            let to = self.path.join(name);
            if self.disk.metadata(&from).is_err() || self.disk.metadata(&to).is_ok() {
                continue;
            }
            if self.is_elsewhere(&from) {
                symlink(self.set_aside_within(&from)?, to)?;
            } else {
                self.disk.rename(&from, &to)?;
            }
        }
        // The status finds only the mark of the whole directory.
        if self.is_kept() {
            self.keep()?;
        }
        let dirs = [&self.path, &self.data_dir.join(DIR), &self.data_dir];
        for dir in dirs {
            self.disk.sync_dir(dir)?;
        }
        Ok(())
    }

    /// Whether a directory is a link or a mount point. The new node's files must go there as well.
    fn is_elsewhere(&self, dir: &Path) -> bool {
        let metadata = self.disk.metadata(dir).unwrap_or_default();
        metadata.is_dir && (metadata.is_link || is_on_another_disk(&*self.disk, &self.data_dir, dir))
    }

    /// Moves the node's files in `dir` into a subdirectory of `dir`, and returns that. Unrelated files stay in place.
    fn set_aside_within(&self, dir: &Path) -> io::Result<PathBuf> {
        let aside = fs::canonicalize(dir)?.join(self.name_elsewhere());
        self.disk.create_dir(&aside)?;
        let names = self.disk.list(dir)?;
        for name in names.into_iter().filter(|name| belongs_to_node(&*self.disk, dir, name)) {
            self.disk.rename(&dir.join(&name), &aside.join(&name))?;
        }
        self.disk.sync_dir(&aside)?;
        self.disk.sync_dir(dir)?;
        Ok(aside)
    }

    fn name_elsewhere(&self) -> String {
        format!("{DIR}-{}", self.uuid)
    }

    /// Deletes the files that were set aside on other disks, to which this directory only links.
    fn delete_elsewhere(&self) -> io::Result<()> {
        let node_files_in = |name: &str| {
            let dir = self.path.join(name);
            let mut names = self.disk.list(&dir).unwrap_or_default();
            names.retain(|name| belongs_to_node(&*self.disk, &dir, name));
            names.into_iter().map(move |name| dir.join(name))
        };
        let stores = node_files_in(GROUPS_DIR).map(|replica| store_file(&replica));
        for file in stores
            .chain(node_files_in(JOURNAL_DIR))
            .filter(|file| is_file(&*self.disk, file))
        {
            self.disk.remove(&file)?;
        }
        for name in NODE_DIRS {
            let path = self.path.join(name);
            if self.disk.metadata(&path).is_ok_and(|dir| dir.is_link && dir.is_dir)
                && let Ok(target) = fs::read_link(path)
                && target.ends_with(self.name_elsewhere())
            {
                self.disk.remove_dir(&target)?;
            }
        }
        Ok(())
    }

    /// Deletes the files unless the disks have room for a rebuild beside them. Returns whether they are kept. The caller must have
    /// just confirmed that the cluster can do without them.
    pub(crate) fn keep_if_room(&self, space: &DiskSpace) -> io::Result<bool> {
        let store_bytes = allocated_bytes(&*self.disk, &self.path.join(GROUPS_DIR));
        let journal_volume = space.journal_volume();
        let is_kept = space.has_room_for(store_bytes + JOURNAL_BYTES)
            && journal_volume.is_none_or(|volume| volume.has_room_for(JOURNAL_BYTES));
        if !is_kept {
            self.delete(NO_ROOM)?;
        }
        Ok(is_kept)
    }

    fn delete(&self, reason: &str) -> io::Result<()> {
        self.restore_links()?;
        if self.is_kept() {
            return Ok(());
        }
        self.delete_elsewhere()?;
        self.disk.remove_dir(&self.path)?;
        let parent = self.data_dir.join(DIR);
        if self.disk.list(&parent).is_ok_and(|names| names.is_empty()) {
            let _ = self.disk.remove_dir(&parent);
        }
        tracing::info!(path = %self.path.display(), reason, "deleted the damaged node's files");
        Ok(())
    }
}

const NO_ROOM: &str = "the disk has no room for the files, and every group has a healthy majority";

/// The directories in which former nodes' files were set aside on other disks.
fn all_elsewhere(disk: &dyn Disk, data_dir: &Path) -> Vec<(NodeUuid, PathBuf)> {
    let mut found = Vec::new();
    for dir in NODE_DIRS.map(|name| data_dir.join(name)) {
        for name in disk.list(&dir).unwrap_or_default() {
            if let Some((DIR, uuid)) = name.split_once('-')
                && let Ok(uuid) = uuid.parse()
            {
                found.push((uuid, dir.join(&name)));
            }
        }
    }
    found
}

/// Whether the node created this entry of one of its directories.
fn belongs_to_node(disk: &dyn Disk, dir: &Path, name: &str) -> bool {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    match (name.split_once('-'), name.split_once('.')) {
        (Some((group, replica)), None) => {
            is_number(group) && is_number(replica) && is_file(disk, &store_file(&dir.join(name)))
        }
        (None, Some((stem, suffix))) if is_number(stem) => {
            ["seg", "spare"].contains(&suffix) || suffix.starts_with("state")
        }
        _ => name == "watermark" || name.starts_with("erased.json"),
    }
}

fn is_file(disk: &dyn Disk, path: &Path) -> bool {
    disk.metadata(path).is_ok_and(|file| file.is_file)
}

fn allocated_bytes(disk: &dyn Disk, dir: &Path) -> u64 {
    let paths = disk
        .list(dir)
        .unwrap_or_default()
        .into_iter()
        .map(|name| dir.join(name));
    let sizes = paths.map(|path| match disk.metadata(&path) {
        Ok(metadata) if metadata.is_link => 0,
        Ok(metadata) if metadata.is_dir => allocated_bytes(disk, &path),
        Ok(metadata) => metadata.allocated_bytes,
        Err(_) => 0,
    });
    sizes.sum()
}

impl Repairs {
    /// Deletes the files of former nodes once that is safe. Returns when none are left.
    pub(super) async fn delete_old_files(&self, data_dir: &Path) {
        let data_dir = data_dir.to_owned();
        let disk = self.disk();
        let all = blocking(move || OldFiles::all(&disk, &data_dir)).await;
        let deletions = all.unwrap_or_default().into_iter().map(|files| async move {
            let reason = tokio::select! {
                () = self.until_kept(&files) => return,
                () = self.until_rebuilt(files.uuid) => "the rebuild is verified",
                () = self.until_room_is_needed(files.uuid) => NO_ROOM,
            };
            let path = files.path.clone();
            if let Err(error) = blocking(move || files.delete(reason)).await.flatten() {
                tracing::warn!(path = %path.display(), %error, "deleting the damaged node's files failed");
            }
        });
        futures_util::future::join_all(deletions.collect::<Vec<_>>()).await;
    }

    /// Waits until the files are marked as kept. From then on the status names them.
    async fn until_kept(&self, files: &OldFiles) {
        while !self.manager.kept.is_kept(&files.path) {
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Waits until other replicas have replaced all of the former node's, and this node's stores have passed a scrub.
    async fn until_rebuilt(&self, uuid: NodeUuid) {
        loop {
            sleep(ROUND_PAUSE).await;
            let state = self.state();
            let former = state.node_by_uuid(uuid);
            let is_removed = former.is_some_and(|(_, info)| info.state == NodeState::Removed);
            if !is_removed || self.is_damage_reported().await {
                continue;
            }
            let mut is_verified = true;
            for group in self.manager.groups() {
                if self.scrub_store(&group, |_| {}).await.is_err() {
                    is_verified = false;
                    break;
                }
            }
            if is_verified && !self.is_damage_reported().await {
                return;
            }
        }
    }

    /// While any node has damage, the old files may have the last intact copy of that part.
    async fn is_damage_reported(&self) -> bool {
        let others = self.survey.round(in_use(&self.state())).await;
        let mut problems = others
            .into_values()
            .flat_map(|node| node.problems)
            .chain(self.problems());
        problems.any(|problem| problem.kind() == Kind::Damaged)
    }

    /// Waits until the disk is about to fill, at a time when the cluster can do without the former node's files.
    async fn until_room_is_needed(&self, uuid: NodeUuid) {
        loop {
            sleep(ROUND_PAUSE).await;
            let state = self.state();
            if !self.manager.context().disk.has_plenty_on_all_volumes()
                && let Some((former, _)) = state.node_by_uuid(uuid)
                && self.check_majorities(&state, former).await.is_ok()
            {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use weir_journal::RealDisk;

    use super::*;

    fn real_disk() -> Arc<dyn Disk> {
        Arc::new(RealDisk)
    }

    /// The node's files are set aside on the disk that the link leads to.
    #[test]
    fn linked_directories_keep_links_and_unrelated_files() {
        let data_dir = tempfile::tempdir().unwrap();
        let disk = tempfile::tempdir().unwrap();
        let own = [
            "stores/1-2/streams.redb",
            "log/0000000001.seg",
            "log/watermark",
            "state/1.state",
        ];
        let foreign = ["stores/2026-12/a.jpg", "log/notes.txt"];
        for file in own.iter().chain(&foreign).map(|file| disk.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "x").unwrap();
        }
        let links = [(GROUPS_DIR, "stores"), (JOURNAL_DIR, "log"), (META_DIR, "state")];
        for (name, target) in links {
            symlink(disk.path().join(target), data_dir.path().join(name)).unwrap();
        }
        let files = OldFiles::of(
            &real_disk(),
            data_dir.path(),
            uuid::Uuid::new_v4().to_string().parse().unwrap(),
        );
        files.set_aside().unwrap();
        files.set_aside().unwrap();
        assert!(own.iter().all(|file| !disk.path().join(file).exists()));
        assert!(files.path().join("groups/1-2/streams.redb").exists());

        files.delete("of a test").unwrap();
        let left = links.map(|(name, _)| RealDisk.list(&data_dir.path().join(name)).unwrap());
        assert_eq!(left, [vec!["2026-12"], vec!["notes.txt"], vec![]]);
        assert_eq!(OldFiles::remaining(&real_disk(), data_dir.path()), None);
    }

    #[test]
    fn files_on_another_disk_are_found_without_their_links() {
        let data_dir = tempfile::tempdir().unwrap();
        let volume = tempfile::tempdir().unwrap();
        fs::write(volume.path().join("0000000001.seg"), "x").unwrap();
        symlink(volume.path(), data_dir.path().join(JOURNAL_DIR)).unwrap();
        let uuid = uuid::Uuid::new_v4().to_string().parse().unwrap();
        OldFiles::of(&real_disk(), data_dir.path(), uuid).set_aside().unwrap();
        fs::remove_dir_all(data_dir.path().join(DIR)).unwrap();

        let remaining = || OldFiles::remaining(&real_disk(), data_dir.path());
        assert!(remaining().unwrap().join("0000000001.seg").exists());
        for files in OldFiles::all(&real_disk(), data_dir.path()) {
            files.delete("of a test").unwrap();
        }
        assert_eq!(remaining(), None);
        assert_eq!(RealDisk.list(volume.path()).unwrap(), Vec::<String>::new());
    }

    #[test]
    fn replica_that_was_kept_outlives_a_rejoin() {
        let data_dir = tempfile::tempdir().unwrap();
        let replica = data_dir.path().join("groups/1-4");
        fs::create_dir_all(&replica).unwrap();
        mark_as_kept(&RealDisk, &replica).unwrap();
        let files = OldFiles::of(
            &real_disk(),
            data_dir.path(),
            uuid::Uuid::new_v4().to_string().parse().unwrap(),
        );
        files.set_aside().unwrap();
        assert!(is_marked_as_kept(&RealDisk, files.path()));
        files.delete("of a test").unwrap();
        assert!(is_marked_as_kept(&RealDisk, &files.path().join("groups/1-4")));
    }
}
