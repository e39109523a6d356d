//! Who owns a data directory's files. They are private, so a service cannot read what root has written there.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use rustix::fs::{Dir, Mode, OFlags, openat};
use rustix::process::geteuid;

fn root_writes_for_another_user(dir: &Metadata) -> bool {
    geteuid().is_root() && dir.uid() != 0
}

/// Warns if a node runs as root in another user's directory.
pub(crate) fn warn_of_root(dir: &Path) {
    if let Some(found) = fs::metadata(dir).ok().filter(root_writes_for_another_user) {
        tracing::warn!(
            owner = found.uid(),
            "this node runs as root, so the data directory's owner cannot read the files that it creates; run the \
             node as the owner, or restore the ownership with chown -R afterwards"
        );
    }
}

/// If root has filled another user's empty directory, gives the content to that user.
pub(crate) fn give_to_owner(dir: &Path) -> io::Result<()> {
    let dir = File::open(dir)?;
    let owner = dir.metadata()?;
    if !root_writes_for_another_user(&owner) {
        return Ok(());
    }
    match give_entries(&dir, &owner) {
        // In a container or on a network file system, even root may be unable to change owners.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        given => given,
    }
}

/// Works on open files and follows no links, because the owner could replace any path meanwhile.
fn give_entries(dir: &File, owner: &Metadata) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    for entry in Dir::read_from(dir)? {
        let entry = entry?;
        if [c".", c"..", c"lost+found"].contains(&entry.file_name()) {
            continue;
        }
        let file = File::from(openat(dir, entry.file_name(), flags, Mode::empty())?);
        if file.metadata()?.is_dir() {
            give_entries(&file, owner)?;
        }
        fchown(&file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}

/// The end of an error message. It names the user who lacks a permission, which is not obvious in a container.
pub(crate) fn advice(cause: &io::Error) -> String {
    if cause.kind() != io::ErrorKind::PermissionDenied {
        return String::new();
    }
    let user = geteuid().as_raw();
    format!("; this process runs as user {user}, who must be allowed to write to the directory and its files")
}
