//! A block device with the speed of a cloud's network volume. The test kit's program `disk` is the model.

use std::path::Path;
use std::process::Stdio;

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, Command};

use super::command::run;
use super::error::Error;

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/kit/cloud");
const VOLUME_BYTES: u64 = 6 << 30;

/// A gp3 volume of AWS without extras: the latency in microseconds, operations per second, and bytes per second.
const LIMIT_COMMAND: &str = "limit 1000 3000 125000000\n";

/// A device with an empty ext4 file system. It exists until this is dropped.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) device: String,
    /// It ends when its input is closed.
    _model: Child,
}

impl Volume {
    /// Its data is in a file without a name, on the file system that has `folder`.
    pub(super) async fn create(folder: &Path) -> Result<Self, Error> {
        let temporary = tempfile::tempdir_in(folder).map_err(Error::io(folder.display()))?;
        let program = temporary.path().join("disk").display().to_string();
        let sources = [format!("{SOURCES}/disk.c"), format!("{SOURCES}/volume.c")];
        run("cc", &["-O2", "-o", &program, &sources[0], &sources[1]]).await?;

        let mount_point = temporary.path().display().to_string();
        let model = start_model(&program, &mount_point).await;
        let model = model.map_err(Error::io("the model of a volume"))?;
        let device = run("findmnt", &["-n", "-o", "SOURCE", &mount_point]).await?;
        // Faults unmount a disk and mount it again, so the mount cannot be left to the model.
        run("umount", &[&mount_point]).await?;
        Ok(Self {
            device: device.trim().to_owned(),
            _model: model,
        })
    }
}

async fn start_model(program: &str, mount_point: &str) -> std::io::Result<Child> {
    let mut command = Command::new(program);
    command.args([mount_point, "ext4", &VOLUME_BYTES.to_string()]);
    let mut model = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (Some(input), Some(output)) = (&mut model.stdin, &mut model.stdout) else {
        return Err(std::io::Error::other("it has no pipes"));
    };
    input.write_all(LIMIT_COMMAND.as_bytes()).await?;
    let mut lines = BufReader::new(output).lines();
    for expected in ["ready", "ok"] {
        let line = lines.next_line().await?;
        if line.as_deref() != Some(expected) {
            return Err(std::io::Error::other(format!("it said {line:?}, not {expected}")));
        }
    }
    Ok(model)
}
