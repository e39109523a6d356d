//! Runs the binary, as a server or for one command.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::alarms::{Injected, Log};
use crate::ports::port;

/// Timeout for operations that should take a moment.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// Port 0: the system chooses one.
pub(crate) const ANY: &str = "127.0.0.1:0";

/// An address that no other test gets, also while nothing listens there.
pub(crate) fn own_address() -> String {
    format!("127.0.0.1:{}", port())
}

/// Timeout for operations that need elections, snapshots or restarts, on a busy machine.
const VERY_LONG: Duration = Duration::from_secs(120);

pub(crate) const BINARY: &str = env!("CARGO_BIN_EXE_weir");

/// The binary, without the variables of the tests' own environment.
pub(crate) fn weir(args: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(args);
    clean(command)
}

pub(crate) fn clean(mut command: Command) -> Command {
    command.stdin(Stdio::null());
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy().to_ascii_lowercase();
        if text.starts_with("weir_") || text.starts_with("otel_") || text.ends_with("_proxy") {
            command.env_remove(name);
        }
    }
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
    let script = format!("echo {answer} | script --quiet --return --command '\"$BINARY\" {args}' /dev/null");
    let mut shell = clean(Command::new("sh"));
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

/// The same with `--json`.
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

/// Waits until the condition holds.
pub(crate) fn eventually(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + VERY_LONG;
    while !is_so() {
        assert!(Instant::now() < deadline, "not within {VERY_LONG:?}: {what}");
        thread::sleep(Duration::from_millis(50));
    }
}

/// A running server on ports that the system chose.
pub(crate) struct Server {
    child: Child,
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

    /// Waits until every request gets its answer. On a busy machine, a node accepts clients before it has a leader.
    fn when_ready(self) -> Self {
        eventually("the server is ready", || {
            get(&self.admin, "/readyz").is_some_and(|(status, _)| status == 200)
        });
        self
    }

    /// Starts a server with this data directory, after a shell has run `limits`, such as `ulimit` commands.
    pub(crate) fn start_limited(dir: &Path, limits: &str) -> Self {
        let mut command = Command::new("sh");
        command.args(["-c", &format!("{limits}; exec \"$0\" \"$@\""), BINARY]);
        command.args(["dev", "--listen", ANY, "--admin-listen", ANY, "--peer-listen", ANY]);
        command.arg("--data-dir");
        command.arg(dir);
        Self::spawn_command(clean(command), dir).when_ready()
    }

    pub(crate) fn spawn_command(mut command: Command, dir: &Path) -> Self {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        let stderr = child.stderr.take().unwrap();
        let log_is_read = Arc::new(AtomicBool::new(true));
        let alarms = Log::anonymous();
        // Reads the log constantly, so that the server never blocks on a full pipe.
        let log = {
            let (log_is_read, copy) = (Arc::clone(&log_is_read), alarms.writer());
            thread::spawn(move || read_log(stderr, &log_is_read, copy))
        };
        let (url, admin) = match (announced(&mut stdout, "listening"), announced(&mut stdout, "admin")) {
            (Some(url), Some(admin)) => (url, admin),
            _ => panic!("the server did not start: {}", log.join().unwrap()),
        };
        thread::spawn(move || std::io::copy(&mut stdout, &mut std::io::sink()));
        Self {
            child,
            url,
            admin,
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

    pub(crate) fn signal(&self, signal: &str) {
        declare_signal(signal);
        let status = Command::new("kill")
            .args([signal, &self.child.id().to_string()])
            .status()
            .unwrap();
        assert!(status.success());
    }

    /// Waits until the process ends, for at most `bound`.
    pub(crate) fn wait(&mut self, bound: Duration) -> (ExitStatus, String) {
        let deadline = Instant::now() + bound;
        let status = loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                break status;
            }
            assert!(Instant::now() < deadline, "the server is still there after {bound:?}");
            thread::sleep(Duration::from_millis(10));
        };
        let log = self.log.take().map(|log| log.join().unwrap());
        (status, log.unwrap_or_default())
    }

    /// Closes the reading end of the server's stderr after the next line.
    pub(crate) fn stop_reading(&mut self) {
        self.log_is_read.store(false, Ordering::Release);
    }

    pub(crate) fn kill(&mut self) {
        self.alarms.declare(Injected::Fault);
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        end_node(&mut self.child, &self.alarms);
    }
}

/// Declares a fault unless the signal asks for a graceful shutdown or a reload.
pub(crate) fn declare_signal(signal: &str) {
    if !["-TERM", "-INT", "-HUP"].contains(&signal) {
        crate::alarms::declare(Injected::Fault);
    }
}

/// Kills a node, unless it has ended already. For the test's other nodes that is a fault.
fn end_node(child: &mut Child, log: &Log) {
    if log.close() && child.try_wait().is_ok_and(|status| status.is_none()) {
        log.declare(Injected::Fault);
    }
    let _ = child.kill();
    let _ = child.wait();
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

fn announced(stdout: &mut BufReader<ChildStdout>, what: &str) -> Option<String> {
    let mut line = String::new();
    stdout.read_line(&mut line).unwrap();
    let url = line
        .trim_end()
        .strip_prefix("weir: ")?
        .strip_prefix(what)?
        .strip_prefix(" on ")?;
    Some(url.to_owned())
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
    child: Child,
    pub(crate) stdin: Option<ChildStdin>,
    pub(crate) out: Receiver<String>,
    pub(crate) err: Receiver<String>,
    /// Present if the command runs nodes.
    alarms: Option<Log>,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let is_node = command.get_args().any(|word| word == "dev" || word == "serve");
        let alarms = is_node.then(Log::anonymous);
        let out = lines(child.stdout.take().unwrap(), None);
        let err = lines(child.stderr.take().unwrap(), alarms.as_ref().map(Log::writer));
        let stdin = child.stdin.take();
        Self {
            child,
            stdin,
            out,
            err,
            alarms,
        }
    }

    /// Waits for a line on stderr that contains `part`.
    pub(crate) fn until_it_says(&self, part: &str) {
        while !self.err.recv_timeout(LONG).unwrap().contains(part) {}
    }

    /// Its process id.
    pub(crate) fn id(&self) -> String {
        self.child.id().to_string()
    }

    /// Kills the process.
    pub(crate) fn kill(&mut self) {
        self.alarms.iter().for_each(|log| log.declare(Injected::Fault));
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn wait(&mut self) -> i32 {
        let deadline = Instant::now() + VERY_LONG;
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status.code().unwrap();
            }
            assert!(Instant::now() < deadline, "the command is still there");
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(log) = &self.alarms {
            end_node(&mut self.child, log);
        }
        // The process may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            // Unread output may explain the failure.
            let said = self.out.try_iter().chain(self.err.try_iter());
            said.for_each(|line| eprintln!("{line}"));
        }
    }
}

fn lines(from: impl std::io::Read + Send + 'static, copy: Option<File>) -> Receiver<String> {
    let (sender, receiver) = channel();
    thread::spawn(move || {
        for line in BufReader::new(from).lines() {
            let line = line.unwrap();
            if let Some(mut copy) = copy.as_ref() {
                writeln!(copy, "{line}").unwrap();
            }
            if sender.send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
