//! The temporary folder of a run, and the removal of what dead runs left behind.
//!
//! A run is alive as long as any process in its file `owners` is. Nodes have the folder on their command line, which
//! identifies the nodes of a dead run.

use std::fs;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::process::{Pid, Signal, kill_process};

use super::error::Error;

/// Prefix of the names of all temporary folders and control groups.
const PREFIX: &str = "weir-jepsen-";
const OWNERS: &str = "owners";
/// Control groups of version 1 that limit disks.
pub(crate) const DISK_GROUPS: &str = "/sys/fs/cgroup/blkio";

/// A folder with a random name. Dropping this removes it.
pub(crate) struct Scratch {
    path: PathBuf,
}

impl Scratch {
    /// Creates a folder in the system's temporary directory, owned by this process.
    ///
    /// # Errors
    /// When it cannot be created.
    pub(crate) fn create() -> Result<Self, Error> {
        let parent = std::env::temp_dir();
        let made = tempfile::Builder::new().prefix(PREFIX).tempdir_in(&parent);
        let path = made.map_err(Error::io(parent.display()))?.keep();
        let scratch = Self { path };
        scratch.add_owner(std::process::id())?;
        Ok(scratch)
    }

    /// Its path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Adds a process that keeps the run alive.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub(crate) fn add_owner(&self, pid: u32) -> Result<(), Error> {
        let file = self.path.join(OWNERS);
        let mut text = fs::read_to_string(&file).unwrap_or_default();
        let began = started_at(pid).unwrap_or_default();
        text.push_str(&format!("{pid} {began}\n"));
        fs::write(&file, text).map_err(Error::io(file.display()))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        remove(&self.path);
    }
}

/// Removes what dead runs left, and returns their folders.
pub(crate) fn sweep() -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(std::env::temp_dir()) else {
        return Vec::new();
    };
    let ours = entries.flatten().filter(|entry| {
        let name = entry.file_name();
        name.as_bytes().starts_with(PREFIX.as_bytes()) && entry.path().is_dir()
    });
    let dead = ours.map(|entry| entry.path()).filter(|path| !is_owned(path));
    dead.inspect(|path| remove(path)).collect()
}

fn is_owned(scratch: &Path) -> bool {
    // Without the file, the folder is either a moment old or partly removed.
    let Ok(text) = fs::read_to_string(scratch.join(OWNERS)) else {
        let age = fs::metadata(scratch).and_then(|data| data.modified());
        return age.is_ok_and(|at| at.elapsed().is_ok_and(|age| age.as_secs() < 60));
    };
    text.lines().any(|line| {
        let (pid, began) = line.split_once(' ').unwrap_or_default();
        let began: Option<u64> = began.parse().ok();
        pid.parse().is_ok_and(|pid| began.is_some() && started_at(pid) == began)
    })
}

/// The start time of a running process, in ticks since boot. Together with the pid it identifies a process uniquely. A
/// zombie does not count as running.
fn started_at(pid: u32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name may contain spaces and parentheses. Fields 3 and following come after it; the 22nd is the start time.
    let mut fields = stat.rsplit_once(')')?.1.split_ascii_whitespace();
    match fields.next()? {
        "Z" | "X" => None,
        _ => fields.nth(18)?.parse().ok(),
    }
}

/// The child processes of `parent`.
pub(crate) fn children(parent: u32) -> Vec<Pid> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries.flatten().filter_map(|entry| {
        let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
        let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
        // The state and the parent follow the name.
        let parents: u32 = stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(1)?.parse().ok()?;
        (parents == parent).then_some(pid)
    });
    pids.filter_map(Pid::from_raw).collect()
}

/// Kills the processes that have the folder on their command line, then removes the folder and its control groups.
fn remove(scratch: &Path) {
    for pid in processes_of(scratch) {
        // It may have ended already.
        let _ = kill_process(pid, Signal::KILL);
    }
    for group in groups_of(scratch) {
        // The group is empty once its processes are gone.
        let _ = fs::remove_dir(group);
    }
    // The next sweep tries again.
    let _ = fs::remove_dir_all(scratch);
}

fn processes_of(scratch: &Path) -> Vec<Pid> {
    let own = std::process::id();
    let needle = scratch.as_os_str().as_bytes();
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let pids = entries.flatten().filter_map(|entry| {
        let pid: u32 = entry.file_name().to_str()?.parse().ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        let names_it = line.windows(needle.len()).any(|window| window == needle);
        (pid != own && names_it).then_some(pid)
    });
    pids.filter_map(|pid| Pid::from_raw(i32::try_from(pid).ok()?)).collect()
}

fn groups_of(scratch: &Path) -> Vec<PathBuf> {
    let (Some(name), Ok(entries)) = (scratch.file_name(), fs::read_dir(DISK_GROUPS)) else {
        return Vec::new();
    };
    let ours = entries
        .flatten()
        .filter(|entry| entry.file_name().as_bytes().starts_with(name.as_bytes()));
    ours.map(|entry| entry.path()).collect()
}

/// The control group of one node's disk.
pub(crate) fn disk_group(scratch: &Path, node: u32) -> io::Result<PathBuf> {
    let name = scratch.file_name().unwrap_or_default().to_string_lossy();
    let group = Path::new(DISK_GROUPS).join(format!("{name}-n{node}"));
    match fs::create_dir(&group) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(group),
    }
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Stdio};
    use std::thread::yield_now;

    use super::*;

    #[test]
    fn cleanup_removes_dead_runs_and_keeps_live_ones() {
        let alive = Scratch::create().unwrap();
        let dead = Scratch::create().unwrap();
        let mut owner = Command::new("sleep").arg("60").spawn().unwrap();
        fs::write(dead.path().join(OWNERS), "").unwrap();
        dead.add_owner(owner.id()).unwrap();
        // A node that outlived its run.
        let mut node = Command::new("sh")
            .args(["-c", "sleep 60; : \"$0\""])
            .arg(dead.path().join("n1"))
            .stdin(Stdio::null())
            .spawn()
            .unwrap();
        // `spawn` may return while the kernel is still loading the program. Until then the process has no command line.
        while processes_of(dead.path()).is_empty() {
            yield_now();
        }
        assert!(!sweep().contains(&dead.path().to_owned()));
        owner.kill().unwrap();
        owner.wait().unwrap();
        assert!(sweep().contains(&dead.path().to_owned()));
        assert!(!dead.path().exists());
        assert!(!node.wait().unwrap().success());
        assert!(alive.path().exists());
    }
}
