//! A node's disk: an ext4 file system in an image of its own, or on a modelled cloud volume. It can lose power, fill up,
//! slow down or refuse writes without affecting anything else.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use super::command::run;
use super::error::Error;
use super::scratch;
use super::volume::Volume;

/// Size of the disk. A node prepares three journal segments of 64 MiB before it serves.
const DISK_BYTES: u64 = 768 << 20;

/// Space left on a full disk, for the file system itself.
const FULL_SPARE_BYTES: u64 = 64 << 10;

/// What happens to the file system's own journal in a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LastBreath {
    /// It is flushed: files have their new lengths, with zeros where data was not synced.
    Flushed,
    /// It is lost too.
    Lost,
}

/// The disk of one node.
#[derive(Debug, Clone)]
pub(crate) struct Disk {
    node: u32,
    scratch: PathBuf,
    volume: Option<Arc<Volume>>,
}

/// A frozen file system. Dropping this thaws it, because not even SIGKILL ends a process that waits for it.
pub(crate) struct Frozen(PathBuf);

impl Drop for Frozen {
    fn drop(&mut self) {
        let thawed = Command::new("fsfreeze").arg("--unfreeze").arg(&self.0).status();
        if !thawed.is_ok_and(|status| status.success()) {
            eprintln!("jepsen: {} cannot be thawed", self.0.display());
        }
    }
}

impl Disk {
    /// Creates and mounts the file system. With `volumes`, it lies on a modelled cloud volume, whose data is in that folder.
    ///
    /// # Errors
    /// When there are no loop devices, or no ext4.
    pub(crate) async fn make(scratch: &Path, node: u32, volumes: Option<&Path>) -> Result<Self, Error> {
        let mut disk = Self {
            node,
            scratch: scratch.to_owned(),
            volume: None,
        };
        match volumes {
            Some(folder) => disk.volume = Some(Arc::new(Volume::create(folder).await?)),
            None => create_image(&disk.image()).await?,
        }
        let mount = disk.mount_point();
        fs::create_dir(&mount).map_err(Error::io(mount.display()))?;
        disk.mount().await?;
        Ok(disk)
    }

    /// The image. Its name contains the run's name, so that a leftover loop device can be recognised.
    fn image(&self) -> PathBuf {
        let run = self.scratch.file_name().unwrap_or_default().to_string_lossy();
        self.scratch.join(format!("{run}-n{}.img", self.node))
    }

    /// The file or device that has the file system.
    fn source(&self) -> String {
        match &self.volume {
            Some(volume) => volume.device.clone(),
            None => text(&self.image()),
        }
    }

    /// The mount point.
    pub(crate) fn mount_point(&self) -> PathBuf {
        self.scratch.join(format!("n{}", self.node))
    }

    /// Mounts the file system, which replays its journal.
    ///
    /// # Errors
    /// When it cannot be mounted.
    pub(crate) async fn mount(&self) -> Result<(), Error> {
        // `mount` attaches an image to a loop device by itself.
        let (source, point) = (self.source(), text(&self.mount_point()));
        run("mount", &["-t", "ext4", &source, &point]).await.map(drop)
    }

    /// Unmounts the file system, which also drops its page cache. Nothing may use it.
    ///
    /// # Errors
    /// When it is in use.
    pub(crate) async fn unmount(&self) -> Result<(), Error> {
        run("umount", &[&text(&self.mount_point())]).await.map(drop)
    }

    /// Unmounts and mounts the file system again.
    ///
    /// # Errors
    /// When it is in use, or cannot be mounted.
    pub(crate) async fn remount(&self) -> Result<(), Error> {
        self.unmount().await?;
        self.mount().await
    }

    /// Cuts the power: from now on every call on the file system fails, and unsynced data is lost. Python makes the call
    /// (`EXT4_IOC_SHUTDOWN`), because Rust needs unsafe code for it.
    ///
    /// The process `pid` is stopped in the same instant. Any earlier, its syncs would finish; any later, it would take a failed
    /// read for a bad sector.
    ///
    /// # Errors
    /// When the call is refused.
    pub(crate) async fn cut_power(&self, breath: LastBreath, pid: Option<u32>) -> Result<(), Error> {
        let flag = match breath {
            LastBreath::Flushed => "1",
            LastBreath::Lost => "2",
        };
        let pid = pid.map(|pid| pid.to_string()).unwrap_or_default();
        run("python3", &["-c", SHUTDOWN, &text(&self.mount_point()), flag, &pid])
            .await
            .map(drop)
    }

    /// Fills almost all free space with a ballast file.
    ///
    /// # Errors
    /// When the ballast cannot be written.
    pub(crate) async fn fill(&self) -> Result<u64, Error> {
        let point = self.mount_point();
        let free = rustix::fs::statvfs(&point).map_err(|error| Error::io(point.display())(error.into()))?;
        let bytes = (free.f_bavail * free.f_frsize).saturating_sub(FULL_SPARE_BYTES);
        let ballast = text(&self.ballast());
        run("fallocate", &["-l", &bytes.to_string(), &ballast]).await?;
        Ok(bytes)
    }

    /// Removes the ballast.
    ///
    /// # Errors
    /// When the ballast cannot be removed.
    pub(crate) fn empty(&self) -> Result<(), Error> {
        match fs::remove_file(self.ballast()) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(Error::io("the ballast")(error)),
            _ => Ok(()),
        }
    }

    fn ballast(&self) -> PathBuf {
        self.mount_point().join("ballast")
    }

    /// Lets every write wait until the result is dropped.
    ///
    /// # Errors
    /// When the file system refuses.
    pub(crate) async fn freeze(&self) -> Result<Frozen, Error> {
        let frozen = Frozen(self.mount_point());
        run("fsfreeze", &["--freeze", &text(&frozen.0)]).await?;
        Ok(frozen)
    }

    /// Makes the file system read-only, as after a device error.
    ///
    /// # Errors
    /// When the file system refuses.
    pub(crate) async fn refuse_writes(&self) -> Result<(), Error> {
        run("mount", &["-o", "remount,abort", &text(&self.mount_point())])
            .await
            .map(drop)
    }

    /// Unmounts the file system, checks it, and mounts it again. Nothing may use it. Errors that cannot be repaired without
    /// loss are repaired all the same, as an operator would do. The node then starts on damaged files, or refuses to.
    ///
    /// # Errors
    /// When it is in use or beyond repair.
    pub(crate) async fn repair(&self) -> Result<(), Error> {
        self.unmount().await?;
        // Exit code 1 means that errors were corrected, such as the mark that the file system was aborted.
        let script = "e2fsck -p \"$0\" || [ $? -eq 1 ] || e2fsck -y \"$0\" || [ $? -eq 1 ]";
        run("sh", &["-c", script, &self.source()]).await?;
        self.mount().await
    }

    /// Limits the writes per second of a process and its threads. `None` removes the limit.
    ///
    /// # Errors
    /// When this machine has no control groups of version 1 that limit disks.
    pub(crate) async fn throttle(&self, pid: u32, writes_per_s: Option<u32>) -> Result<(), Error> {
        let group = scratch::disk_group(&self.scratch, self.node).map_err(Error::io("the control group"))?;
        let device = self.device_number().await?;
        let limit = format!("{device} {}", writes_per_s.unwrap_or(0));
        let file = group.join("blkio.throttle.write_iops_device");
        fs::write(&file, limit).map_err(Error::io(file.display()))?;
        let file = group.join("cgroup.procs");
        fs::write(&file, pid.to_string()).map_err(Error::io(file.display()))
    }

    /// Removes the disk's control group, which must be empty.
    pub(crate) fn forget_throttle(&self) {
        if let Ok(group) = scratch::disk_group(&self.scratch, self.node) {
            // The next sweep tries again.
            let _ = fs::remove_dir(group);
        }
    }

    async fn device_number(&self) -> Result<String, Error> {
        let list = run("findmnt", &["-n", "-o", "MAJ:MIN", &text(&self.mount_point())]).await?;
        Ok(list.trim().to_owned())
    }
}

async fn create_image(image: &Path) -> Result<(), Error> {
    let file = fs::File::create(image).map_err(Error::io(image.display()))?;
    file.set_len(DISK_BYTES).map_err(Error::io(image.display()))?;
    run("mkfs.ext4", &["-q", "-F", "-m", "0", &text(image)]).await.map(drop)
}

const SHUTDOWN: &str = "import contextlib,fcntl,os,signal,struct,sys
disk = os.open(sys.argv[1], os.O_RDONLY)
with contextlib.suppress(ProcessLookupError):
    if sys.argv[3]: os.kill(int(sys.argv[3]), signal.SIGSTOP)
fcntl.ioctl(disk, 0x8004587d, struct.pack('I', int(sys.argv[2])))";

fn text(path: &Path) -> String {
    path.display().to_string()
}
