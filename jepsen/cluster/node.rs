//! One node: a `weir serve` process, with its addresses, files and disk.

use std::fs::{File, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::disk::Disk;
use super::error::Error;

/// Time limit for a process to end after SIGKILL or SIGTERM.
const GONE_TIMEOUT: Duration = Duration::from_secs(20);
const END_TIMEOUT: Duration = Duration::from_secs(45);

/// The addresses of a node.
#[derive(Debug, Clone)]
pub(crate) struct Addresses {
    /// For clients.
    pub(crate) client: SocketAddr,
    /// For operators.
    pub(crate) admin: SocketAddr,
    /// For other nodes.
    pub(crate) peer: SocketAddr,
    /// The address that other nodes connect to: `peer`, or that of a proxy in front of it.
    pub(crate) advertised: SocketAddr,
}

/// The settings for every start of a node.
#[derive(Debug, Clone)]
pub(crate) struct Launch {
    /// The program.
    pub(crate) binary: PathBuf,
    /// Flags for `weir serve` beyond the addresses and the data directory.
    pub(crate) flags: Vec<String>,
    /// Variables.
    pub(crate) variables: Vec<(String, String)>,
    /// The variables that name the run's bucket, for the node and for commands.
    pub(crate) bucket_variables: Vec<(String, String)>,
    /// The network namespace's file, if it has one.
    pub(crate) namespace: Option<PathBuf>,
}

/// A node.
pub(crate) struct Node {
    /// Its number, counted from 1.
    pub(crate) id: u32,
    /// Where it listens.
    pub(crate) addresses: Addresses,
    /// Its own disk, if it has one.
    pub(crate) disk: Option<Disk>,
    /// The file with the offset of its clock, if the clock can be changed.
    pub(crate) clock: Option<PathBuf>,
    launch: parking_lot::Mutex<Launch>,
    data_dir: PathBuf,
    log: PathBuf,
    process: Mutex<Process>,
}

/// The node's process, if it is running.
#[derive(Default)]
pub(crate) struct Process {
    child: Option<Child>,
    /// The process's standard input. The process ends when this closes, and waiting for the child would close it.
    stdin: Option<ChildStdin>,
    is_paused: bool,
    /// Exits that the harness did not cause.
    ends: Vec<Ended>,
}

/// A process that ended without the harness ending it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ended {
    /// The node.
    pub(crate) node: u32,
    /// Its exit code; `None` after a signal.
    pub(crate) code: Option<i32>,
    /// The last line that it logged.
    pub(crate) last_line: String,
}

impl Ended {
    /// Whether the node refused to run on bad files or a bad disk, as it should: it logged the reason and exited with a
    /// matching code (data directory, storage, storage while serving, cluster).
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code, Some(11..=13 | 15)) && self.last_line.starts_with("error: ")
    }
}

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.code {
            Some(code) => write!(f, "n{} ended with {code}: {}", self.node, self.last_line),
            None => write!(f, "n{} was ended by a signal: {}", self.node, self.last_line),
        }
    }
}

impl Node {
    pub(crate) fn new(id: u32, addresses: Addresses, launch: Launch, folder: &Path, log: PathBuf) -> Self {
        Self {
            id,
            addresses,
            disk: None,
            clock: None,
            launch: launch.into(),
            data_dir: folder.join("data"),
            log,
            process: Mutex::new(Process::default()),
        }
    }

    /// The name in reports.
    pub(crate) fn name(&self) -> String {
        format!("n{}", self.id)
    }

    /// The data directory.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// The file with the output of all its starts.
    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// Runs `weir cluster` against this node, and returns what it printed.
    ///
    /// # Errors
    /// When the command fails.
    pub(crate) async fn operate(&self, args: &[&str]) -> Result<String, Error> {
        let url = format!("http://{}", self.addresses.admin);
        let args = [&["cluster", "--admin-url", &url], args].concat();
        let launch = self.launch();
        super::command::run_with(&launch.binary.to_string_lossy(), &args, &launch.bucket_variables).await
    }

    /// Adds flags for all later starts.
    pub(crate) fn add_flags(&mut self, flags: &[String]) {
        self.launch.get_mut().flags.extend_from_slice(flags);
    }

    /// Changes the value of a flag for all later starts. Returns the earlier value, or `None` if the node has no such flag.
    pub(crate) fn replace_flag(&self, flag: &str, value: &str) -> Option<String> {
        let mut launch = self.launch.lock();
        let earlier = launch.flags.iter_mut().skip_while(|each| *each != flag).nth(1)?;
        Some(std::mem::replace(earlier, value.to_owned()))
    }

    fn launch(&self) -> Launch {
        self.launch.lock().clone()
    }

    /// The time of its wall clock, in seconds, as seen by a process with the same variables.
    ///
    /// # Errors
    /// When there is no `date`.
    pub(crate) async fn date_s(&self) -> Result<f64, Error> {
        let mut command = Command::new("date");
        let output = command.arg("+%s.%N").envs(self.launch().variables).output().await;
        let text = output.map_err(Error::io("date"))?.stdout;
        let text = String::from_utf8_lossy(&text);
        text.trim()
            .parse()
            .map_err(|_| Error::state(format!("date says {text}")))
    }

    /// Kills the node and empties its disk.
    ///
    /// # Errors
    /// When the process does not end, or its files cannot be removed.
    pub(crate) async fn empty(&self) -> Result<(), Error> {
        let mut held = self.hold().await;
        held.kill().await?;
        match std::fs::remove_dir_all(&self.data_dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io(self.data_dir.display())(error))
            }
            _ => Ok(()),
        }
    }

    /// Locks the process, so that nobody else starts or ends it.
    pub(crate) async fn hold(&self) -> Held<'_> {
        Held {
            node: self,
            process: self.process.lock().await,
        }
    }

    fn command(&self) -> Result<Command, Error> {
        let log = self.open_log()?;
        let errors = log.try_clone().map_err(Error::io(self.log.display()))?;
        let launch = self.launch();
        let mut command = match &launch.namespace {
            Some(namespace) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net={}", namespace.display())).arg("--");
                command.arg(&launch.binary);
                command
            }
            None => Command::new(&launch.binary),
        };
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if text.starts_with("WEIR_") || text.to_ascii_lowercase().ends_with("_proxy") {
                command.env_remove(name);
            }
        }
        let Addresses {
            client,
            admin,
            peer,
            advertised,
        } = &self.addresses;
        command
            .args(["serve", "--end-with-stdin", "--data-dir"])
            .arg(&self.data_dir)
            .args(["--listen", &client.to_string(), "--admin-listen", &admin.to_string()])
            .args([
                "--peer-listen",
                &peer.to_string(),
                "--peer-advertise",
                &advertised.to_string(),
            ])
            .args(&launch.flags)
            // The nodes and their clients are in different network namespaces.
            .env("WEIR_AUTH", "off")
            .envs(launch.variables)
            .envs(launch.bucket_variables)
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::piped())
            .stdout(log)
            .stderr(errors)
            // Ctrl-C must not reach the node.
            .process_group(0)
            .kill_on_drop(true);
        Ok(command)
    }

    /// The last line that it logged.
    pub(crate) fn last_line(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        text.lines().last().unwrap_or_default().to_owned()
    }

    fn open_log(&self) -> Result<File, Error> {
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        log.map_err(Error::io(self.log.display()))
    }
}

/// A node whose process is locked by [`Node::hold`].
pub(crate) struct Held<'a> {
    node: &'a Node,
    process: MutexGuard<'a, Process>,
}

impl Held<'_> {
    /// The node.
    pub(crate) fn node(&self) -> &Node {
        self.node
    }

    /// The process id, if it is running.
    pub(crate) fn pid(&mut self) -> Option<u32> {
        self.reap();
        self.process.child.as_ref().and_then(Child::id)
    }

    /// Whether it is stopped by a signal.
    pub(crate) fn is_paused(&self) -> bool {
        self.process.is_paused
    }

    /// Whether it runs and is not stopped.
    pub(crate) fn is_up(&mut self) -> bool {
        self.pid().is_some() && !self.process.is_paused
    }

    fn reap(&mut self) {
        let Some(child) = &mut self.process.child else {
            return;
        };
        if let Ok(Some(status)) = child.try_wait() {
            self.process.child = None;
            self.process.is_paused = false;
            self.process.ends.push(Ended {
                node: self.node.id,
                code: status.code(),
                last_line: self.node.last_line(),
            });
        }
    }

    /// Starts the process unless it is running, with further flags for this start only.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub(crate) fn start(&mut self, flags: &[&str]) -> Result<bool, Error> {
        if self.pid().is_some() {
            return Ok(false);
        }
        let child = self.node.command()?.args(flags).spawn();
        let mut child = child.map_err(Error::io(self.node.launch().binary.display()))?;
        self.process.stdin = child.stdin.take();
        self.process.child = Some(child);
        Ok(true)
    }

    /// Sends SIGKILL and waits until the process is gone. Returns its id.
    ///
    /// # Errors
    /// When it does not end.
    pub(crate) async fn kill(&mut self) -> Result<Option<u32>, Error> {
        let Some(pid) = self.pid() else {
            return Ok(None);
        };
        if let Some(child) = &mut self.process.child {
            child.start_kill().map_err(Error::io(format!("kill {pid}")))?;
            let gone = timeout(GONE_TIMEOUT, child.wait()).await;
            gone.map_err(|_| {
                Error::state(format!(
                    "{} is not gone {GONE_TIMEOUT:?} after SIGKILL",
                    self.node.name()
                ))
            })?
            .map_err(Error::io(format!("wait for {pid}")))?;
        }
        self.process.child = None;
        self.process.is_paused = false;
        Ok(Some(pid))
    }

    /// Sends SIGTERM and waits for the graceful shutdown. Returns the exit code.
    ///
    /// # Errors
    /// When it does not end.
    pub(crate) async fn end(&mut self) -> Result<Option<i32>, Error> {
        let Some(pid) = self.pid() else {
            return Ok(None);
        };
        self.signal(Signal::TERM)?;
        let Some(child) = &mut self.process.child else {
            return Ok(None);
        };
        let ended = timeout(END_TIMEOUT, child.wait()).await;
        let ended = ended.map_err(|_| Error::state(format!("{} does not end after SIGTERM", self.node.name())))?;
        let status = ended.map_err(Error::io(format!("wait for {pid}")))?;
        self.process.child = None;
        Ok(status.code())
    }

    /// Sends SIGSTOP. Returns the process id, if there is a process.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub(crate) fn pause(&mut self) -> Result<Option<u32>, Error> {
        let Some(pid) = self.pid() else {
            return Ok(None);
        };
        self.signal(Signal::STOP)?;
        self.process.is_paused = true;
        Ok(Some(pid))
    }

    /// Sends SIGCONT.
    ///
    /// # Errors
    /// When the signal cannot be sent.
    pub(crate) fn resume(&mut self) -> Result<(), Error> {
        if self.pid().is_some() {
            self.signal(Signal::CONT)?;
        }
        self.process.is_paused = false;
        Ok(())
    }

    fn signal(&mut self, signal: Signal) -> Result<(), Error> {
        let pid = self.pid().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
        let pid = pid.ok_or_else(|| Error::state(format!("{} does not run", self.node.name())))?;
        kill_process(pid, signal).map_err(|error| Error::io(self.node.name())(error.into()))
    }

    /// Takes the exits since the last call that are correct reactions to a failed disk. All others remain to be reported.
    pub(crate) fn take_refusals(&mut self) -> Vec<Ended> {
        self.reap();
        let (refusals, others) = std::mem::take(&mut self.process.ends)
            .into_iter()
            .partition(Ended::is_refusal);
        self.process.ends = others;
        refusals
    }

    /// Puts back an exit, so that the end of the run reports it.
    pub(crate) fn put_back(&mut self, ended: Ended) {
        self.process.ends.push(ended);
    }

    /// Takes the exits since the last call that the harness did not cause.
    pub(crate) fn take_ends(&mut self) -> Vec<Ended> {
        self.reap();
        std::mem::take(&mut self.process.ends)
    }
}
