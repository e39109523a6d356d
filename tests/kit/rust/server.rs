//! One node that a test starts, signals, kills and restarts.
//!
//! [`crate::commands`] and [`crate::requests`] add the methods that talk to it.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::alarms::{Injected, Log};
use crate::commands::weir;
use crate::paths::{binary, scratch, scratch_on_tmpfs};
use crate::ports::{ANY, own_address};
use crate::process::{Process, Signal, command, end_node, kill};
use crate::requests::get;
use crate::wait::{LONG, eventually};

/// The flags with which the system chooses all ports of a node.
pub const ANY_PORTS: [&str; 6] = ["--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY];

/// How much of the log a failed test prints, in bytes.
const LOG_TAIL_BYTES: usize = 8 * 1024;

const LOG_FILE: &str = "weir.log";
const DATA_DIR: &str = "data";

/// A storage backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Storage {
    Memory,
    File,
    Redb,
}

impl Storage {
    /// The value for `--storage`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::File => "file",
            Self::Redb => "redb",
        }
    }
}

/// A node's process. Dropping it kills the process, and fails the test if the node has raised a false alarm. A failed test
/// prints the end of the node's log.
#[derive(Debug)]
pub struct Server {
    /// The base URL of the client port, without a path.
    pub url: String,
    /// The base URL of the admin port.
    pub admin_url: String,
    data_dir: PathBuf,
    /// The flags of `weir dev`. `None` if another command has started the node.
    flags: Option<Vec<String>>,
    process: Option<Process>,
    log: Log,
    /// Holds the log, and also the data unless the test has chosen a directory.
    scratch: TempDir,
}

impl Server {
    /// Starts `weir dev` on free ports with an empty data directory, and waits until it is ready.
    pub fn start(storage: Storage) -> Self {
        Self::start_with(storage, &[])
    }

    /// Like [`Server::start`], with further flags.
    pub fn start_with(storage: Storage, flags: &[&str]) -> Self {
        Self::start_in_scratch(scratch(), storage, flags)
    }

    /// Like [`Server::start_with`], on a copy of a data directory.
    pub fn start_on_copy(storage: Storage, flags: &[&str], original: &Path) -> Self {
        let scratch = scratch();
        copy_tree(original, &scratch.path().join(DATA_DIR));
        Self::start_in_scratch(scratch, storage, flags)
    }

    /// Like [`Server::start_with`], with its files in [`scratch_on_tmpfs`].
    pub fn start_on_tmpfs(storage: Storage, flags: &[&str]) -> Self {
        Self::start_in_scratch(scratch_on_tmpfs(), storage, flags)
    }

    fn start_in_scratch(scratch: TempDir, storage: Storage, flags: &[&str]) -> Self {
        let data_dir = scratch.path().join(DATA_DIR);
        fs::create_dir_all(&data_dir).unwrap();
        let mut server = Self::new(scratch, &data_dir);
        server.launch_dev(&[&["--storage", storage.name()], flags].concat());
        server
    }

    /// Starts `weir dev` on a data directory that the test owns, and waits until it is ready.
    pub fn start_in(data_dir: &Path, flags: &[&str]) -> Self {
        let mut server = Self::new(scratch(), data_dir);
        server.launch_dev(flags);
        server
    }

    /// Like [`Server::start_in`], after a shell has run `limits`, such as `ulimit` commands.
    pub fn start_limited(data_dir: &Path, limits: &str) -> Self {
        let mut shell = command("sh");
        shell.args(["-c", &format!("{limits}; exec \"$0\" \"$@\"")]);
        shell.arg(binary()).arg("dev").args(ANY_PORTS);
        shell.arg("--data-dir").arg(data_dir);
        let server = Self::spawn_command(shell, data_dir);
        wait_until_ready(&server.admin_url);
        server
    }

    /// Starts `weir serve` on ports that the system chooses, and waits until it accepts clients.
    pub fn serve(data_dir: &Path, flags: &[&str]) -> Self {
        let mut command = weir(&["serve", "--data-dir"]);
        command.arg(data_dir).args(ANY_PORTS).args(flags);
        Self::spawn_command(command, data_dir)
    }

    /// Runs any command that starts one node, and waits until the node accepts clients.
    pub fn spawn_command(command: Command, data_dir: &Path) -> Self {
        let mut server = Self::new(scratch(), data_dir);
        server.launch(command);
        server
    }

    fn new(scratch: TempDir, data_dir: &Path) -> Self {
        Self {
            url: format!("http://{}", own_address()),
            admin_url: format!("http://{}", own_address()),
            data_dir: data_dir.to_owned(),
            flags: None,
            process: None,
            log: Log::create(&scratch.path().join(LOG_FILE)),
            scratch,
        }
    }

    fn launch_dev(&mut self, flags: &[&str]) {
        let mut command = weir(&["dev", "--data-dir"]);
        command.arg(&self.data_dir).args(flags).current_dir(self.scratch.path());
        let addresses = [
            ("--listen", address_of(&self.url).to_string()),
            ("--admin-listen", address_of(&self.admin_url).to_string()),
            ("--peer-listen", own_address()),
        ];
        // clap refuses a repeated flag.
        for (flag, address) in addresses.iter().filter(|(flag, _)| !flags.contains(flag)) {
            command.arg(flag).arg(address);
        }
        self.flags = Some(flags.iter().map(ToString::to_string).collect());
        self.launch(command);

        let is_encrypted = flags.contains(&"--tls-cert");
        let scheme = if is_encrypted { "https" } else { "http" };
        for ((flag, address), printed) in addresses.iter().zip([&self.url, &self.admin_url]) {
            if !flags.contains(flag) {
                assert_eq!(*printed, format!("{scheme}://{address}"));
            }
        }
        // The kit's client has no CAs.
        if !is_encrypted {
            wait_until_ready(&self.admin_url);
        }
    }

    fn launch(&mut self, mut command: Command) {
        assert!(self.process.is_none(), "the server still runs");
        let process = self.process.insert(Process::start(&mut command, self.log.writer()));
        let urls = process.urls().expect("the server starts");
        self.url = urls.client;
        self.admin_url = urls.admin;
    }

    /// The address for clients.
    pub fn address(&self) -> SocketAddr {
        address_of(&self.url)
    }

    /// The URL of a stream whose name needs no encoding.
    pub fn stream_url(&self, name: &str) -> String {
        format!("{}/v1/stream/{name}", self.url)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.data_dir.clone()
    }

    /// The storage backend that its flag `--storage` names.
    pub fn storage(&self) -> Storage {
        let mut from_flag = self.flags.iter().flatten().skip_while(|flag| *flag != "--storage");
        let name = from_flag.nth(1).expect("it was started with --storage");
        let all = [Storage::Memory, Storage::File, Storage::Redb];
        all.into_iter().find(|storage| storage.name() == name).unwrap()
    }

    /// What the server has logged so far, also before its restarts.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap()
    }

    fn log_path(&self) -> PathBuf {
        self.scratch.path().join(LOG_FILE)
    }

    /// Sends a signal. SIGSTOP pauses the node, and SIGCONT resumes it.
    pub fn signal(&self, signal: Signal) {
        kill(signal, self.process.as_ref().expect("the server runs").pid());
    }

    /// Waits for at most `limit` until the process ends. Returns its status and its log.
    pub fn wait(&mut self, limit: Duration) -> (ExitStatus, String) {
        let status = self.process.take().expect("the server runs").wait_at_most(limit);
        let status = status.unwrap_or_else(|| panic!("the server still runs after {limit:?}"));
        (status, self.log())
    }

    /// Ends the process like a crash: SIGKILL, without a graceful shutdown.
    pub fn kill(&mut self) {
        self.log.declare(Injected::Fault);
        self.process.take().expect("the server runs").kill();
    }

    /// Shuts the process down gracefully by SIGTERM. It must exit with 0.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        let (status, _) = self.wait(LONG);
        assert!(status.success(), "after SIGTERM the server ended with {status}");
    }

    /// Restarts the stopped server with the same URLs, data and flags.
    pub fn restart(&mut self) {
        let flags = self.flags.take().expect("the kit has built its command");
        self.restart_with(&Vec::from_iter(flags.iter().map(String::as_str)));
    }

    /// Like [`Server::restart`], with these flags in place of the previous ones.
    pub fn restart_with(&mut self, flags: &[&str]) {
        self.launch_dev(flags);
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Tests form clusters only from nodes whose directories they own. The end of any other node excuses no alarm.
        let may_have_peers = !self.data_dir.starts_with(self.scratch.path());
        match self.process.take() {
            Some(mut process) if may_have_peers => end_node(&mut process, &self.log),
            Some(mut process) => process.kill(),
            None => {}
        }
        if thread::panicking() {
            show_log(&self.log_path());
        }
    }
}

/// Waits until a node is ready. On a busy machine, it accepts clients before it has a leader.
pub fn wait_until_ready(admin_url: &str) {
    eventually("the server is ready", || {
        get(admin_url, "/readyz").is_some_and(|(status, _)| status == 200)
    });
}

fn address_of(url: &str) -> SocketAddr {
    url.split_once("://").unwrap().1.parse().unwrap()
}

/// Prints the end of a log.
pub(crate) fn show_log(path: &Path) {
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
