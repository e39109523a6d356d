//! Runs the binary, as a server or for one command.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, Command, ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Receiver;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::process::{Pid, kill_process};
use tempfile::TempDir;

use crate::alarms::{Injected, Log};
use crate::ports::port;
pub(crate) use crate::process::{BINARY, Signal, command, eventually, require};
use crate::process::{PATIENCE, Process, lines, program};

/// Timeout for operations that should take a moment.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// Port 0: the system chooses one.
pub(crate) const ANY: &str = "127.0.0.1:0";

/// An address that no other test gets, also while nothing listens there.
pub(crate) fn own_address() -> String {
    format!("127.0.0.1:{}", port())
}

/// The binary with these arguments.
pub(crate) fn weir(args: &[&str]) -> Command {
    let mut command = program();
    command.args(args);
    command
}

/// A finished command.
pub(crate) struct Done {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Done {
    pub(crate) fn of(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Returns its stdout. It must have succeeded.
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}", self.err);
        self.out
    }

    /// Parses its stdout. It must have succeeded.
    pub(crate) fn json(self) -> serde_json::Value {
        serde_json::from_str(&self.ok()).unwrap()
    }

    /// Returns its stderr. It must have ended with this code and an empty stdout.
    pub(crate) fn refused(self, code: i32) -> String {
        assert_eq!(self.code, code, "{}{}", self.out, self.err);
        assert_eq!(self.out, "");
        self.err
    }
}

/// Runs a command to its end.
pub(crate) fn run(args: &[&str]) -> Done {
    Done::of(weir(args).output().unwrap())
}

/// Runs a command on a pseudo-terminal, where `answer` is typed. Both of its outputs end up in `out`.
pub(crate) fn on_terminal(answer: &str, args: &str) -> Done {
    require(&["script"]);
    let script = format!("echo {answer} | script --quiet --return --command '\"$BINARY\" {args}' /dev/null");
    let mut shell = command("sh");
    shell
        .args(["-c", &script])
        .env("BINARY", BINARY)
        .env("SHELL", "/bin/sh");
    Done::of(shell.output().unwrap())
}

/// Runs `weir cluster` against this admin address.
pub(crate) fn cluster(admin: &str, args: &[&str]) -> Done {
    let mut command = weir(&["cluster", "--admin-url", admin]);
    Done::of(command.args(args).output().unwrap())
}

/// Runs `weir cluster` and parses its output. `args` must include `--json`.
pub(crate) fn cluster_json(admin: &str, args: &[&str]) -> serde_json::Value {
    let printed = cluster(admin, args).ok();
    serde_json::from_str(&printed).unwrap()
}

/// Checks that all replicas of each group are equal once they have applied the same entries. Every test with several nodes
/// should call it at its end.
pub(crate) fn replicas_are_equal(admin: &str) {
    eventually("the replicas of every group are at the same index", || {
        let compared = cluster(admin, &["groups", "--hash", "--json"]);
        assert!(!compared.out.contains("different"), "{}", compared.out);
        compared.code == 0
    });
}

/// A running server on ports that the system chose.
pub(crate) struct Server {
    process: Process,
    pub(crate) url: String,
    pub(crate) admin: String,
    dir: PathBuf,
    _home: Option<TempDir>,
    log: Option<JoinHandle<String>>,
    log_is_read: Arc<AtomicBool>,
    alarms: Log,
}

impl Server {
    /// Starts a server with storage in memory.
    pub(crate) fn start() -> Self {
        let home = tempfile::tempdir().unwrap();
        let mut server = Self::start_with(home.path(), &["--storage", "memory"]);
        server._home = Some(home);
        server
    }

    /// Starts a server with this data directory.
    pub(crate) fn start_with(dir: &Path, args: &[&str]) -> Self {
        Self::spawn(dir, None, args)
    }

    fn spawn(dir: &Path, listen: Option<&str>, args: &[&str]) -> Self {
        let mut command = weir(&["dev", "--data-dir"]);
        command.arg(dir).args(args);
        let listen = listen.map_or_else(own_address, ToOwned::to_owned);
        let addresses = [
            ("--listen", listen),
            ("--admin-listen", own_address()),
            ("--peer-listen", own_address()),
        ];
        for (flag, address) in addresses {
            // clap refuses a repeated flag.
            if !args.contains(&flag) {
                command.args([flag, &address]);
            }
        }
        Self::spawn_command(command, dir).when_ready()
    }

    /// Waits until the server is ready. On a busy machine, a node accepts clients before it has a leader.
    fn when_ready(self) -> Self {
        eventually("the server is ready", || {
            get(&self.admin, "/readyz").is_some_and(|(status, _)| status == 200)
        });
        self
    }

    /// Starts a server with this data directory, after a shell has run `limits`, such as `ulimit` commands.
    pub(crate) fn start_limited(dir: &Path, limits: &str) -> Self {
        let mut command = command("sh");
        command.args(["-c", &format!("{limits}; exec \"$0\" \"$@\""), BINARY]);
        command.args(["dev", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
        command.arg("--data-dir");
        command.arg(dir);
        Self::spawn_command(command, dir).when_ready()
    }

    pub(crate) fn spawn_command(mut command: Command, dir: &Path) -> Self {
        let mut process = Process::start(&mut command, Stdio::piped());
        let stderr = process.take_stderr();
        let log_is_read = Arc::new(AtomicBool::new(true));
        let alarms = Log::anonymous();
        // Reads the log constantly, so that the server never blocks on a full pipe.
        let log = {
            let (log_is_read, copy) = (Arc::clone(&log_is_read), alarms.writer());
            thread::spawn(move || read_log(stderr, &log_is_read, copy))
        };
        let urls = match process.urls() {
            Ok(urls) => urls,
            Err(problem) => {
                process.kill();
                panic!("the server did not start: {problem}\n{}", log.join().unwrap());
            }
        };
        Self {
            process,
            url: urls.client,
            admin: urls.admin,
            dir: dir.to_owned(),
            _home: None,
            log: Some(log),
            log_is_read,
            alarms,
        }
    }

    /// Starts `weir serve` with these arguments, on ports that the system chooses.
    pub(crate) fn serve(dir: &Path, args: &[&str]) -> Self {
        let mut command = weir(&["serve", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
        command.arg("--data-dir").arg(dir).args(args);
        Self::spawn_command(command, dir)
    }

    /// Runs `weir cluster` against this server.
    pub(crate) fn cluster(&self, args: &[&str]) -> Done {
        cluster(&self.admin, args)
    }

    /// Starts the server again, on the same port and with the same directory.
    pub(crate) fn start_again(&self, args: &[&str]) -> Self {
        Self::spawn(&self.dir, Some(self.url.trim_start_matches("http://")), args)
    }

    /// A `weir stream` command for this server.
    pub(crate) fn command(&self, args: &[&str]) -> Command {
        let mut command = weir(&["stream", "--url", &self.url]);
        command.args(args);
        command
    }

    /// Runs `weir stream` against this server.
    pub(crate) fn stream(&self, args: &[&str]) -> Done {
        Done::of(self.command(args).output().unwrap())
    }

    /// Runs `weir stream` with this standard input.
    pub(crate) fn stream_with(&self, input: &[u8], args: &[&str]) -> Done {
        let mut command = self.command(args);
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        let input = input.to_vec();
        // A command may end before it has read all its input, which closes the pipe.
        let writer = thread::spawn(move || drop(stdin.write_all(&input)));
        let output = child.wait_with_output().unwrap();
        writer.join().unwrap();
        Done::of(output)
    }

    /// Sends a plain GET to the admin port. Returns status and body.
    pub(crate) fn admin(&self, path: &str) -> (u16, String) {
        get(&self.admin, path).unwrap()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        declare_signal(signal);
        self.process.signal(signal);
    }

    /// Waits until the process ends, for at most `bound`.
    pub(crate) fn wait(&mut self, bound: Duration) -> (ExitStatus, String) {
        let status = self.process.wait_at_most(bound);
        let status = status.unwrap_or_else(|| panic!("the server is still there after {bound:?}"));
        let log = self.log.take().map(|log| log.join().unwrap());
        (status, log.unwrap_or_default())
    }

    /// Closes the reading end of the server's stderr after the next line.
    pub(crate) fn stop_reading(&mut self) {
        self.log_is_read.store(false, Ordering::Release);
    }

    pub(crate) fn kill(&mut self) {
        self.alarms.declare(Injected::Fault);
        self.process.kill();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        end_node(&mut self.process, &self.alarms);
    }
}

/// Sends a signal to a process that another one has started.
pub(crate) fn kill(signal: Signal, pid: Pid) {
    declare_signal(signal);
    kill_process(pid, signal).unwrap();
}

/// Declares a fault unless the signal asks for a graceful shutdown or a reload.
fn declare_signal(signal: Signal) {
    if ![Signal::TERM, Signal::INT, Signal::HUP].contains(&signal) {
        crate::alarms::declare(Injected::Fault);
    }
}

/// Kills a node, unless it has ended already. For the test's other nodes that is a fault.
fn end_node(process: &mut Process, log: &Log) {
    if log.close() && process.is_running() {
        log.declare(Injected::Fault);
    }
    process.kill();
}

/// Reads the log, until it ends or `is_wanted` is false.
fn read_log(mut stderr: ChildStderr, is_wanted: &AtomicBool, mut copy: File) -> String {
    let mut log = Vec::new();
    let mut part = [0; 8192];
    while is_wanted.load(Ordering::Acquire) {
        match stderr.read(&mut part).unwrap() {
            0 => break,
            count => {
                copy.write_all(&part[..count]).unwrap();
                log.extend_from_slice(&part[..count]);
            }
        }
    }
    String::from_utf8(log).unwrap()
}

/// Sends a minimal GET, for ports that no client of this program uses.
pub(crate) fn get(url: &str, path: &str) -> Option<(u16, String)> {
    let address = url.trim_start_matches("http://");
    let mut connection = TcpStream::connect(address).ok()?;
    connection.set_read_timeout(Some(LONG)).unwrap();
    write!(
        connection,
        "GET {path} HTTP/1.1\r\nHost: weir\r\nConnection: close\r\n\r\n"
    )
    .ok()?;
    let mut response = String::new();
    connection.read_to_string(&mut response).ok()?;
    let status = response.split(' ').nth(1)?.parse().ok()?;
    Some((status, response))
}

/// A running command, with its output line by line.
pub(crate) struct Running {
    process: Process,
    pub(crate) err: Receiver<String>,
    /// Present if the command runs nodes.
    alarms: Option<Log>,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut process = Process::start(&mut command, Stdio::piped());
        let is_node = command.get_args().any(|word| word == "dev" || word == "serve");
        let alarms = is_node.then(Log::anonymous);
        let err = lines(process.take_stderr(), alarms.as_ref().map(Log::writer));
        Self { process, err, alarms }
    }

    /// Waits for a line on stderr that contains `part`, and returns it.
    pub(crate) fn until_it_says(&self, part: &str) -> String {
        loop {
            let line = self.err.recv_timeout(LONG).unwrap();
            if line.contains(part) {
                return line;
            }
        }
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        self.alarms.iter().for_each(|log| log.declare(Injected::Fault));
        self.process.kill();
    }

    pub(crate) fn wait(&mut self) -> i32 {
        let status = self.process.wait_at_most(PATIENCE);
        status.expect("the command ends").code().unwrap()
    }
}

impl Deref for Running {
    type Target = Process;

    fn deref(&self) -> &Process {
        &self.process
    }
}

impl DerefMut for Running {
    fn deref_mut(&mut self) -> &mut Process {
        &mut self.process
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(log) = &self.alarms {
            end_node(&mut self.process, log);
        }
        self.process.kill();
        if thread::panicking() {
            // Unread output may explain the failure.
            let out = self.out();
            let said = out.try_iter().chain(self.err.try_iter());
            said.for_each(|line| eprintln!("{line}"));
        }
    }
}
