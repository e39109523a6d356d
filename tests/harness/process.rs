//! Starts `weir` and other programs, independently of what the caller's shell passes on. The tests in `src/cli/tests` use
//! this file too.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use rustix::process::Signal;
use rustix::process::{Pid, kill_process};
use tokio::signal::unix::SignalKind;

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_weir");

/// Time limit for anything that needs recovery, elections or copies, on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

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
pub(crate) fn program() -> Command {
    command(BINARY)
}

/// A program without standard input, proxies and [`UNWANTED`] variables.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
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

/// Finds a program by any of its names or paths. `tests/all` lists a test that panics here as skipped.
pub(crate) fn require(names: &[&str]) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates =
        std::env::split_paths(&path).flat_map(|directory| names.iter().map(move |name| directory.join(name)));
    let found = candidates.find(|candidate| candidate.is_file());
    found.unwrap_or_else(|| panic!("missing prerequisite: {}\ntests/all installs it", names[0]))
}

/// Waits until a condition is true.
pub(crate) fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_so() {
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// The base URLs that a node prints once it serves.
#[derive(Debug)]
pub(crate) struct Urls {
    pub(crate) client: String,
    pub(crate) admin: String,
}

/// A running program. Dropping it kills it.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    /// Present if the command asked for a pipe.
    pub(crate) stdin: Option<ChildStdin>,
    /// Locked, so that a test's threads can share a server.
    out: Mutex<Receiver<String>>,
}

impl Process {
    pub(crate) fn start(command: &mut Command, stderr: impl Into<Stdio>) -> Self {
        let child = command.stdout(Stdio::piped()).stderr(stderr).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        Self {
            stdin: child.stdin.take(),
            out: Mutex::new(lines(child.stdout.take().expect("it is piped"), None)),
            child,
        }
    }

    /// The lines of its stdout.
    pub(crate) fn out(&self) -> MutexGuard<'_, Receiver<String>> {
        self.out.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[allow(dead_code, reason = "only the tests of the commands read it")]
    pub(crate) fn take_stderr(&mut self) -> ChildStderr {
        self.child.stderr.take().expect("it is piped")
    }

    /// Waits until a node serves.
    pub(crate) fn urls(&self) -> Result<Urls, String> {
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

    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    /// Waits for its end. `None` after the time limit.
    pub(crate) fn wait_at_most(&mut self, limit: Duration) -> Option<ExitStatus> {
        let deadline = Instant::now() + limit;
        while self.is_running() && Instant::now() < deadline {
            thread::sleep(Duration::from_millis(5));
        }
        self.child.try_wait().unwrap()
    }

    /// Sends SIGKILL, unless it has ended, and waits for its end.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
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
