//! The command line.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, Subcommand};
use tokio::runtime::Builder;
use weir_auth::secret::redact;
use weir_server::config::{self, ConfigArgs, ConfigError};
use weir_server::exit::Exit;
use weir_server::run::RunError;
use weir_server::text;

use crate::bench::{BenchArgs, BenchError};
use crate::cert::{CertArgs, CertError};
use crate::client::{ClientError, StreamArgs};
use crate::cluster::ClusterArgs;
use crate::dev::{DevArgs, DevError};
use crate::policy::PolicyArgs;
use crate::serve::ServeArgs;
use crate::subscription::SubscriptionArgs;
use crate::token::TokensArgs;
use crate::usage::UsageArgs;
use crate::{allocator, help};

/// Durable Streams on one node or many.
#[derive(Debug, Parser)]
#[command(name = "weir", version, about, arg_required_else_help = true)]
pub(crate) struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Start a server, or a cluster, on this machine
    Dev(DevArgs),
    /// Start a node of a cluster; with --join, add it to an existing cluster
    Serve(ServeArgs),
    /// Create, write, read and copy streams
    Stream(Box<StreamArgs>),
    /// Manage subscriptions, or act as a worker that processes them
    Subscription(SubscriptionArgs),
    /// Set retention and quotas by path prefix
    Policy(PolicyArgs),
    /// Show bytes and streams by prefix, and the largest and busiest streams
    Usage(UsageArgs),
    /// Inspect, change and back up a cluster
    Cluster(ClusterArgs),
    /// Manage the tokens that authenticate clients and operators
    Token(TokensArgs),
    /// Create certificates for nodes and clients, and a CA that signs them
    Cert(CertArgs),
    /// Print the effective configuration
    Config(PrintArgs),
    /// Measure a running server under the load of many clients
    Bench(BenchArgs),
    /// Print the completion script for a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write a man page for every command
    Man {
        /// The directory; it is created if necessary
        dir: PathBuf,
    },
}

#[derive(Debug, Args)]
struct PrintArgs {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON instead of TOML
    #[arg(long)]
    json: bool,
}

/// How long the runtime may take to stop after a command; a call into the storage may still be running.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(500);

impl Cli {
    /// Runs the command.
    ///
    /// # Errors
    /// The message to print and the exit code.
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.command {
            Command::Dev(args) => {
                allocator::fit_to_memory_limit(&args.config);
                let (config, _) = args.config.load()?;
                block_on(config.runtime_builder(), args.run(&config))?;
            }
            Command::Serve(args) => {
                allocator::fit_to_memory_limit(&args.config);
                let (config, _) = args.config.load()?;
                block_on(config.runtime_builder(), args.run(&config))?;
            }
            Command::Cluster(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Token(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Config(args) => {
                let (config, settings) = args.config.load()?;
                let text = if args.json {
                    config::to_json(&settings)
                } else {
                    config::to_toml(&settings)
                };
                io::stdout().write_all(text.as_bytes()).map_err(ClientError::Output)?;
                // After the output, which shows where the conflicting settings come from.
                config
                    .check_access(config::Mode::Serve)
                    .map_err(weir_server::run::RunError::from)?;
            }
            Command::Stream(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Subscription(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Policy(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Usage(args) => block_on(Builder::new_current_thread(), args.run())?,
            Command::Completions { shell } => help::print_completions(shell)?,
            Command::Man { dir } => help::write_man_pages(&dir)?,
            Command::Bench(args) => args.run()?,
            Command::Cert(args) => args.run()?,
        }
        Ok(())
    }
}

/// Runs a command on a new runtime.
fn block_on<T, E: Into<Failure>>(mut builder: Builder, work: impl Future<Output = Result<T, E>>) -> Result<T, Failure> {
    let runtime = builder.enable_all().build().map_err(|cause| Failure {
        text: format!("the runtime cannot be started: {cause}"),
        code: Exit::Failed as u8,
    })?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    outcome.map_err(Into::into)
}

/// A command's error, with its exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    text: String,
    code: u8,
}

impl Failure {
    /// Prints the message and returns the exit code. If the reader of stdout closed the pipe, that is no failure.
    pub(crate) fn report(self) -> ExitCode {
        if self.code != Exit::Done as u8 {
            // Errors cannot be reported if stderr is closed.
            let _ = writeln!(
                io::stderr(),
                "{}error: {}",
                weir_server::systemd::error_prefix(),
                text::shown_lines(&redact(&crate::advice::complete(self.text.trim_end())))
            );
        }
        self.code.into()
    }
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Self {
        Self {
            text: error.to_string(),
            code: Exit::Usage as u8,
        }
    }
}

impl From<RunError> for Failure {
    fn from(error: RunError) -> Self {
        Self {
            text: error.to_string(),
            code: error.exit() as u8,
        }
    }
}

impl From<DevError> for Failure {
    fn from(error: DevError) -> Self {
        match error {
            DevError::One(error) => error.into(),
            DevError::Many(error) => Self {
                text: error.to_string(),
                code: error.exit(),
            },
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self {
            text: error.to_string(),
            code: error.exit() as u8,
        }
    }
}

impl From<CertError> for Failure {
    fn from(error: CertError) -> Self {
        Self {
            text: error.to_string(),
            code: Exit::Failed as u8,
        }
    }
}

impl From<BenchError> for Failure {
    fn from(error: BenchError) -> Self {
        Self {
            text: error.to_string(),
            code: error.exit() as u8,
        }
    }
}
