//! Runs several nodes as child processes, and supervises them.

use std::io::{self, Write};
use std::process::ExitStatus;
use std::time::Duration;

use thiserror::Error;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Instant, timeout_at};
use weir_server::config::{Config, ConfigArgs, ConfigError};
use weir_server::data_dir::{self, DataDirError};
use weir_server::exit::Exit;
use weir_server::signals::{Parent, Signals};

use crate::client::print_stderr;
use crate::format::duration;

use super::child::{Event, Node, NodeUrls};
use super::first_steps::{self, Access};
use super::gitignore::Gitignore;
use super::plan::{NodePlan, plan};
use super::scheduling::use_batch_scheduling;

/// How long the nodes may take to exit after their `drain_timeout`: a node's own shutdown limit plus a margin.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(15);

/// Why several nodes did not run until they were asked to end.
#[derive(Debug, Error)]
pub(crate) enum ManyError {
    /// This flag would give all nodes the same address.
    #[error("--{0} cannot be used with --nodes: every node has its own addresses; use --base-port to change them")]
    PerNodeFlag(String),
    /// The nodes would refuse this configuration.
    #[error(transparent)]
    Config(#[from] Box<ConfigError>),
    /// See [`DataDirError`].
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The signal handlers could not be installed.
    #[error("the process could not be set up: {0}")]
    Setup(io::Error),
    /// A process could not be started.
    #[error("node {number} could not be started: {cause}")]
    Start {
        /// Which one.
        number: usize,
        /// Why.
        cause: io::Error,
    },
    /// A node ended before all were ready.
    #[error("node {number} ended before all nodes were ready ({how}); its last line above says why")]
    NotReady {
        /// Which one.
        number: usize,
        /// With which code.
        exit: Exit,
        /// Its exit status, as text.
        how: String,
    },
    /// No node is left.
    #[error("all nodes have ended")]
    NoneLeft,
    /// A node did not end gracefully.
    #[error("the graceful shutdown failed: {0}")]
    Ungraceful(String),
    /// A second signal ended all nodes at once.
    #[error("a second signal ({name}) ended all nodes at once")]
    SecondSignal {
        /// Its name.
        name: &'static str,
        /// Its number.
        number: i32,
    },
}

impl ManyError {
    /// The code to exit with.
    pub(crate) fn exit(&self) -> u8 {
        let exit = match self {
            Self::PerNodeFlag(_) | Self::Config(_) => Exit::Usage,
            Self::DataDir(_) => Exit::DataDir,
            Self::Setup(_) | Self::Start { .. } | Self::NoneLeft => Exit::Failed,
            Self::NotReady { exit, .. } => *exit,
            Self::Ungraceful(_) => Exit::Shutdown,
            Self::SecondSignal { number, .. } => return u8::try_from(128 + number).unwrap_or(Exit::Failed as u8),
        };
        exit as u8
    }
}

/// Runs `count` nodes until a signal arrives or none is left.
pub(super) async fn run(config: &Config, given: &ConfigArgs, count: u16, base_port: u16) -> Result<(), ManyError> {
    let plans = plan(config, given, count, base_port)?;
    data_dir::check_for_several(&config.data_dir)?;
    let mut signals = Signals::install(Parent::Any).map_err(ManyError::Setup)?;
    use_batch_scheduling();
    let gitignore = Gitignore::plan(&config.data_dir);
    let mut supervisor = Supervisor::start(plans)?;
    let outcome = tokio::select! {
        outcome = supervisor.watch(config, &gitignore) => outcome,
        (signal, _) = signals.next() => {
            print_stderr(format_args!("weir: {signal}: stopping all nodes"));
            Ok(())
        }
    };
    let shutdown_result = supervisor
        .shut_down(config.drain_timeout + SHUTDOWN_TIMEOUT, &mut signals)
        .await;
    outcome?;
    shutdown_result
}

/// All nodes and their events.
struct Supervisor {
    plans: Vec<NodePlan>,
    nodes: Vec<Node>,
    events: UnboundedReceiver<Event>,
}

impl Supervisor {
    fn start(plans: Vec<NodePlan>) -> Result<Self, ManyError> {
        let (sender, events) = unbounded_channel();
        let start = |(number, plan)| {
            Node::start(number, plan, sender.clone()).map_err(|cause| ManyError::Start { number, cause })
        };
        let nodes = (1..).zip(&plans).map(start).collect::<Result<_, _>>()?;
        Ok(Self { plans, nodes, events })
    }

    /// Announces when all nodes are ready, and reports each one that ends on its own.
    async fn watch(&mut self, config: &Config, gitignore: &Gitignore) -> Result<(), ManyError> {
        let mut ready: Vec<Option<NodeUrls>> = vec![None; self.nodes.len()];
        let mut all_ready = false;
        while let Some(event) = self.events.recv().await {
            match event {
                Event::Ready(number, urls) => {
                    ready[number - 1] = Some(urls);
                    if let Some(all) = ready.iter().cloned().collect::<Option<Vec<_>>>() {
                        all_ready = true;
                        gitignore.write();
                        // The nodes keep running even if stdout is closed.
                        let _ = announce(&mut io::stdout().lock(), config, &all);
                    }
                }
                Event::Ended(number, status) => {
                    self.nodes[number - 1].mark_exited();
                    let how = describe(&status);
                    if !all_ready {
                        let code = status.ok().and_then(|status| status.code());
                        let exit = code.map_or(Exit::Failed, Exit::from_code);
                        return Err(ManyError::NotReady { number, exit, how });
                    }
                    let command = self.plans[number - 1].command();
                    print_stderr(format_args!(
                        "weir: node {number} ended ({how}); to start it again:\n  {command}"
                    ));
                    if !self.nodes.iter().any(Node::is_running) {
                        return Err(ManyError::NoneLeft);
                    }
                }
            }
        }
        Err(ManyError::NoneLeft)
    }

    /// Shuts all running nodes down gracefully. Kills them after the time limit or on another signal.
    async fn shut_down(&mut self, bound: Duration, signals: &mut Signals) -> Result<(), ManyError> {
        let deadline = Instant::now() + bound;
        self.nodes.iter_mut().for_each(Node::shut_down);
        let mut failures = Vec::new();
        while self.nodes.iter().any(Node::is_running) {
            let event = tokio::select! {
                event = timeout_at(deadline, self.events.recv()) => event,
                (name, number) = signals.next() => {
                    self.nodes.iter().for_each(Node::kill);
                    return Err(ManyError::SecondSignal { name, number: number.unwrap_or_default() });
                }
            };
            match event {
                Ok(Some(Event::Ended(number, status))) => {
                    self.nodes[number - 1].mark_exited();
                    if !matches!(&status, Ok(status) if status.success()) {
                        failures.push(format!("node {number} ended with {}", describe(&status)));
                    }
                }
                Ok(Some(Event::Ready(..))) => {}
                Ok(None) => break,
                Err(_) => {
                    self.nodes.iter().for_each(Node::kill);
                    failures.push(format!("it took longer than {} and was aborted", duration(bound)));
                    break;
                }
            }
        }
        if failures.is_empty() {
            Ok(())
        } else {
            Err(ManyError::Ungraceful(failures.join("; ")))
        }
    }
}

fn describe(status: &io::Result<ExitStatus>) -> String {
    match status {
        Ok(status) => status.to_string(),
        Err(cause) => format!("unknown: {cause}"),
    }
}

/// Programs parse the two lines of each node; the rest is for people.
fn announce(out: &mut impl Write, config: &Config, nodes: &[NodeUrls]) -> io::Result<()> {
    for node in nodes {
        writeln!(out, "weir: listening on {}", node.client)?;
        writeln!(out, "weir: admin on {}", node.admin)?;
    }
    writeln!(out, "Streams are kept in {}/node-*.", config.data_dir.display())?;
    if let Some(first) = nodes.first() {
        writeln!(out, "The console is at {}/", first.admin)?;
        let access = Access::new(config);
        writeln!(
            out,
            "\nTry in another terminal, with any of the nodes:\n  weir cluster status --admin-url {}{}\n{}",
            first.admin,
            access.options(),
            first_steps::lines(&first.client, &access).trim_end()
        )?;
    }
    writeln!(out, "\nCtrl-C stops all of them.")?;
    out.flush()
}
