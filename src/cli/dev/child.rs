//! One node as a child process. Its log is forwarded with a prefix, and its first lines on stdout report that it is ready.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::process::{ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncRead, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc::UnboundedSender;

use super::plan::NodePlan;
use crate::own_program;

/// An event of the node with this number.
#[derive(Debug)]
pub(super) enum Event {
    /// The node is ready at these URLs.
    Ready(usize, NodeUrls),
    /// The process ended with this status.
    Ended(usize, io::Result<ExitStatus>),
}

/// The URLs that a node printed.
#[derive(Debug, Clone)]
pub(super) struct NodeUrls {
    pub(super) client: String,
    pub(super) admin: String,
}

/// A running node.
#[derive(Debug)]
pub(super) struct Node {
    /// Closing this ends the node gracefully. It also closes when this process ends, for whatever reason.
    stdin: Option<ChildStdin>,
    pid: Option<Pid>,
}

impl Node {
    /// Starts a node and reports its events to `events`: [`Event::Ready`] at most once, then [`Event::Ended`] once.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub(super) fn start(number: usize, plan: &NodePlan, events: UnboundedSender<Event>) -> io::Result<Self> {
        let mut child = Command::from(own_program::command()?)
            .args(plan.child_args())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // Ctrl-C in the terminal must reach only this process, which then ends the nodes.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()?;
        let stdin = child.stdin.take();
        let pid = child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
        tokio::spawn(supervise(number, child, events));
        Ok(Self { stdin, pid })
    }

    /// Begins the node's graceful shutdown.
    pub(super) fn shut_down(&mut self) {
        self.stdin = None;
    }

    /// Records that the process ended. The system may reuse its process id.
    pub(super) fn mark_exited(&mut self) {
        self.shut_down();
        self.pid = None;
    }

    /// Whether the node is running, according to the events received so far.
    pub(super) fn is_running(&self) -> bool {
        self.pid.is_some()
    }

    /// Kills the process.
    pub(super) fn kill(&self) {
        if let Some(pid) = self.pid {
            // It may already be ending.
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

async fn supervise(number: usize, mut child: Child, events: UnboundedSender<Event>) {
    let stdout = child.stdout.take();
    let stderr = child.stderr.take();
    let log = async {
        if let Some(stderr) = stderr {
            forward(number, BufReader::new(stderr)).await;
        }
    };
    let ready = async {
        let Some(stdout) = stdout else { return };
        let mut stdout = BufReader::new(stdout);
        let client = read_url(number, &mut stdout, "weir: listening on ").await;
        let admin = read_url(number, &mut stdout, "weir: admin on ").await;
        if let (Some(client), Some(admin)) = (client, admin) {
            // The receiver is gone if this process is ending.
            let _ = events.send(Event::Ready(number, NodeUrls { client, admin }));
        }
        forward(number, stdout).await;
    };
    // Forwards the node's last lines before it reports the end.
    tokio::join!(log, ready);
    let status = child.wait().await;
    let _ = events.send(Event::Ended(number, status));
}

/// Reads a line, and returns the URL after `prefix`. Any other line is forwarded to the log.
async fn read_url(number: usize, from: &mut (impl AsyncBufRead + Unpin), prefix: &str) -> Option<String> {
    let mut line = String::new();
    from.read_line(&mut line).await.ok()?;
    let url = line.trim_end().strip_prefix(prefix);
    if url.is_none() && !line.is_empty() {
        print(number, line.trim_end());
    }
    url.map(ToOwned::to_owned)
}

async fn forward(number: usize, mut from: BufReader<impl AsyncRead + Unpin>) {
    let mut line = Vec::new();
    while from.read_until(b'\n', &mut line).await.is_ok_and(|count| count > 0) {
        print(number, String::from_utf8_lossy(&line).trim_end());
        line.clear();
    }
}

fn print(number: usize, line: impl Display) {
    // The nodes keep running even if stderr is closed.
    let _ = writeln!(io::stderr(), "node-{number} | {line}");
}
