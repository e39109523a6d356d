//! Starts `weir` and other programs, independently of what the caller's shell passes on.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

pub use rustix::process::Signal;
use rustix::process::{Pid, kill_process};
use tokio::signal::unix::SignalKind;

use crate::alarms::{Injected, Log, declare};
use crate::paths::binary;
use crate::wait::PATIENCE;

/// Prefixes of the variables that configure Weir, or change how scripts run and print.
const UNWANTED: [&str; 8] = [
    "WEIR_",
    "OTEL_",
    "AWS_",
    "BASH_ENV",
    "CLICOLOR",
    "NODE_OPTIONS",
    "PYTHONOPTIMIZE",
    "PYTHONPATH",
];

/// The `weir` binary.
pub fn program() -> Command {
    command(binary())
}

/// The `weir` binary, started by naming the dynamic loader.
pub fn program_through_loader() -> Command {
    let libraries = command("ldd").arg(binary()).output().unwrap().stdout;
    let libraries = String::from_utf8(libraries).unwrap();
    let loader = libraries.split_whitespace().find(|word| word.contains("/ld-")).unwrap();
    let mut program = command(loader);
    program.arg(binary());
    program
}

/// A program without standard input, proxies and the variables that configure Weir.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    static SIGNALS: Once = Once::new();
    SIGNALS.call_once(catch_ignored_signals);
    require(&[&program.as_ref().to_string_lossy()]);
    let mut command = Command::new(program);
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy().to_ascii_uppercase();
        if text.ends_with("_PROXY") || UNWANTED.iter().any(|prefix| text.starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Children inherit the signals that `nohup` and `&` ignore, but get the default action for those that are caught.
fn catch_ignored_signals() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.map_or(0, |mask| u128::from_str_radix(mask.trim(), 16).unwrap());
    let kinds = [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()];
    // The caller may be inside another runtime, where this one could not be dropped.
    let catch = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
        runtime.unwrap().block_on(async {
            for kind in kinds {
                if ignored & (1 << (kind.as_raw_value() - 1)) != 0 {
                    // Tokio never removes a handler.
                    drop(tokio::signal::unix::signal(kind).unwrap());
                }
            }
        });
    };
    thread::spawn(catch).join().unwrap();
}

/// Finds a program by any of its names or paths.
pub fn find(names: &[&str]) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates =
        std::env::split_paths(&path).flat_map(|directory| names.iter().map(move |name| directory.join(name)));
    candidates.find(|candidate| candidate.is_file())
}

/// Like [`find`], for a program without which the test fails.
pub fn require(names: &[&str]) -> PathBuf {
    find(names).unwrap_or_else(|| panic!("missing prerequisite: {}\ntests/all installs it", names[0]))
}

/// The base URLs that a node prints once it serves.
#[derive(Debug)]
pub struct Urls {
    pub client: String,
    pub admin: String,
}

/// A running program. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Present if the command asked for a pipe.
    pub stdin: Option<ChildStdin>,
    /// Locked, so that a test's threads can share a server.
    out: Mutex<Receiver<String>>,
}

impl Process {
    pub fn start(command: &mut Command, stderr: impl Into<Stdio>) -> Self {
        let child = command.stdout(Stdio::piped()).stderr(stderr).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self {
            stdin: child.stdin.take(),
            out: Mutex::new(lines(child.stdout.take().expect("it is piped"), None)),
            child,
        }
    }

    /// The lines of its stdout.
    pub fn out(&self) -> MutexGuard<'_, Receiver<String>> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn take_stderr(&mut self) -> ChildStderr {
        self.child.stderr.take().expect("it is piped")
    }

    /// Waits until a node serves.
    pub fn urls(&self) -> Result<Urls, String> {
        let next = |prefix: &str| {
            let line = self.out().recv_timeout(PATIENCE);
            let line = line.map_err(|error| format!("no line '{prefix}...': {error}"))?;
            let url = line.strip_prefix(prefix).filter(|url| url.starts_with("http"));
            url.map(ToOwned::to_owned)
                .ok_or_else(|| format!("expected '{prefix}http...', got '{line}'"))
        };
        Ok(Urls {
            client: next("weir: listening on ")?,
            admin: next("weir: admin on ")?,
        })
    }

    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// Waits for its end. `None` after the time limit.
    pub fn wait_at_most(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + limit;
        while self.is_running() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(5));
        }
        self.child.try_wait().unwrap()
    }

    /// Sends SIGKILL, unless it has ended, and waits for its end.
    pub fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends a signal to a node by its process id.
pub fn kill(signal: Signal, pid: Pid) {
    declare_signal(signal);
    kill_process(pid, signal).unwrap();
}

/// Declares a fault unless the signal asks for a graceful shutdown or a reload.
fn declare_signal(signal: Signal) {
    if ![Signal::TERM, Signal::INT, Signal::HUP].contains(&signal) {
        declare(Injected::Fault);
    }
}

/// Kills a node, unless it has ended already. For the test's other nodes that is a fault.
pub(crate) fn end_node(process: &mut Process, log: &Log) {
    if log.close() && process.is_running() {
        log.declare(Injected::Fault);
    }
    process.kill();
}

/// Reads an output to its end, so that the process never blocks on it.
pub(crate) fn lines(output: impl Read + Send + 'static, copy: Option<File>) -> Receiver<String> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(output).lines().map_while(Result::ok) {
            if let Some(mut copy) = copy.as_ref() {
                writeln!(copy, "{line}").unwrap();
            }
            let _ = sender.send(line);
        }
    });
    receiver
}
