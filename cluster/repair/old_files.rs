//! The files of a damaged node that has returned as a new one. They stay until the rebuild is verified, if there is room.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::sleep;
use weir_consensus::blocking::blocking;
use weir_journal::{Disk as _, RealDisk};
use weir_meta::{NodeState, NodeUuid};
use weir_proto::control::replica_problem::Kind;

use super::Repairs;
use crate::control::{IDENTITY_FILE, in_use};
use crate::disk::{DiskSpace, JOURNAL_DIR, META_DIR};
use crate::replicas::{GROUPS_DIR, is_marked_as_kept, mark_as_kept, store_file};

/// Has a subdirectory for each former node, named by its UUID.
const DIR: &str = "damaged";

/// Space for a new journal's first segments.
const JOURNAL_BYTES: u64 = 192 << 20;

const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// The files of one former node.
#[derive(Debug, Clone)]
pub(crate) struct OldFiles {
    data_dir: PathBuf,
    uuid: NodeUuid,
    path: PathBuf,
}

impl OldFiles {
    pub(crate) fn of(data_dir: &Path, uuid: NodeUuid) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            uuid,
            path: data_dir.join(DIR).join(uuid.to_string()),
        }
    }

    fn all(data_dir: &Path) -> Vec<Self> {
        let entries = fs::read_dir(data_dir.join(DIR)).into_iter().flatten().flatten();
        let uuids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        uuids.map(|uuid| Self::of(data_dir, uuid)).collect()
    }

    /// The directory of all former nodes' files, if there are any.
    pub(crate) fn remaining(data_dir: &Path) -> Option<PathBuf> {
        let dir = data_dir.join(DIR);
        fs::read_dir(&dir).ok()?.next().map(|_| dir)
    }

    /// Keeps the files of all former nodes. A recovery removes those nodes without a rebuild, so the files may be the last copy
    /// of a group.
    pub(crate) fn keep_all(data_dir: &Path) -> io::Result<()> {
        Self::all(data_dir).iter().try_for_each(Self::keep)
    }

    /// Marks the files, so that only an operator deletes them.
    pub(crate) fn keep(&self) -> io::Result<()> {
        mark_as_kept(&RealDisk, &self.path)
    }

    /// The node may have kept a replica's files before it was damaged.
    fn is_kept(&self) -> bool {
        let groups = self.path.join(GROUPS_DIR);
        let mut replicas = RealDisk.list(&groups).unwrap_or_default().into_iter();
        is_marked_as_kept(&RealDisk, &self.path)
            || replicas.any(|name| is_marked_as_kept(&RealDisk, &groups.join(name)))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Moves the node's files out of the way, durably. Can be repeated after a crash.
    pub(crate) fn set_aside(&self) -> io::Result<()> {
        fs::create_dir_all(&self.path)?;
        for name in [GROUPS_DIR, META_DIR, JOURNAL_DIR, IDENTITY_FILE] {
            let from = self.data_dir.join(name);
            let to = self.path.join(name);
            if from.symlink_metadata().is_err() || to.symlink_metadata().is_ok() {
                continue;
            }
            if self.is_elsewhere(&from) {
                symlink(self.set_aside_within(&from)?, to)?;
            } else {
                fs::rename(from, to)?;
            }
        }
        // The status finds only the mark of the whole directory.
        if self.is_kept() {
            self.keep()?;
        }
        let dirs = [&self.path, &self.data_dir.join(DIR), &self.data_dir];
        for dir in dirs {
            File::open(dir)?.sync_all()?;
        }
        Ok(())
    }

    /// Whether a directory is a link or a mount point. The new node's files must go there as well.
    fn is_elsewhere(&self, dir: &Path) -> bool {
        let device = |path: &Path| fs::metadata(path).map(|metadata| metadata.dev()).ok();
        dir.is_dir() && (dir.is_symlink() || device(dir) != device(&self.data_dir))
    }

    /// Moves the node's files in `dir` into a subdirectory of `dir`, and returns that. Unrelated files stay in place.
    fn set_aside_within(&self, dir: &Path) -> io::Result<PathBuf> {
        let aside = fs::canonicalize(dir)?.join(self.name_elsewhere());
        fs::create_dir_all(&aside)?;
        let names = RealDisk.list(dir)?;
        for name in names.into_iter().filter(|name| belongs_to_node(dir, name)) {
            fs::rename(dir.join(&name), aside.join(&name))?;
        }
        File::open(&aside)?.sync_all()?;
        File::open(dir)?.sync_all()?;
        Ok(aside)
    }

    fn name_elsewhere(&self) -> String {
        format!("{DIR}-{}", self.uuid)
    }

    /// Deletes the files that were set aside on other disks, to which this directory only links.
    fn delete_elsewhere(&self) -> io::Result<()> {
        let node_files_in = |name: &str| {
            let dir = self.path.join(name);
            let mut names = RealDisk.list(&dir).unwrap_or_default();
            names.retain(|name| belongs_to_node(&dir, name));
            names.into_iter().map(move |name| dir.join(name))
        };
        let stores = node_files_in(GROUPS_DIR).map(|replica| store_file(&replica));
        for file in stores.chain(node_files_in(JOURNAL_DIR)).filter(|file| file.is_file()) {
            RealDisk.remove(&file)?;
        }
        for name in [GROUPS_DIR, META_DIR, JOURNAL_DIR] {
            if let Ok(target) = fs::read_link(self.path.join(name))
                && target.ends_with(self.name_elsewhere())
                && target.exists()
            {
                fs::remove_dir_all(target)?;
            }
        }
        Ok(())
    }

    /// Deletes the files unless the disk has room for a rebuild beside them. Returns whether they are kept. The caller must have
    /// just confirmed that the cluster can do without them.
    pub(crate) fn keep_if_room(&self, space: &DiskSpace) -> io::Result<bool> {
        let is_kept = space.has_room_for(allocated_bytes(&self.path.join(GROUPS_DIR)) + JOURNAL_BYTES);
        if !is_kept {
            self.delete(NO_ROOM)?;
        }
        Ok(is_kept)
    }

    fn delete(&self, reason: &str) -> io::Result<()> {
        if self.is_kept() {
            return Ok(());
        }
        self.delete_elsewhere()?;
        fs::remove_dir_all(&self.path)?;
        // Fails if the files of another former node are left.
        let _ = fs::remove_dir(self.data_dir.join(DIR));
        tracing::info!(path = %self.path.display(), reason, "deleted the damaged node's files");
        Ok(())
    }
}

const NO_ROOM: &str = "the disk has no room for the files, and every group has a healthy majority";

/// Whether the node created this entry of one of its directories.
fn belongs_to_node(dir: &Path, name: &str) -> bool {
    let is_number = |text: &str| text.parse::<u64>().is_ok();
    match (name.split_once('-'), name.split_once('.')) {
        (Some((group, replica)), None) => {
            is_number(group) && is_number(replica) && store_file(&dir.join(name)).is_file()
        }
        (None, Some((stem, suffix))) if is_number(stem) => {
            ["seg", "spare"].contains(&suffix) || suffix.starts_with("state")
        }
        _ => name == "watermark" || name.starts_with("erased.json"),
    }
}

fn allocated_bytes(path: &Path) -> u64 {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let sizes = entries.map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => allocated_bytes(&entry.path()),
        Ok(metadata) => metadata.blocks() * 512,
        Err(_) => 0,
    });
    sizes.sum()
}

impl Repairs {
    /// Deletes the files of former nodes once that is safe. Returns when none are left.
    pub(super) async fn delete_old_files(&self, data_dir: &Path) {
        let data_dir = data_dir.to_owned();
        let all = blocking(move || OldFiles::all(&data_dir)).await;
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
            if !self.manager.context().disk.has_plenty()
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
    use super::*;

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
        let files = OldFiles::of(data_dir.path(), uuid::Uuid::new_v4().to_string().parse().unwrap());
        files.set_aside().unwrap();
        files.set_aside().unwrap();
        assert!(own.iter().all(|file| !disk.path().join(file).exists()));
        assert!(files.path().join("groups/1-2/streams.redb").exists());

        files.delete("of a test").unwrap();
        let left = links.map(|(name, _)| RealDisk.list(&data_dir.path().join(name)).unwrap());
        assert_eq!(left, [vec!["2026-12"], vec!["notes.txt"], vec![]]);
        assert_eq!(OldFiles::remaining(data_dir.path()), None);
    }

    #[test]
    fn replica_that_was_kept_outlives_a_rejoin() {
        let data_dir = tempfile::tempdir().unwrap();
        let replica = data_dir.path().join("groups/1-4");
        fs::create_dir_all(&replica).unwrap();
        mark_as_kept(&RealDisk, &replica).unwrap();
        let files = OldFiles::of(data_dir.path(), uuid::Uuid::new_v4().to_string().parse().unwrap());
        files.set_aside().unwrap();
        assert!(is_marked_as_kept(&RealDisk, files.path()));
        files.delete("of a test").unwrap();
        assert!(is_marked_as_kept(&RealDisk, &files.path().join("groups/1-4")));
    }
}
