//! Keeps streams and keys out of the Git repository in which `weir dev` is started.

use std::fs::OpenOptions;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// The `.gitignore` of a data directory. A directory that exists already gets none, as it may hold the user's own files.
pub(super) struct Gitignore(Option<PathBuf>);

impl Gitignore {
    /// Call this before the nodes create the directory.
    pub(super) fn plan(data_dir: &Path) -> Self {
        Self((!data_dir.exists()).then(|| data_dir.join(".gitignore")))
    }

    /// Call this when the nodes have started.
    pub(super) fn write(&self) {
        if let Some(path) = &self.0 {
            let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
            // The nodes do not need the file, and storage in memory has no directory for it.
            let _ = file.and_then(|mut file| file.write_all(b"*\n"));
        }
    }
}
