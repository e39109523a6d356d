//! Runs `weir` commands, to their end or in the background.

use std::io::Write as _;
use std::ops::{Deref, DerefMut};
use std::process::{Command, Output, Stdio};
use std::sync::mpsc::Receiver;
use std::thread;

use crate::alarms::{Injected, Log};
use crate::paths::binary;
use crate::process::{Process, command, end_node, lines, program, require};
use crate::server::Server;
use crate::wait::{LONG, PATIENCE, eventually};

/// The binary with these arguments.
pub fn weir(args: &[&str]) -> Command {
    let mut command = program();
    command.args(args);
    command
}

/// A finished command.
pub struct Done {
    pub code: i32,
    pub out: String,
    pub err: String,
}

impl Done {
    pub fn of(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap(),
            out: String::from_utf8(output.stdout).unwrap(),
            err: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Returns its stdout. It must have succeeded.
    pub fn ok(self) -> String {
        assert_eq!(self.code, 0, "{}", self.err);
        self.out
    }

    /// Parses its stdout. It must have succeeded.
    pub fn json(self) -> serde_json::Value {
        serde_json::from_str(&self.ok()).unwrap()
    }

    /// Returns its stderr. It must have ended with this code and an empty stdout.
    pub fn refused(self, code: i32) -> String {
        assert_eq!(self.code, code, "{}{}", self.out, self.err);
        assert_eq!(self.out, "");
        self.err
    }
}

/// Runs a command to its end.
pub fn run(args: &[&str]) -> Done {
    Done::of(weir(args).output().unwrap())
}

/// Runs a command on a pseudo-terminal, where `answer` is typed. Both of its outputs end up in `out`.
pub fn on_terminal(answer: &str, args: &str) -> Done {
    require(&["script"]);
    let script = format!("echo {answer} | script --quiet --return --command '\"$BINARY\" {args}' /dev/null");
    let mut shell = command("sh");
    shell
        .args(["-c", &script])
        .env("BINARY", binary())
        .env("SHELL", "/bin/sh");
    Done::of(shell.output().unwrap())
}

/// Runs `weir cluster` against this admin address.
pub fn cluster(admin: &str, args: &[&str]) -> Done {
    let mut command = weir(&["cluster", "--admin-url", admin]);
    Done::of(command.args(args).output().unwrap())
}

/// Runs `weir cluster` and parses its output. `args` must include `--json`.
pub fn cluster_json(admin: &str, args: &[&str]) -> serde_json::Value {
    let printed = cluster(admin, args).ok();
    serde_json::from_str(&printed).unwrap()
}

/// Checks that all replicas of each group are equal once they have applied the same entries. Every test with several nodes
/// should call it at its end.
pub fn replicas_are_equal(admin: &str) {
    eventually("the replicas of every group are at the same index", || {
        let compared = cluster(admin, &["groups", "--hash", "--json"]);
        assert!(!compared.out.contains("different"), "{}", compared.out);
        compared.code == 0
    });
}

impl Server {
    /// Runs `weir cluster` against this server.
    pub fn cluster(&self, args: &[&str]) -> Done {
        cluster(&self.admin_url, args)
    }

    /// A `weir stream` command for this server.
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = weir(&["stream", "--url", &self.url]);
        command.args(args);
        command
    }

    /// Runs `weir stream` against this server.
    pub fn stream(&self, args: &[&str]) -> Done {
        Done::of(self.command(args).output().unwrap())
    }

    /// Runs `weir stream` with this standard input.
    pub fn stream_with(&self, input: &[u8], args: &[&str]) -> Done {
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
}

/// A running command, with its output line by line.
pub struct Running {
    process: Process,
    pub err: Receiver<String>,
    /// Present if the command runs nodes.
    alarms: Option<Log>,
}

impl Running {
    pub fn start(mut command: Command) -> Self {
        let mut process = Process::start(&mut command, Stdio::piped());
        let is_node = command.get_args().any(|word| word == "dev" || word == "serve");
        let alarms = is_node.then(Log::anonymous);
        let err = lines(process.take_stderr(), alarms.as_ref().map(Log::writer));
        Self { process, err, alarms }
    }

    /// Waits for a line on stderr that contains `part`, and returns it.
    pub fn until_it_says(&self, part: &str) -> String {
        loop {
            let line = self.err.recv_timeout(LONG).unwrap();
            if line.contains(part) {
                return line;
            }
        }
    }

    /// Kills the process.
    pub fn kill(&mut self) {
        self.alarms.iter().for_each(|log| log.declare(Injected::Fault));
        self.process.kill();
    }

    pub fn wait(&mut self) -> i32 {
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
