//! A `weir dev` process that can be killed, stopped and restarted on the same port and data.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use super::alarms::{Injected, Log};
use super::process::{PATIENCE, Process, Signal, eventually, program};

/// Time limit for a graceful shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How much of the log a failed test prints, in bytes.
const LOG_TAIL_BYTES: usize = 8 * 1024;

const LOG_FILE: &str = "weir.log";

/// A storage backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Storage {
    Memory,
    File,
    Redb,
}

impl Storage {
    /// The value for `--storage`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::File => "file",
            Self::Redb => "redb",
        }
    }
}

/// The server under test. Dropping it kills the process and removes its data. A failed test prints its log.
#[derive(Debug)]
pub(crate) struct Weir {
    storage: Storage,
    flags: Vec<String>,
    scratch: TempDir,
    data_dir: PathBuf,
    listen: SocketAddr,
    admin: SocketAddr,
    process: Option<Process>,
    log: Log,
}

impl Weir {
    /// Starts a server on free ports with an empty data directory.
    pub(crate) fn start(storage: Storage) -> Self {
        Self::start_with(storage, &[], None)
    }

    /// Like [`Weir::start`], with further flags, and on a copy of `data` if it is given.
    pub(crate) fn start_with(storage: Storage, flags: &[&str], data: Option<&Path>) -> Self {
        let scratch = super::scratch();
        let directory = scratch.path().join("data");
        match data {
            Some(source) => copy_tree(source, &directory),
            None => fs::create_dir(&directory).unwrap(),
        }
        Self::start_in(storage, flags, scratch, directory)
    }

    /// Like [`Weir::start`], with the data in this directory, which is kept.
    pub(crate) fn start_on(storage: Storage, directory: &Path) -> Self {
        Self::start_in(storage, &[], super::scratch(), directory.to_owned())
    }

    /// Like [`Weir::start`], with further flags, and with its files in [`super::scratch_on_tmpfs`].
    pub(crate) fn start_on_tmpfs(storage: Storage, flags: &[&str]) -> Self {
        let scratch = super::scratch_on_tmpfs();
        let directory = scratch.path().join("data");
        Self::start_in(storage, flags, scratch, directory)
    }

    fn start_in(storage: Storage, flags: &[&str], scratch: TempDir, data_dir: PathBuf) -> Self {
        let free = || SocketAddr::from(([127, 0, 0, 1], super::port()));
        let mut weir = Self {
            storage,
            flags: flags.iter().map(ToString::to_string).collect(),
            log: Log::create(&scratch.path().join(LOG_FILE)),
            scratch,
            data_dir,
            listen: free(),
            admin: free(),
            process: None,
        };
        weir.launch();
        weir
    }

    /// Its storage backend.
    pub(crate) fn storage(&self) -> Storage {
        self.storage
    }

    /// The address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.listen
    }

    /// The base URL, without a path.
    pub(crate) fn url(&self) -> String {
        format!("{}://{}", self.scheme(), self.listen)
    }

    /// The base URL of the admin port.
    pub(crate) fn admin_url(&self) -> String {
        format!("{}://{}", self.scheme(), self.admin)
    }

    fn scheme(&self) -> &'static str {
        let is_encrypted = self.flags.iter().any(|flag| flag == "--tls-cert");
        if is_encrypted { "https" } else { "http" }
    }

    /// What the server has logged so far.
    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap()
    }

    /// The URL of a stream whose name needs no encoding.
    pub(crate) fn stream_url(&self, name: &str) -> String {
        format!("{}/v1/stream/{name}", self.url())
    }

    /// The data directory.
    pub(crate) fn data_dir(&self) -> PathBuf {
        self.data_dir.clone()
    }

    /// Ends the process like a crash: SIGKILL, without a graceful shutdown.
    pub(crate) fn kill(&mut self) {
        self.log.declare(Injected::Fault);
        self.process.take().expect("the server runs").kill();
    }

    /// Shuts the process down gracefully by SIGTERM. It must exit with 0 within the time limit.
    pub(crate) fn stop(&mut self) {
        let process = self.process.as_mut().expect("the server runs");
        process.signal(Signal::TERM);
        let status = process.wait_at_most(STOP_TIMEOUT);
        let status = status.unwrap_or_else(|| panic!("SIGTERM did not end the server within {STOP_TIMEOUT:?}"));
        assert!(status.success(), "after SIGTERM the server ended with {status}");
        self.process = None;
    }

    /// Restarts the stopped server on the same ports and data.
    pub(crate) fn restart(&mut self) {
        assert!(self.process.is_none(), "the server still runs");
        self.launch();
    }

    fn launch(&mut self) {
        let mut command = program();
        command
            .current_dir(self.scratch.path())
            .arg("dev")
            .args(["--storage", self.storage.name()])
            .args(["--listen", &self.listen.to_string()])
            .args(["--admin-listen", &self.admin.to_string()])
            // The default is a port next to the client port, which another test may be using.
            .args(["--peer-listen", "127.0.0.1:0"])
            .arg("--data-dir")
            .arg(self.data_dir())
            .args(&self.flags);
        let process = self.process.insert(Process::start(&mut command, self.log.writer()));
        let urls = process.urls().expect("the server starts");
        assert_eq!((urls.client, urls.admin), (self.url(), self.admin_url()));
        self.wait_until_ready();
    }

    /// Waits until every request gets its answer. On a busy machine, a node accepts clients before it has a leader.
    fn wait_until_ready(&self) {
        // This client has no CAs.
        if self.scheme() == "https" {
            return;
        }
        let client = super::http().timeout(PATIENCE).build().unwrap();
        eventually("the server is ready", || {
            let answer = client.get(format!("{}/readyz", self.admin_url())).send();
            answer.is_ok_and(|answer| answer.status() == 200)
        });
    }

    fn log_path(&self) -> PathBuf {
        self.scratch.path().join(LOG_FILE)
    }
}

impl Drop for Weir {
    fn drop(&mut self) {
        self.process = None;
        if thread::panicking() {
            show_log(&self.log_path());
        }
    }
}

/// Prints the end of a log.
pub(super) fn show_log(path: &Path) {
    let log = fs::read(path).unwrap_or_default();
    let tail = &log[log.len().saturating_sub(LOG_TAIL_BYTES)..];
    eprintln!("--- {} ends with\n{}", path.display(), String::from_utf8_lossy(tail));
}

/// Copies a directory that holds only files and directories.
fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_tree(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), &target).unwrap();
            File::open(&target).unwrap().sync_all().unwrap();
        }
    }
}
